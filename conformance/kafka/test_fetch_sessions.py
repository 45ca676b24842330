"""Consumers of many partitions, whose requests name only the partitions that have changed."""

from contextlib import closing

import kafka
from brokers import background, tool_command
from clients import Admin, numbered, produce
from raw_requests import Connection
from server import wait_until

PARTITIONS = 40


def fill(broker, numbers):
    produce(broker, "exchange", [{"value": b"%d" % it, "partition": it % PARTITIONS} for it in numbers])


def test_an_answer_has_only_the_partitions_with_news(broker, cleanup):
    """Apache Kafka passes this test too."""
    Admin(broker).create("sessions", PARTITIONS)
    connection, session = cleanup.enter_context(closing(Connection(broker.address))), 0

    def fetch(epoch, offsets):
        asked = [{"partition": it, "fetch_offset": at, "partition_max_bytes": 1000} for it, at in offsets.items()]
        topics = [{"topic": "sessions", "partitions": asked}] if asked else []
        terms = {"replica_id": -1, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 100_000, "session_id": session}
        return connection.call("Fetch", 11, session_epoch=epoch, topics=topics, **terms)

    def named(answer):
        return [it.partition_index for topic in answer.responses for it in topic.partitions]

    def begin():
        """Kafka refuses the partitions of a new topic for a moment."""
        answer = fetch(0, dict.fromkeys(range(PARTITIONS), 0))
        return not any(it.error_code for topic in answer.responses for it in topic.partitions) and answer

    first = wait_until(begin, "a session")
    session = first.session_id
    assert session and named(first) == list(range(PARTITIONS))
    assert named(fetch(1, {})) == []
    produce(broker, "sessions", [{"value": "news", "partition": 7}])
    assert named(fetch(2, {})) == named(fetch(3, {})) == [7]
    assert named(fetch(4, {7: 1})) == []
    assert fetch(4, {}).error_code == 71


def test_consumers_with_sessions_miss_nothing_across_a_restart(server, go_program, cleanup, tmp_path):
    Admin(server).create("exchange", PARTITIONS)
    logs = [tmp_path / "java.log", tmp_path / "franz.log"]
    java = tool_command("consumer.ConsoleConsumer", server, "--topic", "exchange", "--from-beginning")
    java.insert(1, "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.clients.FetchSessionHandler=debug")
    background(cleanup, java, logs[0])
    background(cleanup, [go_program, "franz-go", server.address, "read", "1000"], logs[1])
    python, by_python = kafka.KafkaConsumer(bootstrap_servers=server.address, auto_offset_reset="earliest"), []
    cleanup.callback(python.close)
    python.assign([kafka.TopicPartition("exchange", it) for it in range(PARTITIONS)])

    def have_all(count):
        by_python.extend(it.value for records in python.poll(50).values() for it in records)
        by_java, by_franz = (it.read_bytes() for it in logs)
        found = [set(by_python), set(by_java.splitlines()), set(by_franz.split(b'"'))]
        return all(it.issuperset(numbered(range(count))) for it in found)

    for start, end in [(0, 100), (100, 103), (103, 104), (104, 200)]:
        if start == 103:
            server.kill()
            server.start()
        fill(server, range(start, end))
        wait_until(lambda: have_all(end), f"{end} messages")  # noqa: B023
    assert "Built incremental fetch" in logs[0].read_text()
