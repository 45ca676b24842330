"""Three servers, each of which is killed while clients work."""

import json
import time
from contextlib import closing

import pytest

from brokers import background, tool_command
from clients import Admin, SteadyProducer, values
from raw_requests import Connection, batch
from server import DEADLINE, wait_until

PARTITIONS = 3
NOT_LEADER, NOT_ENOUGH_REPLICAS, OUT_OF_ORDER = 6, 19, 45


def test_an_idempotent_producer_loses_and_repeats_nothing(cluster, cleanup):
    admin = Admin(cluster)
    admin.create("orders", PARTITIONS)
    assert {len(it.isrs) for it in admin.partitions("orders").values()} == {3}
    producer = SteadyProducer(cleanup, cluster, "orders", PARTITIONS)
    cluster.kill_each(producer.wait_for_progress)
    assert producer.finish() == [values(cluster, "orders", partition) for partition in range(PARTITIONS)]


def test_the_gap_behind_a_batch_that_a_future_leader_has_refused_is_retriable(cluster, cleanup):
    def produce(connection, **stamp):
        records = batch([(int(time.time() * 1000), None, b"x")], **stamp)
        topics = [{"name": "orders", "partition_data": [{"index": 0, "records": records}]}]
        answer = connection.call("Produce", 9, transactional_id=None, acks=-1, timeout_ms=10_000, topic_data=topics)
        return answer.responses[0].partition_responses[0].error_code

    def send(connection, sequence):
        return produce(connection, producer_id=7, epoch=0, sequence=sequence)

    def lead(server):
        prefer = ["partitions", "prefer", "orders", "0", server.settings["LIFTBRIDGE_CLUSTERING_SERVER_ID"]]
        wait_until(lambda: server.try_admin(*prefer).returncode == 0, "the choice of a leader")
        with closing(Connection(server.address)) as connection:
            wait_until(lambda: produce(connection) == 0, "the new leader")

    Admin(cluster).create("orders", 1)
    first, second, _ = cluster
    old, new = (cleanup.enter_context(closing(Connection(it.address))) for it in [first, second])
    lead(first)
    assert [send(old, 0), send(new, 1)] == [0, NOT_LEADER]
    lead(second)
    assert [send(new, sequence) for sequence in [2, 1, 2, 9]] == [NOT_ENOUGH_REPLICAS, 0, 0, OUT_OF_ORDER]


def events(log, name):
    lines = log.read_bytes().split(b"\n")[:-1]
    return [json.loads(line) for line in lines if line.startswith(b"{") and f'"name":"{name}"'.encode() in line]


@pytest.mark.full
def test_verifiable_consumers_read_what_the_verifiable_producer_got_acknowledged(cluster, cleanup, tmp_path):
    Admin(cluster).create("orders", PARTITIONS)
    sent, *logs = (tmp_path / name for name in ["producer", "first", "second"])
    for log in logs:
        arguments = ["--topic", "orders", "--group-id", "verifiers", "--group-protocol", "classic", "--verbose"]
        background(cleanup, tool_command("VerifiableConsumer", cluster, *arguments), log, "startup_complete")
    command = tool_command("VerifiableProducer", cluster, "--topic", "orders", "--throughput", 300)
    producer = background(cleanup, command, sent, "startup_complete")
    of_both = lambda name: [event for log in logs for event in events(log, name)]  # noqa: E731
    positions = lambda found: {(it["partition"], it["offset"], it["value"]) for it in found}  # noqa: E731

    def wait_for_progress():
        goal = len(events(sent, "producer_send_success")) + 300
        wait_until(lambda: len(positions(of_both("record_data"))) > goal, "records at the consumers")

    cluster.kill_each(wait_for_progress)
    producer.terminate()
    producer.wait(DEADLINE)
    acknowledged = positions(events(sent, "producer_send_success"))
    wait_until(lambda: acknowledged <= positions(of_both("record_data")), "every acknowledged record")
    read = positions(of_both("record_data"))
    assert len({value for _, _, value in read}) == len(read), "a value is stored twice"
    assert all(events(log, "partitions_assigned") for log in logs)
    newest = {}
    for commit in sorted(of_both("offsets_committed"), key=lambda commit: commit["timestamp"]):
        for it in commit["offsets"] if commit["success"] else []:
            assert it["offset"] >= newest.get(it["partition"], 0), "a commit went back"
            newest[it["partition"]] = it["offset"]
    assert len(newest) == PARTITIONS
