"""What a partition does with records: other listeners, compaction, encryption, limits and times."""

import socket
import time
from contextlib import closing

import httpx
import pytest
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, TopicPartition

from clients import Admin, code_of, consumer, produce, read, values
from server import DEADLINE, wait_until


def test_grpc_and_http_readers_see_kafka_records_and_the_reverse(server):
    server.create("mixed")
    server.admin("publish", "mixed", "by grpc", "--key", "k", "--header", "h=1")
    server.publish_by_http("mixed")
    by_kafka = {"key": "k", "value": "by kafka", "timestamp": 1234, "headers": [("h", "1"), ("h", "2")]}
    produce(server, "mixed", [by_kafka, {"key": "gone", "value": None}], compression_type="zstd")

    first, *_ = messages = read(server, "mixed")
    assert [it.value() for it in messages] == [b"by grpc", b"by http", b"by kafka", None]
    assert (first.key(), first.headers(), first.timestamp()[0]) == (b"k", [("h", b"1")], TIMESTAMP_LOG_APPEND_TIME)
    assert abs(first.timestamp()[1] / 1000 - time.time()) < DEADLINE

    *_, third, fourth = server.messages("mixed")
    assert (third["offset"], third["key"], third["value"]) == (2, "k", "by kafka")
    assert third["headers"] == {"h": "2", "Kafka-Timestamp": "1234"}
    assert fourth["value"] == "" and "Kafka-Null" in fourth["headers"]
    assert "by kafka" in httpx.get(f"{server.url}/v1/streams/mixed/messages", params={"from": "earliest"}).text


def test_a_copy_of_a_record_keeps_its_null_its_time_and_its_headers(server):
    records = [{"value": "alive", "headers": [("subject", "s")]}, {"value": ""}, {"value": None}]
    produce(server, "t", [{"key": "k", "timestamp": 1000 + number} | it for number, it in enumerate(records)])
    server.create("by-export")
    server.admin("log", "export", server.partition_directory("t"), "--publish", "by-export")
    server.create("by-http")
    lines = httpx.get(f"{server.url}/v1/streams/t/messages", headers={"Accept": "application/x-ndjson"}).content
    httpx.post(f"{server.url}/v1/streams/by-http/publish/json?as=messages&ack=all", content=lines).raise_for_status()

    def headers(message):
        return [header for header in message.headers() or [] if header[0] != "X-Liftbridge-Format"]

    def consumed(topic):
        return [(it.key(), it.value(), it.timestamp(), headers(it)) for it in read(server, topic)]

    assert consumed("by-export") == consumed("by-http") == consumed("t")


def test_a_topic_takes_nats_messages_only_if_it_asks_for_them(start_server):
    server = start_server({"nats.embedded": "true", "nats.listen": "127.0.0.1:0"})
    Admin(server).create("quiet")
    Admin(server).create("sensors", configs={"liftbridge.subject": "sensors.*"})
    port = int(server.log.read_text().split(" nats=127.0.0.1:")[1].split()[0])
    with socket.create_connection(("127.0.0.1", port)) as nats:
        nats.sendall(b"CONNECT {}\r\nPUB quiet 1\r\n1\r\nPUB sensors.a 2\r\n22\r\n")
        assert wait_until(lambda: values(server, "sensors"), "the message") == [b"22"]
    assert values(server, "quiet") == []


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_both_kinds_of_batches_are_compacted_together_and_survive_a_kill(start_server, tmp_path, is_encrypted):
    (tmp_path / "keys").write_text(f"first {'ab' * 32}\n")
    (tmp_path / "keys").chmod(0o600)
    server = start_server({"encryption.key.file": tmp_path / "keys", "streams.encryption": str(is_encrypted).lower()})
    quick = ["--compact-enabled", "true", "--cleaner-interval", "1s", "--segment-max-age", "1s"]
    server.admin("streams", "create", "table", *quick)
    server.admin("publish", "table", "old", "--key", "a")
    old = [{"key": key, "value": "old" * 50} for key in "bcd"]
    produce(server, "table", [old[0], {"key": "kept", "value": "confidential"}, *old[1:]], compression_type="gzip")
    produce(server, "table", [{"key": "a", "value": "confidential"}, {"key": "b", "value": None}, old[1]])
    for key in "cd":
        server.admin("publish", "table", "new", "--key", key)
    expected = [(2, b"kept", b"confidential"), (5, b"a", b"confidential"), (6, b"b", None)]
    expected += [(8, b"c", b"new"), (9, b"d", b"new")]
    table = lambda: [(it.offset(), it.key(), it.value()) for it in read(server, "table")]  # noqa: E731
    wait_until(lambda: table() == expected, "compaction")
    server.kill()
    server.start()
    assert table() == expected
    assert [message["offset"] for message in server.messages("table")] == [2, 5, 6, 8, 9]
    stored = b"".join(file.read_bytes() for file in server.partition_directory("table").glob("*.log"))
    assert (b"confidential" in stored) != is_encrypted


def test_a_time_finds_its_record_inside_a_compressed_batch(server):
    times = [5000, 1000, 7000, 6000, 9000]
    produce(server, "t", [{"value": "v" * 99, "timestamp": it} for it in times], compression_type="lz4", linger_ms=500)
    with closing(consumer(server)) as reader:
        find = lambda time: reader.offsets_for_times([TopicPartition("t", 0, time)], DEADLINE)[0].offset  # noqa: E731
        assert [find(time) for time in [0, 5001, 7000, 7001, 9001]] == [0, 2, 2, 4, -1]


def test_records_that_break_a_rule_of_their_topic_are_refused(server):
    Admin(server).create("table", configs={"cleanup.policy": "compact", "max.message.bytes": "1000"})
    refusal = lambda **record: code_of(lambda: produce(server, "table", [record]))  # noqa: E731
    assert refusal(value="no key") == "INVALID_RECORD"
    assert refusal(key="k", value="v" * 1000) == "MSG_SIZE_TOO_LARGE"
    assert refusal(key="k", timestamp=int(time.time() + 7200) * 1000) == "INVALID_TIMESTAMP"
    server.admin("streams", "set-readonly", "table")
    assert refusal(key="k") == "POLICY_VIOLATION"
    assert values(server, "table") == []


def test_a_batch_above_the_limit_of_a_fetch_does_not_stop_its_consumer(server):
    produce(server, "t", [b"v" * 900_000, b"small"])
    assert [len(value) for value in values(server, "t", max_partition_fetch_bytes=1000)] == [900_000, 5]
