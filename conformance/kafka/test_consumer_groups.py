"""Groups of the type `consumer` (KIP-848), and rolling changes between the two protocols."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from brokers import background, tool, tool_command
from clients import Admin, SteadyProducer, code_of, committed, config, consumer, numbered, produce, result
from confluent_kafka import Producer, TopicPartition
from server import DEADLINE, wait_until


@pytest.fixture
def server(start_server):
    started = start_server({"kafka.groups.consumer.heartbeat.interval": "100ms"})
    Admin(started).create("orders", 4)
    return started


class Group:
    """Members of the group `billing`. None may lose a partition, or get one that another member has."""

    def __init__(self, cleanup, server):
        self.cleanup, self.server, self.admin, self.members, self.lost = cleanup, server, Admin(server), [], []

    def join(self, topic="orders", protocol="consumer", **more):
        member = consumer(self.server, "billing", group_protocol=protocol, **more)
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
def group(cleanup, server):
    return Group(cleanup, server)


def test_members_share_added_partitions_and_follow_a_pattern(server, group):
    group.join("^orders?")
    group.wait_for([4])
    group.join()
    group.wait_for([2, 2])
    server.admin("streams", "alter", "orders", "--partitions", "6")
    group.wait_for([3, 3])
    group.admin.create("orders-old", 1)
    group.admin.create("order", 2)
    group.wait_for([4, 4])
    server.admin("streams", "delete", "orders", "--yes")
    group.wait_for([0, 2])


def test_a_static_member_and_the_server_come_back_without_a_rebalance(server, group):
    produce(server, "orders", numbered(range(10)))
    for name in "ab":
        group.join(group_instance_id=name, group_remote_assignor="range")
    group.wait_for([2, 2])
    epoch = server.shown("groups", "describe", "billing")["epoch"]
    group.members.pop().close()
    server.kill()
    server.start()
    member = group.join(group_instance_id="b", group_remote_assignor="range")
    group.wait_for([2, 2])
    member.commit(offsets=[TopicPartition("orders", 0, 4)], asynchronous=False)
    shown = server.shown("groups", "describe", "billing")
    assert (shown["epoch"], [len(it["partitions"]) for it in shown["consumers"]]) == (epoch, [2, 2])
    assert server.shown("groups", "lag", "billing")[0]["lag"] == 6
    assert group.described().partition_assignor == "range"
    assert [it.type.name for it in group.admin.list_consumer_groups().result(DEADLINE).valid] == ["CONSUMER"]
    assert code_of(lambda: result(group.admin.delete_consumer_groups(["billing"]))) == "NON_EMPTY_GROUP"


def test_an_offset_in_a_transaction_is_unstable_until_the_commit_also_after_a_kill(server, group):
    member, producer = group.join(), Producer(config(server, transactional_id="job"))
    group.wait_for([4])
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    producer.send_offsets_to_transaction([TopicPartition("orders", 0, 7)], member.consumer_group_metadata(), DEADLINE)
    server.kill()
    server.start()
    assert member.committed([TopicPartition("orders", 1)], DEADLINE)[0].offset < 0
    assert code_of(lambda: member.committed([TopicPartition("orders", 0)], 0.3)) == "_TIMED_OUT"
    producer.commit_transaction(DEADLINE)
    assert committed(server, "billing", "orders") == 7


@pytest.mark.parametrize("strategy", ["range", pytest.param("cooperative-sticky", marks=pytest.mark.full)])
def test_members_change_their_protocol_one_by_one_and_back(server, group, strategy):
    classic = {"protocol": "classic", "partition_assignment_strategy": strategy, "heartbeat_interval_ms": 100}
    first = group.join(**classic)
    group.wait_for([4], "CLASSIC")
    first.commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    for options, kind in [({}, "CONSUMER"), (classic, "CLASSIC")]:
        group.join(**options)
        group.wait_for([2, 2])
        group.members.pop(0).close()
        group.wait_for([4], kind)
    assert committed(server, "billing", "orders") == 0


@pytest.mark.full
def test_verifiable_consumers_read_each_record_once_while_they_change_their_protocol(server, group, cleanup, tmp_path):
    producer, logs, running = SteadyProducer(cleanup, server, "orders", 4), [], []

    def read(log):
        lines = log.read_bytes().split(b"\n")[:-1]
        return [json.loads(line)["value"].encode() for line in lines if b'"name":"record_data"' in line]

    def groups_tool(*arguments):
        return tool("consumer.group.ConsumerGroupCommand", server, *arguments).splitlines()[-1].split()

    for protocol in ["classic", "consumer", "consumer", "classic"]:
        logs.append(tmp_path / str(len(logs)))
        arguments = ["--topic", "orders", "--group-id", "billing", "--group-protocol", protocol, "--verbose"]
        running.append(background(cleanup, tool_command("VerifiableConsumer", server, *arguments), logs[-1]))
        wait_until(lambda: read(logs[-1]), "records at the new member")
        if len(logs) == 2:
            assert groups_tool("--describe", "--group", "billing", "--state")[-3:] == ["uniform", "Stable", "2"]
            assert groups_tool("--list", "--type") == ["billing", "Consumer"]
        if len(running) == 2:
            running[0].terminate()
            running.pop(0).wait(DEADLINE)
    wait_until(lambda: group.described().type.name == "CLASSIC", "a classic group")
    sent = sorted(value for values in producer.finish() for value in values)
    wait_until(lambda: len({value for log in logs for value in read(log)}) == len(sent), "every record")
    assert sorted(value for log in logs for value in read(log)) == sent


@pytest.mark.full
def test_the_chain_of_groups_of_franz_go(server):
    own = {"KGO_SEEDS": server.address, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "10000"}
    command = ["go", "test", "github.com/twmb/franz-go/pkg/kgo", "-count=1", "-vet=off", "-v", "-timeout=5m"]
    command += ["-run", "^TestGroupETL$/^(range|sticky)$/848"]
    folder = Path(__file__).parent / "go"
    done = subprocess.run(command, cwd=folder, env=os.environ | own, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "--- SKIP" not in done.stdout, done.stdout[-4000:] + done.stderr
    assert "--- PASS: TestGroupETL/sticky/848/static" in done.stdout and "skipping validation" not in done.stdout
