"""The plugin of pytest that all suites with servers load: the option `--full`, and the end of each server."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from server import Server


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--full", action="store_true", help="also the long tests and large sizes of the suite's README")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for report in terminalreporter.getreports("passed") + terminalreporter.getreports("failed"):
        for name, value in report.user_properties:
            terminalreporter.write_line(f"measured: {name}: {value}")


@pytest.fixture
def full(request: pytest.FixtureRequest) -> bool:
    return bool(request.config.getoption("--full"))


@pytest.fixture
def cleanup() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def watched() -> Iterator[Callable[[Server], Server]]:
    """Takes servers, and returns them. After the test they are killed, and their logs are checked."""

    def close(server: Server) -> None:
        server.close()
        log = server.logged()
        # pytest shows this only for a test that failed.
        print(f"--- {server.directory.name}\n{log[-4000:]}")
        assert "panicked" not in log
        assert "-secret" not in log, "a password was written down"

    def watch(server: Server) -> Server:
        stack.callback(close, server)
        return server

    with ExitStack() as stack:
        yield watch
