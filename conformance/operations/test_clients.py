"""The list of connected clients, and closing one: by the command line and in Chromium."""

import socket
from contextlib import suppress

import httpx
from confluent_kafka import Producer
from observing.browser import Mouse, browser, page  # noqa: F401
from playwright.sync_api import expect
from server import DEADLINE, wait_until

LOGINS = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
PLANTED = "<img src=x onerror=alert(1)>"
# What a client of each protocol sends first.
GREETINGS = {
    "grpc": b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0",
    "http": b"GET /ping HTTP/1.1\r\nHost: localhost\r\nUser-Agent: probe/1\r\n\r\n",
    "kafka": b"\0\0\0\x13\0\3\0\0\0\0\0\1\0\5probe\0\0\0\0",
    "mqtt": b"\x10\x11\0\4MQTT\4\2\0\0\0\5probe",
    "nats": b'CONNECT {"name":"probe","lang":"python","version":"2.1"}\r\nPING\r\n',
}


def listed(server, find=""):
    return server.shown("clients", "list", "--find", find)["clients"]


def connected(cleanup, address, greeting):
    """An open connection, and its address as the server sees it."""
    connection = cleanup.enter_context(socket.create_connection(address.split(":"), DEADLINE))
    connection.sendall(greeting)
    assert connection.recv(1)
    return connection, "{}:{}".format(*connection.getsockname())


def wait_for_end(connection):
    with suppress(ConnectionResetError):
        while connection.recv(4096):
            pass


def test_another_server_lists_and_closes_a_client_of_each_protocol(new_cluster, cleanup):
    cluster = new_cluster({"nats.embedded": "true"})
    for server in cluster:
        addresses = {name: server.reserve_address() for name in ["kafka", "mqtt", "nats"]}
        server.configure({f"{name}.listen": address for name, address in addresses.items()})
    cluster.start()
    addresses |= {"grpc": cluster.c.grpc, "http": cluster.c.http}
    names = {
        "http": (None, "probe/1"),
        "kafka": ("probe", None),
        "mqtt": ("probe", None),
        "nats": ("probe", "python 2.1"),
    }
    for protocol, greeting in GREETINGS.items():
        connection, address = connected(cleanup, addresses[protocol], greeting)
        [client] = [it for it in listed(cluster.a, address) if it["address"] == address]
        assert (client["protocol"], client["server"]) == (protocol, "c")
        assert (client["client_id"], client["library"]) == names.get(protocol, (None, None))
        cluster.a.admin("clients", "close", client["id"])
        wait_for_end(connection)
        wait_until(lambda gone=client["id"]: gone not in [it["id"] for it in listed(cluster.a)], "a shorter list")
        assert cluster.a.try_admin("clients", "close", client["id"]).returncode != 0


def test_a_user_sees_its_own_clients_with_their_rates_and_refusals(new_server):
    server = new_server(settings=LOGINS)
    address = server.reserve_address()
    server.configure({"kafka.listen": address})
    server.start()
    server.environment |= {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
    (server.directory / "password").write_text("ada-secret-word")
    server.admin("users", "add", "ada", "--new-password-file", server.directory / "password")
    server.admin("acl", "add", "ada", "--allow", "write", "--stream", "orders")
    server.create("orders")
    scram = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256"}
    ada = {"sasl.username": "ada", "sasl.password": "ada-secret-word", "client.id": "till"}
    producer = Producer({"bootstrap.servers": address} | scram | ada)
    # One after the other, because the client closes the connection that has its first request.
    for topic in ["orders", "salaries"]:
        producer.produce(topic, b"x" * 100_000)
        assert producer.flush(DEADLINE) == 0
    tills = listed(server, "till")
    assert {it["user"] for it in tills} == {"ada"}
    assert "confluent-kafka-python" in tills[0]["library"]
    assert tills[0]["in_bytes_per_second"] > 1000
    assert any("salaries" in it["last_refusal"]["text"] for it in tills if it["last_refusal"])

    with httpx.Client(auth=("root", "root-secret")) as of_root:
        of_root.get(f"{server.url}/v1/streams").raise_for_status()
        server.environment |= {"LIFTBRIDGE_USER": "ada", "LIFTBRIDGE_PASSWORD": "ada-secret-word"}
        assert {it["user"] for it in listed(server)} == {"ada"}
    assert "MaintainCluster" in server.try_admin("clients", "close", tills[0]["id"]).stderr


def test_the_console_finds_a_client_shows_its_name_as_text_and_closes_it(page, server, cleanup):  # noqa: F811
    connection, address = connected(cleanup, server.http, GREETINGS["http"].replace(b"probe/1", PLANTED.encode()))
    user = Mouse(page)
    page.goto(f"{server.url}/console/")
    user.go("Clients")
    page.get_by_role("searchbox").fill("onerror")
    user.sees_column("Clients", "Library", [PLANTED])
    page.get_by_role("button", name=f"Close the connection of {address}").click()
    user.press("Close the connection")
    wait_for_end(connection)
    expect(page.get_by_text("No clients.")).to_be_visible()
