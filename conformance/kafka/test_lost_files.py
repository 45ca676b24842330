"""A server has lost committed messages, while the only other server that has them is away."""

import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
from brokers import Brokers
from clients import Admin, committed, config, consumer, numbered, values
from confluent_kafka import Producer, TopicPartition
from server import DEADLINE, wait_until

QUICK = {"clustering.replica.max.lag.time": "3s"}
ALL = numbered(range(1, 9))


def commit_transactions(broker, numbers):
    """Each has its number in both partitions of `pay`, and as the position of a group."""
    producer, group = Producer(config(broker, transactional_id="job")), consumer(broker, "copiers")
    producer.init_transactions(DEADLINE)
    for number in numbers:
        producer.begin_transaction()
        for partition in [0, 1]:
            producer.produce("pay", b"%d" % number, partition=partition)
        position = [TopicPartition("pay", 0, number)]
        producer.send_offsets_to_transaction(position, group.consumer_group_metadata(), DEADLINE)
        producer.commit_transaction(DEADLINE)
    group.close()
    wait_until(lambda: all(values(broker, "pay", it)[-1:] == numbered(numbers)[-1:] for it in [0, 1]), "the commits")


def directory_of(server):
    [directory] = server.directory.glob("data/streams/*-pay/1")
    return directory


def wait_for_notes(server):
    """Waits until the server has noted on disk that all offsets of `pay` are committed."""

    def is_noted():
        notes = directory_of(server) / "committed-end"
        return notes.exists() and int.from_bytes(notes.read_bytes()[-24:-16], "little") == 2 * len(ALL)

    wait_until(is_noted, "a note of the high watermark")


def kill_and_drop_journal(server):
    """The journal would put the newest bytes back."""
    server.kill()
    shutil.rmtree(server.directory / "data/journal", ignore_errors=True)


def cut_logs(server, pattern="*-pay/1"):
    for file in server.directory.glob(f"data/streams/{pattern}/*.log"):
        os.truncate(file, len(file.read_bytes().rstrip(b"\0")) // 2)


def delete_logs(server):
    for file in directory_of(server).glob("*.log"):
        file.unlink()


def cut_all_logs(server):
    cut_logs(server, "*/*")


def lose_messages(new_server, harm, settings=QUICK):
    """`c` is down while six of eight transactions commit. `b` and `a` are killed. `a` is harmed and starts with `c`."""
    cluster = Brokers([new_server(settings) for _ in range(3)])
    Admin(cluster).create("pay", 2, replication_factor=3)
    commit_transactions(cluster, range(1, 3))
    cluster.c.kill()
    # A change of leaders during a commit can write its marker twice, and the tests count on 16 offsets.
    wait_until(lambda: "fenced" in [it["state"] for it in cluster.a.shown("cluster", "members")], "the last election")
    commit_transactions(cluster, range(3, 9))
    wait_for_notes(cluster.a)
    cluster.b.kill()
    kill_and_drop_journal(cluster.a)
    harm(cluster.a)
    verdict = cluster.a.try_admin("log", "verify", directory_of(cluster.a))
    assert verdict.returncode != 0, verdict.stdout
    with ThreadPoolExecutor() as starts:
        list(starts.map(lambda server: server.start(), [cluster.a, cluster.c]))
    return cluster


def wait_for_report(cluster):
    """Returns the line of the cluster's health about partition 1."""

    def line():
        health = cluster.a.try_admin("cluster", "health").stdout
        return next((it for it in health.splitlines() if "of partition 1 of `pay`. The partition waits" in it), None)

    return wait_until(line, "a report of the loss")


@pytest.mark.parametrize("harm", [cut_logs, delete_logs, cut_all_logs])
def test_the_partition_waits_for_the_server_that_has_everything(new_server, harm):
    cluster = lose_messages(new_server, harm)
    reported = wait_for_report(cluster)
    explained = cluster.a.try_admin("partitions", "explain", "pay", "1").stdout
    for text in [reported, " ".join(explained.split())]:
        assert "to 15 of" in text and "waits for `b`" in text and "partitions elect pay 1 a" in text
        assert "remove" not in text
    series = 'liftbridge_partition_awaited_offsets{stream="pay",partition="1"'
    assert series in cluster.a.metrics() + cluster.c.metrics()

    cluster.b.start()
    cluster.wait_until_whole()
    assert [values(cluster, "pay", it) for it in [0, 1]] == [ALL, ALL]
    assert committed(cluster, "copiers", "pay") == 8
    assert all(series not in server.metrics() for server in cluster)


@pytest.mark.parametrize("by", ["operator", "setting"])
def test_an_unclean_election_goes_on_without_the_messages_and_their_copy_is_kept(new_server, by, tmp_path):
    unclean = {"unclean.leader.election": "true"} if by == "setting" else {}
    cluster = lose_messages(new_server, cut_logs, QUICK | unclean)
    if by == "operator":
        wait_for_report(cluster)
        cluster.a.admin("partitions", "elect", "pay", "1", "a", "--yes")
    wait_until(lambda: not cluster.a.try_admin("publish", "pay", "later", "--partition", "1").returncode, "a leader")
    wait_until(lambda: b"later" in values(cluster, "pay", 1), "the end of a transaction whose marker is lost")
    *kept, later = cluster.a.messages("pay", "--partition", "1")
    assert later["offset"] >= 2 * len(ALL), "no offset is given out twice"
    assert 2 <= len(kept) < len(ALL)

    cluster.b.start()

    def first_missing():
        reported = re.search(
            r"log export \S+-pay/1 --from (offset:\d+)", cluster.a.try_admin("cluster", "health").stdout
        )
        return reported and reported[1]

    start = wait_until(first_missing, "a report of the returning replica")
    assert cluster.b.admin("log", "export", directory_of(cluster.b), "--as", "values").split() == ALL

    # The steps of the manual.
    cluster.b.stop()
    saved = directory_of(cluster.b).rename(tmp_path / "pay-1")
    cluster.b.start()
    cluster.a.admin("log", "export", saved, "--from", start, "--publish", "pay")
    cluster.wait_until_whole()
    assert {*values(cluster, "pay", 0), *values(cluster, "pay", 1)} == {*ALL, b"later"}
    assert len(values(cluster, "pay", 0) + values(cluster, "pay", 1)) >= 2 * len(ALL)


def test_the_only_replica_goes_on_and_reports_the_lost_offsets(server):
    Admin(server).create("pay", 2)
    commit_transactions(server, range(1, 9))
    wait_for_notes(server)
    kill_and_drop_journal(server)
    cut_logs(server)
    server.start()
    server.admin("publish", "pay", "later", "--partition", "1")
    assert [it["value"] for it in server.messages("pay", "--partition", "1", "--from", "offset:16")] == ["later"]
    health = server.try_admin("cluster", "health")
    assert health.returncode != 0 and "to 15" in health.stdout, health.stdout


def test_the_only_replica_reports_that_its_whole_directory_is_gone(server):
    Admin(server).create("pay", 2)
    commit_transactions(server, [1])
    server.stop()
    shutil.rmtree(directory_of(server))
    server.start()
    health = server.try_admin("cluster", "health")
    assert health.returncode != 0 and "the only copy of partition 1 of `pay` was gone" in health.stdout, health.stdout
