"""Running servers for a suite whose fixture `new_server` takes a name, and makes a server that is not started yet."""

from collections.abc import Callable

import pytest
from server import Cluster, Server, Settings


@pytest.fixture
def settings() -> Settings:
    """The settings of all servers. A test or a file can override this fixture."""
    return {}


@pytest.fixture
def server(new_server: Callable[[], Server]) -> Server:
    """A running server without streams."""
    server = new_server()
    server.start()
    return server


@pytest.fixture
def cluster(new_server: Callable[[str], Server]) -> Cluster:
    return Cluster(map(new_server, "abc")).start()
