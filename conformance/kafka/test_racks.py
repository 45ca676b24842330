"""Consumers that read from a follower in their own rack."""

from contextlib import closing
from types import SimpleNamespace

import pytest
from confluent_kafka import TopicPartition

from brokers import Brokers, tool
from clients import Admin, consumer, numbered, produce
from raw_requests import Connection
from server import wait_until

NOT_LEADER, OUT_OF_RANGE = 6, 1


@pytest.fixture
def racks(new_server):
    """`orders` has 100 messages on three servers in three racks. `rack` is that of the follower."""
    servers = {rack: new_server({"clustering.rack": rack}) for rack in "abc"}
    cluster = Brokers(servers.values())
    admin = Admin(cluster)
    admin.create("orders", replication_factor=3)
    produce(cluster, "orders", numbered(range(100)))
    numbers = {f"{it.host}:{it.port}": it.id for it in admin.list_topics().brokers.values()}
    leads = lambda server: numbers[server.address] == admin.partitions("orders")[0].leader  # noqa: E731
    [leader] = filter(leads, servers.values())
    rack, follower = next(it for it in servers.items() if it[1] is not leader)
    number = numbers[follower.address]
    return SimpleNamespace(cluster=cluster, leader=leader, follower=follower, rack=rack, number=number)


def delivered(server):
    lines = [it for it in server.metrics().splitlines() if it.startswith("liftbridge_messages_out_total")]
    return sum(float(it.split()[-1]) for it in lines if "orders" in it)


def test_consumers_read_in_their_rack_and_go_back_to_the_leader_without_a_loss(racks, cleanup):
    arguments = ["--topic", "orders", "--partition", 0, "--offset", "earliest", "--max-messages", 100]
    by_java = tool(
        "consumer.ConsoleConsumer", racks.cluster, *arguments, "--command-property", f"client.rack={racks.rack}"
    )
    assert [it.encode() for it in by_java.split() if it.isdigit()][:100] == numbered(range(100))
    reader, got = cleanup.enter_context(closing(consumer(racks.cluster, client_rack=racks.rack))), []
    reader.assign([TopicPartition("orders", 0, 0)])

    def has(count):
        got.extend(it.value() for it in reader.consume(100, 0.05) if not it.error())
        return len(got) >= count

    wait_until(lambda: has(100), "the first messages")
    assert (delivered(racks.leader), delivered(racks.follower)) == (0, 200)
    racks.follower.stop()
    produce(racks.cluster, "orders", numbered(range(100, 200)))
    wait_until(lambda: has(200), "the messages after the follower has stopped")
    assert got == numbered(range(200))


def test_only_the_leader_calls_an_offset_wrong_and_it_serves_a_consumer_that_comes_back(racks, cleanup):
    leader, follower = (cleanup.enter_context(closing(Connection(it.address))) for it in (racks.leader, racks.follower))

    def fetch(connection, offset, rack=racks.rack):
        topics = [
            {"topic": "orders", "partitions": [{"partition": 0, "fetch_offset": offset, "partition_max_bytes": 9}]}
        ]
        terms = {"replica_id": -1, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 100_000, "session_epoch": -1}
        [it] = connection.call("Fetch", 11, topics=topics, rack_id=rack, **terms).responses[0].partitions
        return it.error_code, it.preferred_read_replica, bool(it.records)

    assert fetch(leader, 0, "no such rack") == fetch(leader, 0, "") == (0, -1, True)
    assert fetch(leader, 1000) == (OUT_OF_RANGE, -1, False)
    assert fetch(leader, 0) == (0, racks.number, False)
    assert fetch(leader, 0) == (0, -1, True)
    wait_until(lambda: fetch(follower, 0) == (0, -1, True), "the follower to know the commit")
    assert fetch(follower, 1000) == fetch(follower, 0, "") == (NOT_LEADER, -1, False)
