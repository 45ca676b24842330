"""The bridge between Apache Kafka and Liftbridge."""

import subprocess
import time

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import NewPartitions

from brokers import Brokers, background
from clients import Admin, SteadyProducer, code_of, commit, committed, config, numbered, produce, read, result, values
from server import DEADLINE, wait_until


@pytest.fixture
def topic(request):
    """A name that no other test uses in the shared Kafka."""
    return "".join(letter for letter in request.node.name if letter.isalnum())[-40:]


@pytest.fixture
def bridge(server, topic):
    """Makes the command of a bridge for the topic."""

    def command(source, target, *options):
        addresses = ["--from", source.address, "--to", target.address, "--interval", "200ms"]
        return [server.programs / "liftbridge-admin", "bridge", *addresses, "--topics", topic, *options]

    return command


def ended(command):
    """The exit code and the output."""
    outcome = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE)
    return outcome.returncode, outcome.stdout + outcome.stderr


def succeed(command):
    code, output = ended(command)
    assert code == 0, output
    return output


def fail(command):
    code, output = ended(command)
    assert code != 0, output
    return output


def contents(broker, topic):
    return [(it.offset(), it.key(), it.value(), it.headers(), it.timestamp()) for it in read(broker, topic)]


def test_a_migration_keeps_offsets_configs_and_groups(kafka, server, bridge, topic):
    admin = Admin(kafka)
    admin.create(topic, configs={"retention.ms": "123456789"})
    records = [{"key": "k", "value": value, "headers": [("h", None)]} for value in [*numbered(range(9)), None]]
    produce(kafka, topic, records, compression_type="zstd", enable_idempotence=True)
    result(admin.delete_records([TopicPartition(topic, 0, 3)]))
    commit(kafka, topic, topic, 5)
    assert "copied: 7 records" in succeed(bridge(kafka, server, "--once"))
    assert contents(server, topic) == contents(kafka, topic)
    assert (Admin(server).configs(topic)["retention.ms"], committed(server, topic, topic)) == ("123456789", 5)
    assert code_of(lambda: produce(server, topic, ["too early"])) == "POLICY_VIOLATION"
    server.admin("streams", "alter", topic, "--optimistic-concurrency-control", "false")
    assert "readonly" in fail([server.programs / "liftbridge-admin", "-a", server.grpc, "publish", topic, "too early"])

    result(admin.create_partitions([NewPartitions(topic, 2)]))
    wait_until(lambda: len(admin.partitions(topic)) == 2, "the new partition")
    produce(kafka, topic, [{"value": "last", "partition": 1}])
    assert "copied: 1 records" in succeed(bridge(kafka, server, "--finish"))
    assert values(server, topic, 1) == [b"last"]
    assert produce(server, topic, ["moved"])[0].offset() == 10
    assert "copied: 0 records" in succeed(bridge(kafka, server, "--finish"))
    assert "no mirror any more" in fail(bridge(kafka, server, "--append"))


@pytest.mark.parametrize("options", [[], ["--append"]], ids=["mirror", "append"])
def test_only_committed_transactions_are_copied(broker, start_server, bridge, topic, options):
    target = start_server()
    Admin(broker).create(topic)
    producer = Producer(config(broker, transactional_id=topic))
    producer.init_transactions(DEADLINE)
    for value, end in [("1", producer.commit_transaction), ("aborted", producer.abort_transaction), ("2", None)]:
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush(DEADLINE)
        if end:
            end(DEADLINE)
    produce(broker, topic, ["3"])
    wait_until(lambda: values(broker, topic) == [b"1"], "the marker")
    succeed(bridge(broker, target, "--once", *options))
    assert values(target, topic) == [b"1"]
    producer.commit_transaction(DEADLINE)
    wait_until(lambda: len(values(broker, topic)) == 3, "the marker")
    succeed(bridge(broker, target, "--once", *options))
    assert values(target, topic) == [b"1", b"2", b"3"]
    assert options or contents(target, topic) == contents(broker, topic)


def test_finish_leaves_no_record_behind_an_open_transaction(kafka, server, bridge, topic, cleanup, tmp_path):
    Admin(kafka).create(topic)
    producer, finish = Producer(config(kafka, transactional_id=topic)), bridge(kafka, server, "--finish")
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    producer.produce(topic, "aborted")
    producer.flush(DEADLINE)
    produce(kafka, topic, ["1", "2"])
    assert "a transaction is open" in fail([*finish, "--transaction-wait", "0s"])
    assert Admin(server).configs(topic)["liftbridge.mirror"] == "true"

    waiting = background(cleanup, finish, tmp_path / "bridge.log", "waiting up to")
    producer.abort_transaction(DEADLINE)
    assert (waiting.wait(DEADLINE), values(server, topic)) == (0, [b"1", b"2"])
    succeed(finish)
    # The copy is now longer than its source, and still lacks a record of it.
    produce(server, topic, numbered(range(5)))
    produce(kafka, topic, ["late"])
    assert "that the copy lacks" in fail(finish)


def test_offsets_of_groups_are_copied_while_a_broker_of_the_source_is_dead(new_server, server, bridge, topic, cleanup, tmp_path):
    # The bridge gives its notice after 1.5 s, and only if the cluster still lists the dead broker.
    cluster = Brokers([new_server({"clustering.session.timeout": "5s"}) for _ in range(3)])
    admin = Admin(cluster)
    admin.create(topic)
    # A dead controller is fenced without waiting for its session. As the leader, it is not killed below.
    cluster.a.admin("partitions", "prefer", topic, "0", "a")
    wait_until(lambda: cluster.a.shown("streams", "describe", topic)["partitions"][0]["leader"] == "a", "the leader")
    produce(cluster, topic, numbered(range(9)))
    commit(cluster, topic, topic, 3)
    background(cleanup, bridge(cluster, server), tmp_path / "bridge.log", "copying")
    wait_until(lambda: committed(server, topic, topic) == 3, "the first offset")
    known = admin.list_topics(timeout=DEADLINE)
    coordinator = admin.describe_consumer_groups([topic])[topic].result(DEADLINE).coordinator
    used = {str(it.port) for it in (coordinator, known.brokers[known.topics[topic].partitions[0].leader])}
    dead = next(it for it in cluster if it.address.split(":")[1] not in used)
    dead.kill()
    wait_until(lambda: "trying again" in (tmp_path / "bridge.log").read_text(), "the bridge's notice")
    commit(next(it for it in cluster if it is not dead), topic, topic, 7)
    wait_until(lambda: committed(server, topic, topic) == 7, "the second offset")


@pytest.mark.parametrize("way", ["mirror", "append", "into-kafka"])
def test_a_moved_topic_keeps_its_times_and_treats_new_ones_as_before(kafka, server, bridge, topic, way):
    source, target = (server, kafka) if way == "into-kafka" else (kafka, server)
    limits = {"message.timestamp.before.max.ms": "1", "message.timestamp.after.max.ms": str(2**63 - 1)}
    configs = limits | {"message.timestamp.type": "LogAppendTime"}
    Admin(source).create(topic, configs=configs)
    produce(source, topic, [{"value": "v", "timestamp": int(time.time() + 7200) * 1000}])
    output = succeed(bridge(source, target, "--finish", *(["--append"] if way == "append" else [])))
    assert read(target, topic)[0].timestamp()[1] == read(source, topic)[0].timestamp()[1]
    if way == "append":
        assert "`message.timestamp.type=LogAppendTime`, which --append does not copy" in output
    else:
        wait_until(lambda: configs.items() <= Admin(target).configs(topic).items(), "the configs")


def test_a_topic_without_a_cleanup_policy_is_mirrored(kafka, server, bridge, topic):
    Admin(kafka).create(topic, configs={"cleanup.policy": ""})
    produce(kafka, topic, ["kept"])
    succeed(bridge(kafka, server, "--once"))
    assert (values(server, topic), Admin(server).configs(topic)["cleanup.policy"]) == ([b"kept"], "")


def test_the_remedy_for_a_record_without_a_key_is_named(kafka, server, bridge, topic):
    server.admin("streams", "create", topic, "--compact-enabled", "true")
    server.admin("publish", topic, "no key")
    assert "`cleanup.policy=delete`" in fail(bridge(server, kafka, "--once"))


def test_the_gaps_of_a_compacted_topic_stay(kafka, server, bridge, topic):
    quick = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
    Admin(kafka).create(topic, configs=quick)
    produce(kafka, topic, [{"key": str(number % 7), "value": str(number)} for number in range(100)])

    def is_compacted():
        produce(kafka, topic, [{"key": "roll", "value": "v"}])
        return read(kafka, topic)[0].offset() == 93

    wait_until(is_compacted, "Kafka's cleaner")
    succeed(bridge(kafka, server, "--once"))
    assert contents(server, topic)[:7] == contents(kafka, topic)[:7]


@pytest.mark.parametrize("way", ["mirror", "append", "into-kafka"])
def test_kills_of_bridge_and_server_lose_and_repeat_nothing(kafka, server, bridge, topic, cleanup, tmp_path, way):
    source, target = (server, kafka) if way == "into-kafka" else (kafka, server)
    Admin(source).create(topic, 2)
    producer = SteadyProducer(cleanup, source, topic, 2)
    command = bridge(source, target, *(["--append"] if way == "append" else []))
    for round in range(4):
        process = background(cleanup, command, tmp_path / "bridge.log", "copying")
        producer.wait_for_progress()
        if round % 2:
            server.kill()
            server.start()
            producer.wait_for_progress()
        assert process.poll() is None, (tmp_path / "bridge.log").read_text()
        process.kill()
    expected = producer.finish()
    succeed([*command, "--once"])
    assert [values(target, topic, partition) for partition in range(2)] == expected


def test_native_messages_and_a_group_move_to_kafka(kafka, server, bridge, topic):
    server.create(topic)
    for value in numbered(range(6)):
        server.admin("publish", topic, value)
    admin = Admin(server)
    result(admin.delete_records([TopicPartition(topic, 0, 2)]))
    commit(server, topic, topic, 5)
    succeed(bridge(server, kafka, "--once"))
    assert (values(kafka, topic), committed(kafka, topic, topic)) == (numbered(range(2, 6)), 3)
    assert "copies the target back" in fail(bridge(kafka, server, "--once", "--append"))


def test_a_group_behind_the_known_offsets_skips_nothing(kafka, server, bridge, topic):
    Admin(kafka).create(topic)
    for _ in range(2):
        produce(kafka, topic, numbered(range(4)))
        succeed(bridge(kafka, server, "--append", "--once"))
        produce(server, topic, ["of another writer"])
    commit(kafka, topic, topic, 2)
    for _ in range(2):
        succeed(bridge(kafka, server, "--append", "--finish"))
    assert (committed(server, topic, topic), len(values(server, topic))) == (0, 10)


def test_the_bridge_stops_at_lost_records_and_at_another_topic_of_the_same_name(kafka, server, bridge, topic):
    admin, once = Admin(kafka), bridge(kafka, server, "--once")
    assert "has no topic" in fail(once)
    admin.create(topic)
    produce(kafka, topic, ["0"])
    succeed(once)
    produce(kafka, topic, ["1", "2"])
    result(admin.delete_records([TopicPartition(topic, 0, 2)]))
    assert "removed the offsets 1 to 1" in fail(once)
    succeed([*once, "--skip-lost"])
    result(admin.delete_topics([topic]))
    wait_until(lambda: not admin.partitions(topic), "the deletion")
    admin.create(topic)
    produce(kafka, topic, numbered(range(5)))
    assert "deleted and created again" in fail(once)
    assert values(server, topic) == [b"0", b"2"]
