"""Lag monitors read the positions of groups from `__consumer_offsets`."""

import json
import os
import struct
from contextlib import closing
from pathlib import Path

import httpx
import pytest
from brokers import background, tool, write_properties
from clients import Admin, code_of, commit, config, consumer, numbered, produce, read, result
from confluent_kafka import Producer, TopicPartition
from libraries import installed
from parts import free_port
from server import DEADLINE, PLAIN_HTTP, run, wait_until

TOPIC = "__consumer_offsets"
OFFSET_KEY_VERSION = b"\0\1"


def positions(broker, **login):
    """The newest offset for each group and topic, as a monitor decodes them."""
    found = {}
    for partition in Admin(broker, **login).list_topics(TOPIC, timeout=DEADLINE).topics[TOPIC].partitions:
        for record in read(broker, TOPIC, partition, group="billing", **login):
            if record.key().startswith(OFFSET_KEY_VERSION):
                group, rest = split_text(record.key()[2:])
                topic, _ = split_text(rest)
                found[group, topic] = record.value() and struct.unpack_from(">hq", record.value())[1]
    return {place: offset for place, offset in found.items() if offset is not None}


def split_text(data):
    end = 2 + int.from_bytes(data[:2])
    return data[2:end].decode(), data[end:]


def test_it_has_each_commit_and_deletion_also_after_a_kill(cluster):
    admin = Admin(cluster)
    admin.create("orders")
    produce(cluster, "orders", numbered(range(10)))
    assert positions(cluster) == {}
    for offset in [3, 4]:
        commit(cluster, "billing", "orders", offset)
    commit(cluster, "modern", "orders", 7, group_protocol="consumer")
    commit(cluster, "gone", "orders", 1)
    result(admin.delete_consumer_groups(["gone"]))
    expected = {("billing", "orders"): 4, ("modern", "orders"): 7}
    assert positions(cluster) == expected

    cluster.a.kill()
    assert positions(cluster) == expected


def test_an_offset_of_a_transaction_appears_with_its_commit(server):
    produce(server, "orders", numbered(range(10)))
    producer = Producer(config(server, transactional_id="job"))
    producer.init_transactions(DEADLINE)
    with closing(consumer(server, "billing")) as member:
        for offset, end in [(5, producer.abort_transaction), (6, producer.commit_transaction)]:
            producer.begin_transaction()
            producer.send_offsets_to_transaction(
                [TopicPartition("orders", 0, offset)], member.consumer_group_metadata()
            )
            assert positions(server) == {}
            end(DEADLINE)
    wait_until(lambda: positions(server) == {("billing", "orders"): 6}, "the committed offset")


def test_it_cannot_be_written_or_changed(server):
    produce(server, "orders", numbered(range(10)))
    commit(server, "billing", "orders", 4)
    admin = Admin(server)
    assert code_of(lambda: produce(server, TOPIC, [b"garbage"], retries=0)) == "TOPIC_EXCEPTION"
    assert code_of(lambda: admin.create(TOPIC))
    assert code_of(lambda: result(admin.delete_topics([TOPIC])))
    assert code_of(lambda: result(admin.delete_records([TopicPartition(TOPIC, 0, 0)])))
    assert positions(server) == {("billing", "orders"): 4}


def test_a_user_reads_only_the_groups_and_topics_that_it_may_see(start_server):
    def local(*arguments, **options):
        run(server.programs / "liftbridge-admin", "--local", server.directory / "data", *arguments, **options)

    def login(user):
        scram = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "SCRAM-SHA-256"}
        return scram | {"sasl_username": user, "sasl_password": f"{user}-secret"}

    access = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
    server = start_server(access)
    local("users", "add", "ada", input=b"ada-secret")
    local("acl", "add", "ada", "--allow", "read", "--stream", "orders")
    local("acl", "add", "ada", "--allow", "read", "--group", "billing")
    for topic in ["orders", "salaries"]:
        produce(server, topic, numbered(range(10)), **login("root"))
        for group in ["billing", "payroll"]:
            commit(server, group, topic, 4, **login("root"))
    assert len(positions(server, **login("root"))) == 4
    assert positions(server, **login("ada")) == {("billing", "orders"): 4}

    with closing(consumer(server, "billing", **login("root"))) as member:
        member.subscribe(["salaries"])
        assert member.poll(DEADLINE).offset() == 4
    assert [has_name(server, b"salaries", **login(user)) for user in ["root", "ada"]] == [True, False]


def has_name(broker, name, **login):
    """Whether the record of a group's members has this name."""
    records = [it for partition in range(8) for it in read(broker, TOPIC, partition, group="billing", **login)]
    return any(name in (it.value() or b"") for it in records)


def formatted(broker, formatter):
    options = [
        "--topic",
        TOPIC,
        "--from-beginning",
        "--timeout-ms",
        5000,
        "--command-property=enable.auto.commit=false",
    ]
    output = tool(
        "consumer.ConsoleConsumer", broker, *options, "--formatter", f"org.apache.kafka.tools.consumer.{formatter}"
    )
    return json.loads("[" + output.replace("}\n{", "}{").replace("}{", "},{") + "]")


@pytest.mark.full
def test_kafkas_formatters_show_offsets_and_members_after_a_restart(server):
    produce(server, "orders", numbered(range(10)))
    with closing(consumer(server, "billing", client_id="till-7")) as member:
        member.subscribe(["orders"])
        member.commit(member.poll(DEADLINE), asynchronous=False)
        server.stop()
        server.start()
        offsets = formatted(server, "OffsetsMessageFormatter")
        groups = formatted(server, "GroupMetadataMessageFormatter")
    [offset] = offsets
    assert offset["key"]["data"] == {"group": "billing", "topic": "orders", "partition": 0}
    assert offset["value"]["data"]["offset"] == 1
    of_billing = [it["value"]["data"] for it in groups if it["key"]["data"]["group"] == "billing"]
    assert [member["clientId"] for member in of_billing[-1]["members"]] == ["till-7"]


BURROW_CONFIG = """
zookeeper = {{ servers = ["127.0.0.1:{zookeeper_port}"] }}
general = {{ pidfile = "{directory}/burrow.pid" }}
[httpserver.default]
address = "127.0.0.1:{port}"
[client-profile.modern]
kafka-version = "2.0.0"
[cluster.local]
class-name = "kafka"
servers = ["{address}"]
client-profile = "modern"
topic-refresh = 1
offset-refresh = 1
[consumer.local]
class-name = "kafka"
cluster = "local"
servers = ["{address}"]
client-profile = "modern"
"""


def start_zookeeper(cleanup, directory):
    maven = ["mvn", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=jars"]
    jars = installed(Path(__file__).parent / "burrow/pom.xml", maven) / "jars"
    port = free_port(cleanup)
    properties = {"clientPortAddress": "127.0.0.1", "clientPort": port, "admin.enableServer": "false"}
    file = write_properties(directory / "zoo.cfg", properties | {"dataDir": directory / "zookeeper"})
    [snappy] = Path(os.environ["KAFKA_JARS"]).glob("snappy-java-*.jar")
    command = ["java", "-cp", f"{jars}/*:{snappy}", "org.apache.zookeeper.server.ZooKeeperServerMain", file]
    background(cleanup, command, directory / "zookeeper.log", "ZooKeeper audit is disabled")
    return port


@pytest.mark.full
def test_burrow_shows_the_lag_also_after_a_restart(server, cleanup, tmp_path):
    def lag():
        try:
            answer = httpx.get(f"http://127.0.0.1:{port}/v3/kafka/local/consumer/billing/lag", **PLAIN_HTTP)
        except httpx.ConnectError:
            return None
        return answer.json()["status"]["totallag"]

    def commit_until_lag_is(offset, expected):
        # Burrow drops a commit that it reads before it knows the end of the partition.
        wait_until(lambda: commit(server, "billing", "orders", offset) or lag() == expected, f"a lag of {expected}")

    produce(server, "orders", numbered(range(10)))
    port = free_port(cleanup)
    places = {"zookeeper_port": start_zookeeper(cleanup, tmp_path), "port": port, "address": server.address}
    (tmp_path / "burrow.toml").write_text(BURROW_CONFIG.format(directory=tmp_path, **places))
    background(cleanup, ["Burrow", "--config-dir", tmp_path], tmp_path / "burrow.log")
    commit_until_lag_is(4, 6)

    server.stop()
    server.start()
    produce(server, "orders", numbered(range(10)))
    commit_until_lag_is(9, 11)
