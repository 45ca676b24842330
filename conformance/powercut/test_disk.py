"""The disk keeps what POSIX promises, and can lose all the rest. These tests need no mount."""

import stat
from random import Random

import pytest
from disk.filesystem import FileSystem
from disk.names import Entry, KeptNames
from disk.nodes import SECTOR_BYTES
from disk.tearing import KeptBytes

SEEDS = range(50)


def sync(files, node):
    files.end_sync(node, files.begin_sync(node))


def disk_with_synced_file(seed=0):
    files = FileSystem(Random(seed))
    file = files.create(files.root, "file", stat.S_IFREG)
    files.write(file, 0, b"old")
    sync(files, file)
    sync(files, files.root)
    return files, file


def after_cut(files, kept_bytes=KeptBytes.NOTHING, kept_names=KeptNames.NOTHING):
    files.cut_power(kept_bytes, kept_names)
    return {name: bytes(node.data) for name, node in files.root.names.items()}


@pytest.mark.parametrize("kept", KeptBytes)
def test_synced_bytes_survive_each_kind_of_cut(kept):
    for seed in SEEDS:
        files, file = disk_with_synced_file(seed)
        files.write(file, 3, b"x" * 10_000)
        assert after_cut(files, kept)["file"].startswith(b"old")


def test_sync_of_a_file_does_not_keep_its_name():
    files, _ = disk_with_synced_file()
    sync(files, files.create(files.root, "new", stat.S_IFREG))
    assert after_cut(files) == {"file": b"old"}


def test_write_during_a_sync_is_not_kept():
    files, file = disk_with_synced_file()
    step = files.begin_sync(file)
    files.write(file, 0, b"new")
    files.end_sync(file, step)
    assert after_cut(files) == {"file": b"old"}


def test_later_sync_does_not_make_up_for_a_failed_one():
    files, file = disk_with_synced_file()
    files.write(file, 3, b"new")
    files.behaviour.failing_sync = "file"
    with pytest.raises(OSError, match="Input/output error"):
        sync(files, file)
    sync(files, file)
    assert after_cut(files) == {"file": b"old\0\0\0"}


def test_rename_survives_whole_or_not_at_all():
    outcomes = set()
    for seed in SEEDS:
        files, _ = disk_with_synced_file(seed)
        files.rename(Entry(files.root, "file"), Entry(files.root, "renamed"))
        outcomes.add(tuple(after_cut(files, kept_names=KeptNames.SOME)))
    assert outcomes == {("file",), ("renamed",)}


def test_later_sector_can_survive_without_an_earlier_one():
    outcomes = set()
    for seed in SEEDS:
        files, file = disk_with_synced_file(seed)
        files.write(file, SECTOR_BYTES, b"x" * 2 * SECTOR_BYTES)
        outcomes.add(after_cut(files, KeptBytes.SECTORS)["file"][SECTOR_BYTES::SECTOR_BYTES])
    assert b"\0x" in outcomes
