"""The option `--full`."""


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="build the programs as the README says, in a fresh clone")
