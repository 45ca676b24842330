"""A fresh server for each test."""

import pytest

pytest.register_assert_rewrite("server", "chromium")

from server import Server  # noqa: E402

pytest_plugins = ["server_fixtures"]


@pytest.fixture
def settings():
    """The settings of the server. A test file can override this fixture."""
    return {}


@pytest.fixture
def server(tmp_path, settings, watched):
    """A running server with the empty stream `weather`."""
    server = watched(Server(tmp_path, settings))
    server.start()
    server.create("weather")
    return server
