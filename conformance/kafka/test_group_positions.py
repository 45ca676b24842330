"""What operators do with the positions of groups: restores, moves and the lag."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import httpx
from brokers import Brokers
from clients import Admin, commit, committed, consumer, numbered, produce
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import NewTopic
from server import DEADLINE, wait_until

# Their coordinators are on all servers of a cluster.
GROUPS = [f"group-{number}" for number in range(8)]
HTTP = httpx.Client(timeout=DEADLINE)


def store(folder):
    return {"storage.tiered.remote.type": "local", "storage.tiered.remote.path": folder}


def attempt(server, *arguments):
    command = [server.programs / "liftbridge-admin", "--address", server.grpc, *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=server.environment, check=False)


def positions(server, group, *flags):
    return [row["position"] for row in server.shown("groups", "lag", group, *flags)]


def metric(servers, name, group):
    """The sum over all servers."""
    pages = "".join(HTTP.get(f"{server.url}/metrics").text for server in servers)
    line = rf'^liftbridge_consumer_group_{name}\{{group="{group}".* (\S+)$'
    return sum(map(float, re.findall(line, pages, re.MULTILINE)))


def by_http(server, page, **parameters):
    return HTTP.get(f"{server.url}/v1/{page}", params=parameters).json()


def test_a_consumer_that_waits_for_its_topic_goes_on_at_the_restored_offset(start_server, tmp_path):
    server = start_server(store(tmp_path))
    produce(server, "orders", numbered(range(100)))
    commit(server, "billing", "orders", 40)
    server.admin("backup", "create", "monday")
    server.admin("streams", "delete", "orders", "--yes")
    with closing(consumer(server, "billing", auto_offset_reset="latest", topic_metadata_refresh_interval_ms=50)) as it:
        it.subscribe(["orders"])
        it.poll(0)
        server.admin("restore", "--from", f"file://{tmp_path}", "--backup", "monday", "--yes")
        assert committed(server, "billing", "orders") == 40
        assert wait_until(lambda: (got := it.poll(0.1)) and not got.error() and got, "a message").offset() == 40


def test_no_consumer_hears_that_it_has_no_position_while_a_restore_is_interrupted(start_server, tmp_path):
    old, new = start_server(store(tmp_path)), start_server()
    produce(old, "a", numbered(range(50)))
    commit(old, "billing", "a", 40)
    old.admin("cursors", "set", "place", "a", "7")
    # The restore creates these after `a`, and stores the positions last.
    admin = Admin(old)
    for created in admin.create_topics([NewTopic(f"z-{number}", 1) for number in range(12)]).values():
        created.result()
    old.admin("backup", "create", "monday")
    restore = ["restore", "--from", f"file://{tmp_path}", "--backup", "monday", "--yes"]
    with ThreadPoolExecutor() as pool:
        pool.submit(attempt, new, *restore)
        wait_until(lambda: list(new.directory.glob("data/streams/*-a")), "the first stream")
        new.kill()
    new.start()

    with closing(consumer(new, "billing")) as member, suppress(KafkaException):
        assert member.committed([TopicPartition("a", 0)], 0.7)[0].offset == 40
    asked = attempt(new, "cursors", "get", "place", "a", "--timeout=300ms", "--format=json")
    assert asked.returncode != 0 or json.loads(asked.stdout)["offset"] == 7
    attempt(new, *restore)
    assert (committed(new, "billing", "a"), new.shown("cursors", "get", "place", "a")["offset"]) == (40, 7)


def test_a_cluster_without_listeners_restores_moves_and_measures_groups(start_server, new_server, tmp_path):
    old = start_server(store(tmp_path))
    Admin(old).create("orders", 6)
    produce(old, "orders", [{"value": "v", "partition": number % 6} for number in range(60)])
    for offset, group in enumerate(GROUPS):
        old.admin("groups", "seek", group, "--kafka", "--stream=orders", "--partition=0", f"--to=offset:{offset}")
    old.admin("groups", "seek", "own", "--stream=orders", "--partition=0", "--to=offset:4")
    old.admin("backup", "create", "monday")
    cluster = Brokers([new_server({"kafka.listen": "off", "cursors.stream.partitions": 6}) for _ in range(3)])
    first = cluster.a
    # So the coordinators run before the restore.
    first.create("other")
    first.admin("groups", "seek", "early", "--kafka", "--stream=other", "--to=new")
    first.admin("groups", "list")

    assert first.shown("restore", "--from", tmp_path, "--backup", "monday", "--yes")["notes"] == []

    assert len({row["coordinator"] for row in first.shown("groups", "list") if row["protocol"] == "kafka"}) == 3
    assert [positions(first, group)[0] for group in GROUPS] == list(range(8))
    for group in GROUPS:
        first.admin("groups", "seek", group, "--stream=orders", "--partition=0", "--to=offset:4")
    for group in [*GROUPS, "own"]:
        assert sum(row["lag"] for row in first.shown("groups", "lag", group)) == 56
        wait_until(lambda group=group: metric(cluster, "lag", group) == 56, "the lag")
    assert {row["lag"] for row in by_http(first, "groups")["groups"] if row["id"] != "early"} == {56}


def test_seek_and_delete_reach_a_kafka_group_and_make_no_second_one(server):
    produce(server, "orders", numbered(range(10)))
    commit(server, "billing", "orders", 10)
    server.admin("streams", "truncate", "orders", "--before", "3", "--yes")
    [moved] = server.shown("groups", "seek", "billing", "--stream=orders", "--to=earliest")
    assert (moved["from"], moved["to"], committed(server, "billing", "orders")) == (10, 3, 3)
    assert [row["protocol"] for row in server.shown("groups", "list")] == ["kafka"]

    HTTP.post(f"{server.url}/v1/groups/billing/move", json={"stream": "orders", "to": 5}).raise_for_status()
    assert committed(server, "billing", "orders") == 5
    server.admin("groups", "delete", "billing", "--stream=orders")
    assert server.shown("groups", "list") == [] and committed(server, "billing", "orders") < 0


def test_a_name_that_both_kinds_have_needs_the_flag_for_kafkas_group(server):
    produce(server, "orders", numbered(range(10)))
    server.admin("groups", "seek", "billing", "--stream=orders", "--to=offset:1")
    commit(server, "billing", "orders", 8)
    assert "--kafka" in attempt(server, "groups", "seek", "billing", "--stream=orders", "--to=offset:2").stderr
    server.admin("groups", "seek", "billing", "--kafka", "--stream=orders", "--to=offset:7")
    assert (positions(server, "billing"), positions(server, "billing", "--kafka")) == ([2], [7])


def test_command_metric_and_console_agree_on_a_consumer_that_hangs(server):
    Admin(server).create("orders", 3)
    produce(server, "orders", [{"value": "v", "partition": number % 3} for number in range(30)])
    with closing(consumer(server, "billing")) as member:
        member.subscribe(["orders"])
        member.poll(DEADLINE)
        member.commit(offsets=[TopicPartition("orders", 0, 10)], asynchronous=False)
        assert [row["lag"] for row in server.shown("groups", "lag", "billing")] == [0, 10, 10]
        assert (metric([server], "lag", "billing"), metric([server], "members", "billing")) == (20, 1)
        assert [(row["lag"], row["member_count"]) for row in by_http(server, "groups")["groups"]] == [(20, 1)]
        rows = by_http(server, "groups/billing", protocol="kafka")["partitions"]
        assert [row["position"] for row in rows] == [10, None, None]
        assert "stop them first" in attempt(server, "groups", "seek", "billing", "--stream=orders", "--to=new").stderr
