"""The fixtures that start servers, and end them after each test."""

import pytest

pytest.register_assert_rewrite("server", "jetstream_server", "bare_client")

from bare_client import BareClient
from jetstream_server import JetStreamServer

pytest_plugins = ["server_fixtures", "started_servers", "peers", "orders_stream"]


@pytest.fixture
def anyio_backend():
    """nats-py needs asyncio."""
    return "asyncio"


@pytest.fixture
def new_server(tmp_path, settings, watched):
    """Makes servers that are not started yet."""
    return lambda name="server": watched(JetStreamServer(tmp_path / name, settings))


@pytest.fixture
def connect(cleanup):
    """Makes clients on bare sockets. It takes an address, and the fields of `CONNECT`."""

    def new(address, **fields):
        client = BareClient(address, **fields)
        cleanup.callback(client.close)
        return client

    return new
