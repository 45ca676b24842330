"""The counter behind `LiftbridgePublishFails`, with a client of each protocol."""

import socket
from contextlib import suppress
from functools import partial

import grpc
import httpx
import pytest
from confluent_kafka import Producer
from observing.clients import publish, publish_by_nats
from server import DEADLINE, PLAIN_HTTP, wait_until

PROTOCOLS = ["grpc", "http", "kafka", "mqtt", "nats"]


def publish_by_kafka(address, topic):
    producer = Producer({"bootstrap.servers": address, "acks": "all", "retries": 0})
    producer.produce(topic, b"rain")
    assert producer.flush(DEADLINE) == 0


def publish_by_mqtt(address, topic):
    """Publishes with QoS 1, and waits for the acknowledgement or the end of the connection."""
    body = len(topic).to_bytes(2) + topic.encode() + b"\x00\x01rain"
    with socket.create_connection(address.split(":"), DEADLINE) as connection, connection.makefile("rb") as answers:
        connection.sendall(b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c")
        if answers.read(4) == b"\x20\x02\x00\x00":
            connection.sendall(bytes([0x32, len(body)]) + body)
            answers.read(4)


def publish_by_grpc(server, **fields):
    with suppress(grpc.RpcError, AssertionError):
        publish(server, **fields)


def test_each_protocol_counts_the_failures_of_the_server_and_no_mistake(new_cluster):
    cluster = new_cluster({"nats.embedded": "true"})
    addresses = {}
    for server in cluster:
        addresses[server] = {name: server.reserve_address() for name in ("kafka", "mqtt", "nats")}
        server.configure({f"{name}.listen": address for name, address in addresses[server].items()})
    server = cluster.start().a
    for stream in ("weather", "mqtt"):
        server.admin("streams", "create", stream, "--replication-factor", "3", "--min-isr", "3")
    server.admin("partitions", "prefer", "weather", "0", "a")
    url = f"{server.url}/v1/streams/weather/publish"
    clients = {
        "grpc": partial(publish_by_grpc, server),
        "http": partial(httpx.post, url, json={"sky": "rain"}, **PLAIN_HTTP),
        "kafka": partial(publish_by_kafka, addresses[server]["kafka"], "weather"),
        "mqtt": partial(publish_by_mqtt, addresses[server]["mqtt"], "weather"),
        "nats": partial(publish_by_nats, addresses[server]["nats"], {}),
    }

    def count(protocol, outcome):
        return server.metric(f'liftbridge_publishes_total{{protocol="{protocol}",outcome="{outcome}"}}')

    def publish_is_counted(protocol, outcome, before):
        clients[protocol]()
        return count(protocol, outcome) > before

    def publish_until_counted(outcome):
        for protocol in clients:
            before = count(protocol, outcome)
            wait_until(partial(publish_is_counted, protocol, outcome, before), f"`{outcome}` of {protocol}")

    assert [count(protocol, "failed") for protocol in PROTOCOLS] == [0] * 5
    publish_until_counted("ok")
    failed = [count(protocol, "failed") for protocol in PROTOCOLS]
    with pytest.raises(grpc.RpcError):
        publish(server, partition=7)
    assert "error" in publish_by_nats(addresses[server]["nats"], {"Liftbridge-TTL": "soon"})
    assert httpx.post(url, json={}, params={"partition": 7}).status_code == 404
    assert [count(protocol, "failed") for protocol in PROTOCOLS] == failed

    cluster.c.stop()
    wait_until(lambda: server.metric("liftbridge_partitions_below_min_isr"), "a partition below its minimum")
    publish_until_counted("failed")
