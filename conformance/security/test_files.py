"""Who may read the files of a server."""

import os

import pytest
from server import wait_until


def start(server, umask):
    before = os.umask(umask)
    try:
        server.start()
    finally:
        os.umask(before)


def admin(server, *words):
    server.admin("--local", server.directory / "data", *words)


@pytest.fixture
def store(tmp_path):
    (tmp_path / "store").mkdir()
    return tmp_path / "store"


@pytest.fixture
def server(new_server, store):
    return new_server({"storage.tiered.remote.type": "local", "storage.tiered.remote.path": store})


def fill(server):
    server.create("orders")
    server.root().publish()
    admin(server, "backup", "create", "monday")
    server.stop()


def access_of_others(paths):
    """The bits that any of the paths gives to its group and to all users."""
    bits = 0
    for path in paths:
        bits |= path.stat().st_mode & 0o077
    return bits


@pytest.mark.parametrize(("umask", "bits"), [(0o022, 0), (0o027, 0o050)])
def test_files_are_private_unless_the_umask_admits_only_a_group(server, store, umask, bits):
    start(server, umask)
    fill(server)
    assert access_of_others([*(server.directory / "data").rglob("*"), *store.rglob("*")]) == bits


def test_folders_that_are_open_to_all_users_are_closed_at_the_start(server, store):
    server.configure({"data.private": "false"})
    start(server, 0o022)
    fill(server)
    folders = [server.directory / "data/streams", *store.iterdir()]
    assert [access_of_others([folder]) for folder in folders] == [0o055, 0o055]

    server.configure({"data.private": "true"})
    start(server, 0o022)
    wait_until(lambda: access_of_others(folders) == 0, "private folders")
    assert "see `data.private`" in server.log.read_text()
    assert next(server.root().subscribe()).value == b"value"
