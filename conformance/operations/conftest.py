"""The option `--full`, and fresh servers for each test."""

import pytest

pytest.register_assert_rewrite("server", "servers", "tiers")

from servers import Cluster, Liftbridge  # noqa: E402
from tiers import any_store, double, folder, tiered  # noqa: E402, F401


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="the sizes of a large installation, and more real tools")


@pytest.fixture
def full(request):
    return request.config.getoption("--full")


@pytest.fixture
def new_server(tmp_path):
    """Makes servers that are not started yet. They are killed after the test."""
    servers = []

    def make(name="server", settings=None):
        servers.append(Liftbridge(tmp_path / name, settings or {}))
        return servers[-1]

    yield make
    logs = []
    for server in servers:
        server.close()
        logs.append(server.logged() if server.log.exists() else "")
        # pytest shows this only for a test that failed.
        print(f"--- {server.directory.name}\n{logs[-1][-3000:]}")
    assert not any("panicked" in log for log in logs)


@pytest.fixture
def new_cluster(new_server):
    return lambda settings=None: Cluster(new_server, settings or {})


@pytest.fixture
def server(new_server):
    """A running server with the empty stream `weather`."""
    server = new_server()
    server.start()
    server.create("weather")
    return server
