"""Groups of the type `consumer` (KIP-848), and rolling changes between the two protocols."""

import json
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from brokers import ApacheKafka, Brokers, background, tool, tool_command
from clients import Admin, SteadyProducer, code_of, committed, config, consumer, numbered, produce, result
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import NewPartitions
from server import DEADLINE, wait_until

QUICK = {"kafka.groups.consumer.heartbeat.interval": "100ms"}
OWN = ["server", pytest.param("cluster", marks=pytest.mark.full)]


@pytest.fixture
def server(start_server):
    return start_server(QUICK)


@pytest.fixture
def cluster(new_server):
    return Brokers([new_server(QUICK) for _ in range(3)])


@pytest.fixture(scope="module")
def quick_kafka(tmp_path_factory):
    intervals = {"heartbeat": 100, "min.heartbeat": 100, "regex.refresh": 10_000}
    properties = {f"group.consumer.{name}.interval.ms": value for name, value in intervals.items()}
    with ExitStack() as stack:
        yield ApacheKafka(stack, tmp_path_factory.mktemp("kafka"), properties)


@pytest.fixture
def kafka(quick_kafka):
    """Without the topics and the group of the test before."""
    admin = Admin(quick_kafka)
    for listed in admin.list_consumer_groups().result(DEADLINE).valid:
        result(admin.delete_consumer_groups([listed.group_id]))
    for topic in admin.list_topics(timeout=DEADLINE).topics:
        if topic.startswith("order"):
            result(admin.delete_topics([topic]))
    return quick_kafka


@pytest.fixture(params=[*OWN, pytest.param("kafka", marks=pytest.mark.full)])
def broker(request):
    return request.getfixturevalue(request.param)


def replace_coordinators(broker):
    """Kills and starts each server of Liftbridge."""
    if isinstance(broker, Brokers):
        broker.kill_each(lambda: None)
    elif not isinstance(broker, ApacheKafka):
        broker.kill()
        broker.start()


def groups_tool(broker, *arguments):
    """The words of each line that `kafka-consumer-groups` prints."""
    output = tool("consumer.group.ConsumerGroupCommand", broker, "--timeout", DEADLINE * 1000, *arguments)
    return [line.split() for line in output.splitlines() if line]


class Group:
    """Members of the group `billing`. None may lose a partition, or get one that another member has."""

    def __init__(self, cleanup, broker):
        self.cleanup, self.broker, self.admin, self.members, self.lost = cleanup, broker, Admin(broker), [], []
        self.admin.create("orders", 4)

    def join(self, topic="orders", protocol="consumer", **more):
        member = consumer(self.broker, "billing", group_protocol=protocol, **more)
        self.cleanup.callback(member.close)
        member.subscribe([topic], on_lost=lambda _, partitions: self.lost.extend(partitions))
        self.members.append(member)
        return member

    def described(self):
        return result(self.admin.describe_consumer_groups(["billing"]))

    def wait_for(self, shares, kind="CONSUMER"):
        def has_shares():
            for member in self.members:
                member.poll(0)
            held = [(it.topic, it.partition) for member in self.members for it in member.assignment()]
            assert len(held) == len(set(held)) and not self.lost
            if sorted(len(member.assignment()) for member in self.members) != shares:
                return False
            described = self.described()
            return (described.state.name, described.type.name) == ("STABLE", kind)

        wait_until(has_shares, f"the shares {shares}")


@pytest.fixture
def group(cleanup, broker):
    return Group(cleanup, broker)


def test_members_share_added_partitions_and_follow_a_pattern(broker, group):
    group.join("^orders?")
    group.wait_for([4])
    group.join()
    group.wait_for([2, 2])
    result(group.admin.create_partitions([NewPartitions("orders", 6)]))
    group.wait_for([3, 3])
    group.admin.create("orders-old", 1)
    group.admin.create("order", 2)
    group.wait_for([4, 4])
    result(group.admin.delete_topics(["orders"]))
    group.wait_for([0, 2])


@pytest.mark.parametrize("broker", OWN, indirect=True)
def test_a_static_member_and_the_server_come_back_without_a_rebalance(broker, group):
    server = broker.a if isinstance(broker, Brokers) else broker
    produce(server, "orders", numbered(range(10)))
    for name in "ab":
        group.join(group_instance_id=name, group_remote_assignor="range")
    group.wait_for([2, 2])
    epoch = server.shown("groups", "describe", "billing")["epoch"]
    group.members.pop().close()
    replace_coordinators(broker)
    # librdkafka's admin client can queue a request for a connection that it has given up, and then never sends it.
    group.admin = Admin(broker)
    member = group.join(group_instance_id="b", group_remote_assignor="range")
    group.wait_for([2, 2])
    member.commit(offsets=[TopicPartition("orders", 0, 4)], asynchronous=False)
    shown = server.shown("groups", "describe", "billing")
    assert (shown["epoch"], [len(it["partitions"]) for it in shown["consumers"]]) == (epoch, [2, 2])
    assert server.shown("groups", "lag", "billing")[0]["lag"] == 6
    assert group.described().partition_assignor == "range"
    assert [it.type.name for it in group.admin.list_consumer_groups().result(DEADLINE).valid] == ["CONSUMER"]
    assert code_of(lambda: result(group.admin.delete_consumer_groups(["billing"]))) == "NON_EMPTY_GROUP"


def test_an_offset_in_a_transaction_is_unstable_until_the_commit_also_after_a_kill(broker, group):
    member, producer = group.join(), Producer(config(broker, transactional_id="job"))
    group.wait_for([4])
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition("orders", 0, 7)], member.consumer_group_metadata(), DEADLINE)
    replace_coordinators(broker)
    assert member.committed([TopicPartition("orders", 1)], DEADLINE)[0].offset < 0
    assert code_of(lambda: member.committed([TopicPartition("orders", 0)], 0.3)) == "_TIMED_OUT"
    producer.commit_transaction(DEADLINE)
    assert committed(broker, "billing", "orders") == 7


@pytest.mark.parametrize("strategy", ["range", pytest.param("cooperative-sticky", marks=pytest.mark.full)])
def test_members_change_their_protocol_one_by_one_and_back(broker, group, strategy):
    classic = {"protocol": "classic", "partition_assignment_strategy": strategy, "heartbeat_interval_ms": 100}
    first = group.join(**classic)
    group.wait_for([4], "CLASSIC")
    first.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    for options, kind in [({}, "CONSUMER"), (classic, "CLASSIC")]:
        group.join(**options)
        group.wait_for([2, 2])
        group.members.pop(0).close()
        group.wait_for([4], kind)
    assert committed(broker, "billing", "orders") == 0


@pytest.mark.full
def test_verifiable_consumers_read_each_record_once_while_they_change_their_protocol(broker, group, cleanup, tmp_path):
    producer, logs, running = SteadyProducer(cleanup, broker, "orders", 4), [], []

    def read(log):
        lines = log.read_bytes().split(b"\n")[:-1]
        return [json.loads(line)["value"].encode() for line in lines if b'"name":"record_data"' in line]

    for protocol in ["classic", "consumer", "consumer", "classic"]:
        logs.append(tmp_path / str(len(logs)))
        arguments = ["--topic", "orders", "--group-id", "billing", "--group-protocol", protocol, "--verbose"]
        running.append(background(cleanup, tool_command("VerifiableConsumer", broker, *arguments), logs[-1]))
        wait_until(lambda: read(logs[-1]), "records at the new member")
        if len(logs) == 2:
            state = groups_tool(broker, "--describe", "--group", "billing", "--state")[-1]
            assert state[-3:] == ["uniform", "Stable", "2"]
            assert groups_tool(broker, "--list", "--type")[-1] == ["billing", "Consumer"]
        if len(running) == 2:
            running[0].terminate()
            running.pop(0).wait(DEADLINE)
    wait_until(lambda: group.described().type.name == "CLASSIC", "a classic group")
    sent = sorted(value for values in producer.finish() for value in values)
    wait_until(lambda: len({value for log in logs for value in read(log)}) == len(sent), "every record")
    assert sorted(value for log in logs for value in read(log)) == sent
    running[0].terminate()
    running[0].wait(DEADLINE)


@pytest.mark.full
def test_the_tool_for_groups_prints_what_it_prints_for_kafka(server, kafka, cleanup):
    def printed(broker):
        group = Group(cleanup, broker)
        produce(broker, "orders", numbered(range(10)))
        member = group.join()
        group.wait_for([4])
        member.commit(offsets=[TopicPartition("orders", 0, 4)], asynchronous=False)
        lines = groups_tool(broker, "--list", "--type", "--state")
        for view in ["--offsets", "--members", "--state"]:
            lines += sorted(groups_tool(broker, "--describe", "--group", "billing", view, "--verbose"))
        varying = {member.memberid(), broker.address, f"({group.described().coordinator.id})"}
        return [word for line in lines for word in line if word not in varying]

    # Four columns have an epoch, and Kafka's first one is 2.
    pairs = zip(printed(server), printed(kafka), strict=True)
    assert [(own, other) for own, other in pairs if own != other] == [("1", "2")] * 4


@pytest.mark.full
def test_the_chain_of_groups_of_franz_go(server):
    own = {"KGO_SEEDS": server.address, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "10000"}
    command = ["go", "test", "github.com/twmb/franz-go/pkg/kgo", "-count=1", "-vet=off", "-v", "-timeout=5m"]
    command += ["-run", "^TestGroupETL$/^(range|sticky)$/848"]
    folder = Path(__file__).parent / "go"
    done = subprocess.run(command, cwd=folder, env=os.environ | own, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "--- SKIP" not in done.stdout, done.stdout[-4000:] + done.stderr
    assert "--- PASS: TestGroupETL/sticky/848/static" in done.stdout and "skipping validation" not in done.stdout
