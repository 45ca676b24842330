"""Fresh servers for each test."""

import pytest

pytest.register_assert_rewrite("server", "tiers")

from server import SECRET, Cluster, Server  # noqa: E402
from tiers import any_store, double, folder, tiered  # noqa: E402, F401

pytest_plugins = ["server_fixtures"]


@pytest.fixture
def new_server(tmp_path, watched):
    """Makes servers that are not started yet. They are killed after the test."""
    return lambda name="server", settings=None: watched(Server(tmp_path / name, settings or {}))


@pytest.fixture
def new_cluster(new_server):
    secret = {"clustering.secret": SECRET}
    return lambda settings=None: Cluster(new_server(name, (settings or {}) | secret) for name in "abc")


@pytest.fixture
def server(new_server):
    """A running server with the empty stream `weather`."""
    server = new_server()
    server.start()
    server.create("weather")
    return server
