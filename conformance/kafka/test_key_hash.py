"""Liftbridge's tools put a key where Java's client or librdkafka puts it, by the stream's setting."""

import base64
import json
import random
from collections import defaultdict
from pathlib import Path

import httpx
import pytest
from brokers import java
from clients import Admin, produce, read
from server import DEADLINE, PLAIN_HTTP, run, wait_until
from websockets.sync.client import connect

# A prime, so that all bits of a hash count.
PARTITION_COUNT = 13
KEY_COUNT = 500
TEXT_KEYS = [f"customer-{number}" for number in range(20)] + ["Zürich", "東京"]
ANY_PARTITION = -1


def generated_keys():
    """They have all lengths around murmur2's words of four bytes, and bytes that are negative in Java."""
    generator = random.Random(7)
    return [generator.randbytes(1 + number % 40) for number in range(KEY_COUNT)] + [it.encode() for it in TEXT_KEYS]


def by_java(server, topic, keys):
    program = java(Path(__file__).parent / "java/Keys.java", server.address, topic)
    run(*program, input="".join(f"{key.hex()}\n" for key in keys).encode())


def by_librdkafka(server, topic, keys):
    produce(server, topic, [{"key": key, "value": "librdkafka", "partition": ANY_PARTITION} for key in keys])


def by_console(server, topic, key):
    message = {"value": "", "key": base64.b64encode(key).decode(), "headers": [], "waits_for_all": True}
    url = f"{server.url}/console/api/publish?stream={topic}"
    return httpx.post(url, json=message, headers={"Origin": server.url}, **PLAIN_HTTP).raise_for_status().json()


def by_http(server, topic, keys):
    rows = "".join(json.dumps({"id": key}) + "\n" for key in keys)
    headers = {"Content-Type": "application/x-ndjson", "X-Liftbridge-Key-Field": "id"}
    url = f"{server.url}/v1/streams/{topic}/publish"
    return httpx.post(url, content=rows, headers=headers, **PLAIN_HTTP).raise_for_status().json()


def places_of_keys(server, topic):
    """The partition of each message, by its key."""
    places = defaultdict(list)
    for partition in range(PARTITION_COUNT):
        for message in read(server, topic, partition):
            places[message.key()].append(partition)
    return places


@pytest.mark.parametrize(("key_hash", "producer"), [("murmur2", by_java), ("crc32", by_librdkafka)])
def test_each_tool_puts_a_key_where_the_kafka_client_does(server, key_hash, producer):
    Admin(server).create("orders", PARTITION_COUNT, {"liftbridge.key.hash": key_hash})
    keys = generated_keys()
    producer(server, "orders", keys)
    with httpx.Client(headers={"Origin": server.url}) as console:
        for key in keys:
            message = {"value": "", "key": base64.b64encode(key).decode(), "headers": [], "waits_for_all": False}
            answer = console.post(f"{server.url}/console/api/publish?stream=orders", json=message)
            assert answer.json()["warning"] is None
    assert "warnings" not in by_http(server, "orders", TEXT_KEYS)
    for key in TEXT_KEYS:
        published = server.try_admin("publish", "orders", "by command", "--key", key)
        assert (published.returncode, published.stderr) == (0, "")

    places = places_of_keys(server, "orders")
    assert sum(map(len, places.values())) == 2 * len(keys) + 2 * len(TEXT_KEYS)
    assert [key for key, partitions in places.items() if len(set(partitions)) > 1] == []


def test_each_tool_warns_of_keys_that_do_not_fit_and_the_cure_works(server):
    Admin(server).create("orders", PARTITION_COUNT)
    by_java(server, "orders", generated_keys())
    cure = "streams alter orders --key-hash murmur2"
    assert cure in server.try_admin("publish", "orders", "tea", "--key", "customer-1").stderr
    assert cure in by_console(server, "orders", b"customer-1")["warning"]
    assert cure in str(by_http(server, "orders", ["customer-1"])["warnings"])
    assert server.try_admin("publish", "orders", "tea", "--key", "customer-1", "--partition", "0").stderr == ""

    with connect(f"ws://{server.http}/v1/streams/orders/messages?credit=0", proxy=None) as socket:
        server.admin(*cure.split())
        server.admin("publish", "orders", "tea", "--key", "customer-2")
        socket.send(json.dumps({"publish": {"key": "customer-2", "value": "tea"}}))
        wait_until(lambda: "ack" in json.loads(socket.recv(DEADLINE)), "the ack")
    of_java, of_command, of_socket = places_of_keys(server, "orders")[b"customer-2"]
    assert of_java == of_command == of_socket


def test_the_setting_of_the_server_counts_only_for_new_streams(server):
    def hash_of(topic):
        return Admin(server).configs(topic)["liftbridge.key.hash"]

    server.create("old")
    server.stop()
    server.configure({"streams.key.hash": "murmur2"})
    server.start()
    server.create("by-command")
    Admin(server).create("by-kafka")
    Admin(server).create("chosen", configs={"liftbridge.key.hash": "crc32"})
    produce(server, "by-first-record", ["tea"])
    new_topics = ["by-command", "by-kafka", "by-first-record"]
    assert [hash_of(topic) for topic in ["old", "chosen", *new_topics]] == ["crc32"] * 2 + ["murmur2"] * 3
    server.admin("streams", "alter", "chosen", "--unset", "key-hash")
    assert hash_of("chosen") == "murmur2"

    server.stop()
    server.configure({"streams.key.hash": "crc32"})
    server.start()
    wait_until(lambda: [hash_of(topic) for topic in new_topics] == ["murmur2"] * 3, "the stored hashes")


@pytest.mark.parametrize("way", [["--finish"], ["--append", "--once"]])
def test_the_bridge_copies_the_hash_and_its_own_group_needs_no_attention(server, start_server, way):
    target = start_server()
    Admin(server).create("orders", 2, {"liftbridge.key.hash": "murmur2"})
    produce(server, "orders", ["tea"] * 3)
    clusters = ["--from", server.address, "--to", target.address]
    run(server.programs / "liftbridge-admin", "bridge", *clusters, "--topics", "orders", *way)
    assert Admin(target).configs("orders")["liftbridge.key.hash"] == "murmur2"
    assert b"liftbridge-bridge" not in target.admin("cluster", "attention")
