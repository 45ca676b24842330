"""The fixtures that start servers, clients and programs, and end them after each test."""

import pytest

pytest.register_assert_rewrite("server", "devices", "mqtt_server")

from devices import HOUR, Device, Program
from mqtt_server import MqttServer
from packets import V5, Client

pytest_plugins = ["server_fixtures", "started_servers"]


@pytest.fixture
def new_server(tmp_path, settings, watched):
    """Makes servers that are not started yet."""
    return lambda name="server": watched(MqttServer(tmp_path / name, settings))


@pytest.fixture
def new_device(cleanup):
    """Makes clients that are not connected yet. It takes the arguments of `Device`."""

    def new(*arguments, **options):
        device = Device(*arguments, **options)
        cleanup.callback(device.vanish)
        return device

    return new


@pytest.fixture
def connect(new_device):
    """Makes clients that are connected to a server."""
    return lambda server, *arguments, **options: new_device(*arguments, **options).connect(server)


@pytest.fixture
def open_bare(cleanup):
    """Makes clients on bare sockets that have sent nothing."""

    def open_connection(server, version):
        client = Client(server.mqtt_port, version)
        cleanup.callback(client.close)
        return client

    return open_connection


@pytest.fixture
def connect_bare(open_bare):
    """Makes clients on bare sockets that have a persistent session of version 5."""

    def connect(server, client_id, login=None, **properties):
        client = open_bare(server, V5)
        properties = [("session_expiry", HOUR), *properties.items()]
        return client.connect(client.encode.connect(client_id, clean=False, login=login, properties=properties))

    return connect


@pytest.fixture
def background(tmp_path_factory, cleanup):
    """Starts programs, and waits until they print the text `ready`."""

    def start(*command, ready):
        program = Program(command, tmp_path_factory.mktemp("program") / "output", ready)
        cleanup.callback(program.kill)
        return program

    return start
