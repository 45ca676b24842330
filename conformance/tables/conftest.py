"""Fresh servers and stores for each test."""

import os

import pytest

pytest.register_assert_rewrite("server", "readers")
# No reader may ask the machine's metadata service for credentials.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"

import stores
from server import SECRET, Cluster, Server

pytest_plugins = ["server_fixtures"]


@pytest.fixture
def new_store(tmp_path_factory, cleanup):
    return lambda kind="folder": cleanup.enter_context(getattr(stores, kind)(tmp_path_factory.mktemp("store")))


@pytest.fixture
def folder(new_store):
    return new_store()


@pytest.fixture
def new_server(tmp_path, watched):
    """Starts a server with a store. It is killed after the test."""

    def start(store, name="server", settings=None):
        server = watched(Server(tmp_path / name, store.settings | (settings or {})))
        server.start()
        return server

    return start


@pytest.fixture
def new_cluster(tmp_path, watched):
    """Makes three servers that are not started yet."""
    secret = {"clustering.secret": SECRET}
    return lambda store: Cluster(watched(Server(tmp_path / name, store.settings | secret)) for name in "abc")


@pytest.fixture
def server(new_server, folder):
    """A running server with the empty stream `weather`."""
    server = new_server(folder)
    server.create("weather")
    return server
