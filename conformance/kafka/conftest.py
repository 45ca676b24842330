"""The options, and the fixtures that start brokers."""

from contextlib import ExitStack
from pathlib import Path

import pytest

pytest.register_assert_rewrite("server", "parts", "brokers", "clients", "share_requests", "stream_changes")
pytest.register_assert_rewrite("share_behaviours", "share_workers")

from brokers import ApacheKafka, Brokers, Liftbridge  # noqa: E402
from server import run  # noqa: E402

pytest_plugins = ["server_fixtures"]


def pytest_addoption(parser):
    parser.addoption("--speed", action="store_true", help="only the comparison with Apache Kafka's speed")


def pytest_collection_modifyitems(config, items):
    def is_chosen(item):
        is_for_speed, is_long = (bool(item.get_closest_marker(name)) for name in ["speed", "full"])
        return is_for_speed == config.getoption("--speed") and (config.getoption("--full") or not is_long)

    config.hook.pytest_deselected(items=[item for item in items if not is_chosen(item)])
    items[:] = filter(is_chosen, items)


@pytest.fixture
def new_server(tmp_path_factory, watched):
    """Makes servers that are not started yet."""
    return lambda settings=None: watched(Liftbridge(tmp_path_factory.mktemp("server"), settings or {}))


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
    return Brokers([new_server() for _ in range(3)])


@pytest.fixture(scope="session")
def kafka(tmp_path_factory):
    """Apache Kafka. It needs seconds to start, so the tests share it."""
    with ExitStack() as stack:
        quick = {"log.cleaner.backoff.ms": 200, "transaction.abort.timed.out.transaction.cleanup.interval.ms": 200}
        yield ApacheKafka(stack, tmp_path_factory.mktemp("kafka"), quick)


@pytest.fixture(params=["server", "kafka"])
def broker(request):
    """Liftbridge and then Apache Kafka, for a test that both must pass."""
    return request.getfixturevalue(request.param)


@pytest.fixture(scope="session")
def go_program(tmp_path_factory):
    program = tmp_path_factory.mktemp("go") / "exchange"
    run("go", "build", "-o", program, ".", cwd=Path(__file__).parent / "go")
    return program
