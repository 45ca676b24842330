"""The option that chooses faults."""

import pytest

pytest_plugins = ["server_fixtures"]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--faults", default="", help="only the faults whose names match this regular expression")
