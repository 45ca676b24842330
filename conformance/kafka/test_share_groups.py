"""Kafka's clients and tools in share groups (KIP-932). Apache Kafka must pass each test with `broker`, too."""

import json
import re
from pathlib import Path

import httpx
import pytest
from brokers import Brokers, background, java, tool, tool_command
from clients import SteadyProducer, config, numbered, produce
from confluent_kafka import AcknowledgeType, ShareConsumer
from server import DEADLINE, run, wait_until
from share_requests import ACCEPT, EARLIEST, Member, ShareGroup

# Kafka assigns partitions in the second heartbeat at the earliest.
QUICK = EARLIEST | {"share.heartbeat.interval.ms": "500"}


@pytest.fixture
def group(cleanup, broker):
    group = ShareGroup(cleanup, broker.a if isinstance(broker, Brokers) else broker)
    group.configure(QUICK)
    return group


def subscribed(group, **more):
    member = ShareConsumer(config(group.broker, group_id=group.name, **more))
    member.subscribe([group.name])
    return member


def polled(member):
    messages = list(member.poll(0.1))
    assert not any(it.error() for it in messages)
    return messages


def wait_until_done(group, partition=0):
    wait_until(lambda: group.offsets(partition)[partition][1] == 0, "a lag of 0")


def test_two_members_of_librdkafka_get_each_record_once(broker, group):
    seen = []
    with subscribed(group) as first, subscribed(group) as second:
        wait_until(lambda: not polled(first) + polled(second) and len(group.described().members) == 2, "two members")
        produce(broker, group.name, [{"value": b"%d" % it, "partition": it % 2} for it in range(1000)])

        def has_all():
            for member in [first, second]:
                seen.extend((it.value(), it.delivery_count()) for it in polled(member))
                assert not any(member.commit_sync(DEADLINE).values())
            return len(seen) >= 1000

        wait_until(has_all, "all records")
    assert sorted(seen) == sorted((value, 1) for value in numbered(range(1000)))
    for partition in [0, 1]:
        wait_until_done(group, partition)
    wait_until(lambda: group.described().group_state == "Empty", "an empty group")


def test_a_large_batch_does_not_join_a_response_beyond_its_limit(broker, group):
    for size in [1000, 200_000]:
        produce(broker, group.name, [{"value": b"x" * size, "partition": 0}])
    with subscribed(group, fetch_max_bytes=50_000) as member:
        for size in [1000, 200_000]:
            assert [len(it.value()) for it in wait_until(lambda: polled(member), "a record")] == [size]


def test_members_of_three_listeners_share_one_queue(server, cleanup):
    group = ShareGroup(cleanup, server)
    group.configure(QUICK)
    url, seen = f"{server.url}/v1/queues/{group.name}", {"kafka": [], "http": [], "rust": []}
    with subscribed(group, max_poll_records=5) as member:
        wait_until(lambda: not polled(member) and group.described().members, "a member")
        count = 0
        while not all(seen.values()) or count > sum(map(len, seen.values())):
            if not all(seen.values()):
                produce(server, group.name, [{"value": b"%d" % (count + it), "partition": it % 2} for it in range(4)])
                count += 4
            taken = httpx.post(f"{url}/take", timeout=DEADLINE).raise_for_status().json()["messages"]
            acks = [{"ticket": it["ticket"], "outcome": "ack"} for it in taken]
            assert httpx.post(f"{url}/settle", json=acks, timeout=DEADLINE).json()["results"] == ["ok"] * len(acks)
            seen["http"] += [it["value"].encode() for it in taken]
            work = ["queues", "work", group.name, "--count", "1", "--idle", "100ms", "--exec", "cat"]
            seen["rust"] += server.admin(*work).split()
            seen["kafka"] += [it.value() for it in polled(member)]
            assert not any(member.commit_sync(DEADLINE).values())
    assert sorted(it for values in seen.values() for it in values) == sorted(numbered(range(count)))
    for partition in [0, 1]:
        wait_until_done(group, partition)


def test_librdkafka_accepts_releases_and_rejects(broker, group):
    group.configure({"share.delivery.count.limit": "3"})
    produce(broker, group.name, [b"ACCEPT", b"RELEASE", b"REJECT"])
    seen = []
    with subscribed(group, share_acknowledgement_mode="explicit") as member:

        def has_all():
            for message in polled(member):
                seen.append((message.value().decode(), message.delivery_count()))
                member.acknowledge(message, AcknowledgeType[message.value().decode()])
            assert not any(member.commit_sync(DEADLINE).values())
            return len(seen) >= 5

        wait_until(has_all, "five deliveries")
    assert sorted(seen) == [("ACCEPT", 1), ("REJECT", 1), ("RELEASE", 1), ("RELEASE", 2), ("RELEASE", 3)]
    wait_until_done(group)


@pytest.mark.full
def test_the_java_client_renews_releases_and_rejects(broker, group):
    def work(*values):
        produce(broker, group.name, values)
        worker = java(Path(__file__).parent / "java/ShareWorker.java", broker.address, *[group.name] * 2, len(values))
        return sorted(run(*worker).decode().splitlines())

    assert work(b"accept", b"release", b"reject") == ["accept 1", "reject 1", "release 1", "release 2"]
    # While the client renews, it holds back other records that it has fetched, and their locks end.
    group.configure({"share.record.lock.duration.ms": "3000"})
    assert work(b"renew") == ["renew 1"]
    wait_until_done(group)


@pytest.mark.full
def test_the_console_share_consumer(broker, group):
    produce(broker, group.name, numbered(range(3)))
    options = ["--topic", group.name, "--group", group.name, "--max-messages", 3]
    output = tool("consumer.ConsoleShareConsumer", broker, *options, "--formatter-property", "print.delivery=true")
    assert output.splitlines() == [f"Delivery:1\t{number}" for number in range(3)]
    wait_until_done(group)


@pytest.mark.full
@pytest.mark.parametrize("broker", ["server", "cluster", "kafka"], indirect=True)
def test_the_verifiable_share_consumer_gets_each_record_although_servers_are_killed(broker, group, cleanup, tmp_path):
    producer, log = SteadyProducer(cleanup, broker, group.name, 2), tmp_path / "log"

    def read():
        lines = log.read_bytes().split(b"\n")[:-1]
        return [json.loads(line)["value"].encode() for line in lines if b'"name":"record_data"' in line]

    def wait_for_progress():
        goal = len(read()) + 100
        wait_until(lambda: len(read()) > goal, "more records")

    options = ["--topic", group.name, "--group-id", group.name, "--acknowledgement-mode", "sync", "--verbose"]
    background(cleanup, tool_command("VerifiableShareConsumer", broker, *options), log)
    wait_for_progress()
    if isinstance(broker, Brokers):
        broker.kill_each(wait_for_progress)
    sent = {value for values in producer.finish() for value in values}
    wait_until(lambda: set(read()) == sent, "every record")
    assert isinstance(broker, Brokers) or len(read()) == len(sent)


@pytest.mark.full
def test_the_tool_for_share_groups(broker, group):
    def printed(*arguments):
        """Without names, ids, addresses and the widths of columns."""
        output = tool("consumer.group.ShareGroupCommand", broker, "--timeout", DEADLINE * 1000, *arguments)
        output = output.replace(group.name, "jobs").replace(member.id, "member")
        lines = re.sub(r"127\.0\.0\.1:\d+ *\(\d+\)", "coordinator", output).splitlines()
        return [" ".join(line.split()) for line in lines if line.strip()]

    assert group.alter_offsets({0: 0, 1: 0}).error_code == 0
    group.produce(6)
    member, named = Member(group).join(), ["--group", group.name]
    # Kafka stores a new start offset only with the next ack.
    assert (member.take(), member.ack((0, 1, ACCEPT)), member.ack((4, 4, ACCEPT))) == ([(0, 5, 1)], 0, 0)
    assert "jobs Stable" in printed("--list", "--state")
    assert member.heartbeat().error_code == 0
    assert printed("--describe", *named) == [
        "GROUP TOPIC PARTITION START-OFFSET LAG",
        "jobs jobs 0 2 3",
        "jobs jobs 1 0 0",
    ]
    assert member.heartbeat().error_code == 0
    assert printed("--describe", *named, "--members") == [
        "GROUP CONSUMER-ID HOST CLIENT-ID #PARTITIONS ASSIGNMENT",
        "jobs member /127.0.0.1 kafka-python 2 jobs:0,1",
    ]
    assert member.heartbeat().error_code == 0
    assert printed("--describe", *named, "--state") == [
        "GROUP COORDINATOR (ID) STATE #MEMBERS",
        "jobs coordinator Stable 1",
    ]
    assert member.acknowledge({}, -1).error_code == member.heartbeat(-1).error_code == 0
    reset = printed("--reset-offsets", *named, "--topic", group.name, "--to-latest", "--execute")
    assert sorted(reset) == ["GROUP TOPIC PARTITION NEW-OFFSET", "jobs jobs 0 6", "jobs jobs 1 0"]
    assert group.offsets() == {0: (6, 0), 1: (0, 0)}
    assert printed("--delete-offsets", *named, "--topic", group.name) == ["TOPIC STATUS", "jobs Successful"]
    assert group.offsets() == {}
    assert printed("--delete", *named) == ["Deletion of requested share groups ('jobs') was successful."]
    assert group.listed() == []
