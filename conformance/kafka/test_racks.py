"""Consumers that read from a follower in their own rack."""

from contextlib import closing
from types import SimpleNamespace

import pytest
from brokers import Brokers, background, tool_command
from clients import Admin, consumer, numbered, produce
from confluent_kafka import TopicPartition
from raw_requests import Connection
from server import wait_until

NOT_LEADER, OUT_OF_RANGE = 6, 1


@pytest.fixture
def racks(new_server):
    """Each server has a rack of its own name. Two of them have the 100 messages of `exchange`."""
    cluster = Brokers([new_server({"clustering.rack": rack}) for rack in "abc"])
    admin = Admin(cluster)
    admin.create("exchange", configs={"min.insync.replicas": "1"}, replication_factor=2)
    produce(cluster, "exchange", numbered(range(100)))
    partition, names = admin.partitions("exchange")[0], {it.address: name for name, it in cluster.servers.items()}
    names = {it.id: names[f"{it.host}:{it.port}"] for it in admin.list_topics().brokers.values()}
    numbers = sorted(names, key=lambda it: (it != partition.leader, it not in partition.replicas))
    first, rack, third = (names[it] for it in numbers)
    leader, follower = cluster.servers[first], cluster.servers[rack]
    return SimpleNamespace(
        cluster=cluster, leader=leader, follower=follower, rack=rack, others=[first, third], numbers=numbers
    )


def delivered(server):
    lines = [it for it in server.metrics().splitlines() if it.startswith("liftbridge_messages_out_total")]
    return sum(float(it.split()[-1]) for it in lines if "exchange" in it)


@pytest.mark.parametrize("event", ["stops", "loses its replica"])
def test_consumers_read_in_their_rack_until_the_follower(racks, event, go_program, cleanup, tmp_path, monkeypatch):
    logs = [tmp_path / "java.log", tmp_path / "franz.log"]
    arguments = ["--topic", "exchange", "--from-beginning", "--command-property", f"client.rack={racks.rack}"]
    background(cleanup, tool_command("consumer.ConsoleConsumer", racks.cluster, *arguments), logs[0])
    monkeypatch.setenv("RACK", racks.rack)
    background(cleanup, [go_program, "franz-go", racks.leader.address, "read", "1000"], logs[1])
    reader, got = cleanup.enter_context(closing(consumer(racks.cluster, client_rack=racks.rack))), []
    reader.assign([TopicPartition("exchange", 0, 0)])

    def have(count):
        got.extend(it.value() for it in reader.consume(100, 0.05) if not it.error())
        by_java, by_franz = (it.read_bytes() for it in logs)
        found = [set(got), set(by_java.splitlines()), set(by_franz.split(b'"'))]
        return all(it.issuperset(numbered(range(count))) for it in found)

    wait_until(lambda: have(100), "the first messages")
    assert (delivered(racks.leader), delivered(racks.follower)) == (0, 300)
    if event == "stops":
        racks.follower.stop()
    else:
        admin = Admin(racks.leader)
        racks.leader.admin("partitions", "assign", "exchange", "0", *racks.others)
        wait_until(lambda: racks.numbers[1] not in admin.partitions("exchange")[0].replicas, "the move")
    produce(racks.cluster, "exchange", numbered(range(100, 200)))
    wait_until(lambda: have(200), "the messages from the leader")
    assert got == numbered(range(200))


def test_only_the_leader_calls_an_offset_wrong_and_it_serves_a_consumer_that_comes_back(racks, cleanup):
    leader, follower = (cleanup.enter_context(closing(Connection(it.address))) for it in (racks.leader, racks.follower))

    def fetch(connection, offset, rack=racks.rack):
        topics = [
            {"topic": "exchange", "partitions": [{"partition": 0, "fetch_offset": offset, "partition_max_bytes": 9}]}
        ]
        terms = {"replica_id": -1, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 100_000, "session_epoch": -1}
        [it] = connection.call("Fetch", 11, topics=topics, rack_id=rack, **terms).responses[0].partitions
        return it.error_code, it.preferred_read_replica, bool(it.records)

    assert fetch(leader, 0, "no such rack") == fetch(leader, 0, "") == (0, -1, True)
    assert fetch(leader, 1000) == (OUT_OF_RANGE, -1, False)
    assert fetch(leader, 0) == (0, racks.numbers[1], False)
    assert fetch(leader, 0) == (0, -1, True)
    wait_until(lambda: fetch(follower, 0) == (0, -1, True), "the follower to know the commit")
    assert fetch(follower, 1000) == (NOT_LEADER, racks.numbers[0], False)
    assert fetch(follower, 0, "") == (NOT_LEADER, -1, False)
