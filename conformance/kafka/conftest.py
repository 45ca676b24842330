"""The options, and the fixtures that start brokers."""

from contextlib import ExitStack

import pytest

pytest.register_assert_rewrite("server", "parts", "brokers", "clients")

from brokers import ApacheKafka, Cluster, Liftbridge  # noqa: E402


def pytest_addoption(parser):
    parser.addoption("--full", action="store_true", help="also the tests that take minutes")
    parser.addoption("--speed", action="store_true", help="only the comparison with Apache Kafka's speed")


def pytest_collection_modifyitems(config, items):
    def is_chosen(item):
        is_for_speed, is_long = (bool(item.get_closest_marker(name)) for name in ["speed", "full"])
        return is_for_speed == config.getoption("--speed") and (config.getoption("--full") or not is_long)

    config.hook.pytest_deselected(items=[item for item in items if not is_chosen(item)])
    items[:] = filter(is_chosen, items)


def pytest_terminal_summary(terminalreporter):
    for report in terminalreporter.getreports("passed") + terminalreporter.getreports("failed"):
        for name, value in report.user_properties:
            terminalreporter.write_line(f"measured: {name}: {value}")


@pytest.fixture
def cleanup():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def new_server(tmp_path_factory, cleanup):
    """Makes servers that are not started yet."""

    def close(server):
        server.close()
        log = server.log.read_text(errors="replace")
        # pytest shows this only for a test that failed.
        print(log[-4000:])
        assert "panicked" not in log
        assert "-secret" not in log, "a password was written down"

    def new(settings=None):
        server = Liftbridge(tmp_path_factory.mktemp("server"), settings or {})
        cleanup.callback(close, server)
        return server

    return new


@pytest.fixture
def start_server(new_server):
    def start(settings=None):
        server = new_server(settings)
        server.start()
        return server

    return start


@pytest.fixture
def server(start_server):
    return start_server()


@pytest.fixture
def cluster(new_server):
    cluster = Cluster([new_server() for _ in range(3)])
    cluster.wait_until_whole()
    return cluster


@pytest.fixture(scope="session")
def kafka(tmp_path_factory):
    """Apache Kafka. It needs seconds to start, so the tests share it."""
    with ExitStack() as stack:
        yield ApacheKafka(stack, tmp_path_factory.mktemp("kafka"), {"log.cleaner.backoff.ms": 200})
