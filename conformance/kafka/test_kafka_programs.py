"""Apache Kafka's own tools, Kafka Streams, and Debezium in Kafka Connect."""

import re
from pathlib import Path

import pytest

from brokers import background, java, tool
from clients import Admin, commit, numbered, produce, read, values
from debezium import Debezium
from server import DEADLINE, wait_until


def test_client_compatibility_test(server):
    features = ["offsets-for-times", "cluster-id", "create-topics", "describe-acls", "describe-configs"]
    options = [f"--{feature}-supported=true" for feature in [*features, "idempotent-producer"]]
    options += ["--expect-record-too-large-exception=false", "--num-cluster-nodes=1"]
    assert "SUCCESS." in tool("ClientCompatibilityTest", server, "--topic", "t", *options)


@pytest.mark.full
@pytest.mark.parametrize("codec", ["none", "gzip", "snappy", "lz4", "zstd"])
def test_log_compaction_tester(start_server, codec):
    server = start_server({"streams.cleaner.interval": "1s", "streams.segment.max.age": "2s"})
    options = ["--messages", 200_000, "--duplicates", 5, "--percent-deletes", 20, "--topics", 1, "--sleep", 15]
    output = tool("LogCompactionTester", server, *options, "--compression-type", codec)
    assert "Data verification is completed" in output and "0 mismatches" in output
    assert float(re.search(r"([\d.]+)% reduction", output)[1]) > 50


def transcript(broker, tmp_path):
    """The output of Kafka's command line tools, without ids, addresses and the widths of columns."""
    topic, groups = ["--topic", "tools"], "consumer.group.ConsumerGroupCommand"
    cut = tmp_path / "cut.json"
    cut.write_text('{"version": 1, "partitions": [{"topic": "tools", "partition": 0, "offset": 1}]}')
    parsing = ["parse.key=true", "parse.headers=true", "null.marker=NULL"]
    printing = ["print.key=true", "print.headers=true", "print.offset=true"]
    each = lambda option, all: [word for it in all for word in [option, it]]  # noqa: E731
    long_ago = "2020-01-01T00:00:00.000"
    lines = b"h:1,h:NULL\tk\tfirst\nNULL\tNULL\tsecond\nNULL\tk\tNULL\n"
    shown = [tool("TopicCommand", broker, "--create", *topic, "--config", "retention.ms=99999999")]
    shown.append(tool("ConsoleProducer", broker, *topic, *each("--reader-property", parsing), input=lines))
    for name, *arguments in [
        ["ConsoleConsumer", *topic, "--from-beginning", "--max-messages", 3, "--group", "tools"],
        ["ConsoleConsumer", *topic, "--partition", 0, "--offset", 0, "--max-messages", 3]
        + each("--formatter-property", printing),
        ["TopicCommand", "--alter", *topic, "--partitions", 2],
        ["ConfigCommand", "--alter", *topic, "--add-config", "segment.ms=77777"],
        ["ConfigCommand", "--describe", *topic],
        ["DeleteRecordsCommand", "--offset-json-file", cut],
        ["GetOffsetShell", *topic, "--time", "earliest"],
        ["GetOffsetShell", *topic, "--time", "latest"],
        [groups, "--describe", "--group", "tools"],
        [groups, "--describe", "--group", "tools", "--state"],
        [groups, "--reset-offsets", "--group", "tools", *topic, "--to-datetime", long_ago, "--execute"],
        [groups, "--delete-offsets", "--group", "tools", "--topic", "tools:1"],
        [groups, "--delete", "--group", "tools"],
        ["TopicCommand", "--delete", *topic],
    ]:
        name = "consumer.ConsoleConsumer" if name == "ConsoleConsumer" else name
        shown.append(tool(name, broker, *arguments))
    plain = re.sub(r"127\.0\.0\.1:\d+ *\(\d+\)|synonyms=.*", "", "".join(shown))
    return [line.split() for line in plain.splitlines()]


@pytest.mark.full
def test_the_command_line_tools_print_what_they_print_for_kafka(kafka, server, tmp_path):
    assert transcript(server, tmp_path) == transcript(kafka, tmp_path)


@pytest.mark.full
def test_tools_describe_and_move_replicas(cluster, tmp_path):
    admin = Admin(cluster)
    admin.create("orders", replication_factor=1)
    produce(cluster, "orders", numbered(range(10)))
    commit(cluster, "billing", "orders", 4)
    assert "ReplicationFactor: 1" in tool("TopicCommand", cluster, "--describe")
    assert tool("BrokerApiVersionsCommand", cluster).count("Fetch(1): 4 to") == 3
    assert '"partition":"orders-0"' in tool("LogDirsCommand", cluster, "--describe")
    assert tool("consumer.group.ConsumerGroupCommand", cluster, "--list") == "billing\n"
    others = sorted(set(admin.list_topics(timeout=DEADLINE).brokers) - set(admin.partitions("orders")[0].replicas))
    plan = tmp_path / "plan.json"
    plan.write_text(f'{{"version": 1, "partitions": [{{"topic": "orders", "partition": 0, "replicas": {others}}}]}}')
    reassign = ["reassign.ReassignPartitionsCommand", cluster, "--reassignment-json-file", plan]
    tool(*reassign, "--execute")
    wait_until(lambda: "is completed" in tool(*reassign, "--verify"), "the move")
    tool("LeaderElectionCommand", cluster, "--election-type", "preferred", "--all-topic-partitions")
    assert admin.partitions("orders")[0].replicas == others and values(cluster, "orders") == numbered(range(10))


@pytest.mark.full
def test_kafka_streams_gets_its_state_back_from_the_changelog(server, cleanup, tmp_path):
    admin = Admin(server)
    admin.create("lines", 2)
    admin.create("counts")
    counts = lambda: {it.key(): it.value() for it in read(server, "counts")}  # noqa: E731
    has_committed = lambda: all(row["lag"] == 0 for row in server.shown("groups", "lag", "words"))  # noqa: E731
    for round in [1, 2]:
        command = java(Path(__file__).parent / "java/WordCount.java", server.address, tmp_path / f"state{round}")
        instance = background(cleanup, command, tmp_path / "streams.log")
        produce(server, "lines", [{"value": "to be or not to be", "partition": partition} for partition in [0, 1]])
        expected = dict(zip([b"to", b"be", b"or", b"not"], numbered([4 * round, 4 * round, 2 * round, 2 * round])))
        wait_until(lambda: counts() == expected and has_committed(), "the counts")
        instance.kill()
    assert admin.configs("words-counts-changelog")["cleanup.policy"] == "compact"
    assert admin.configs("words-words-repartition")["retention.ms"] == "-1"


@pytest.mark.full
def test_debezium_in_connect_goes_on_from_its_offsets_after_a_kill(server, cleanup, tmp_path):
    debezium = Debezium(cleanup, server, tmp_path)
    debezium.insert([1])
    process = debezium.start()
    wait_until(lambda: debezium.changes() == [(1, "r")], "the snapshot")
    debezium.insert([2])
    wait_until(lambda: any(b'"INSERT"' in offset for offset in values(server, "connect-offset")), "a stored offset")
    process.kill()
    debezium.insert([3])
    debezium.start()
    wait_until(lambda: (3, "c") in debezium.changes(), "the change after the restart")
    assert debezium.changes() == [(1, "r"), (2, "c"), (3, "c")]
