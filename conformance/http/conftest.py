"""The option `--full`, and a fresh server for each test."""

import pytest

pytest.register_assert_rewrite("server", "chromium")

from server import Server  # noqa: E402


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="bodies of hundreds of MB, and 200 examples per operation")


@pytest.fixture
def full(request):
    return request.config.getoption("--full")


@pytest.fixture
def settings():
    """The environment variables of the server. A test file can override this fixture."""
    return {}


@pytest.fixture
def server(tmp_path, settings):
    """A running server with the empty stream `weather`."""
    server = Server(tmp_path, settings)
    try:
        server.start()
        server.create("weather")
        yield server
    finally:
        server.close()
        # pytest shows this only for a test that failed.
        print(server.log.read_text(errors="replace")[-4000:])
    assert b"panicked" not in server.log.read_bytes()
