"""Where replicas and votes are, how they move, and a cluster that heals itself."""

import json
import os
import secrets
import subprocess
from pathlib import Path

import pytest
from load import Load, create_replicated
from racks import Racks, racks_of
from server import DEADLINE, MIB, wait_until

# Without the internal streams, the only moves are those of the test's own stream.
NO_CURSORS = {"cursors.stream.partitions": 0}
THREE_VOTERS = {"clustering.raft.max.quorum.size": 3}
# No filled partition is copied within a test at this rate.
CRAWL = "1KiB"


@pytest.fixture
def new_racks(new_server):
    """Starts a cluster that moves replicas only on command."""

    def start(*names, settings=None):
        racks = Racks(new_server, settings or {})
        racks.start(*names)
        racks.a.admin("cluster", "balancing", "off")
        return racks

    return start


@pytest.fixture
def filled(new_racks):
    """Three servers with three partitions of 2 MiB, and the empty server `c2`."""
    racks = new_racks("a1", "b1", "c1", settings=NO_CURSORS)
    create_replicated(racks.a, "orders", 3, "--compression", "none")
    lines = racks.a.directory / "lines"
    lines.write_text("".join(secrets.token_hex(512) + "\n" for _ in range(2048)))
    for partition in "012":
        racks.a.admin("publish", "orders", "--file", lines, "--partition", partition, "--ack", "all")
    racks.start("c2")
    return racks


@pytest.fixture
def background(cleanup):
    """Starts a command of `liftbridge-admin`, which is killed after the test."""

    def start(server, *arguments, output=subprocess.DEVNULL):
        command = [server.programs / "liftbridge-admin", "--address", server.grpc, *arguments]
        process = subprocess.Popen(command, env=server.environment, stdout=output, stderr=subprocess.PIPE, text=True)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        return process

    return start


def first_wait(process):
    return next(line for line in process.stderr if line.startswith("waiting for"))


def check_goal_missed(process):
    assert process.wait(DEADLINE) == 1
    assert "ended without reaching their goal" in process.stderr.read()


def spread_of(counts):
    return max(counts) - min(counts)


def test_a_drain_and_a_removal_keep_the_racks_apart(new_racks):
    racks = new_racks("a1", "b1", "c1", "a2", "b2", "c2")
    create_replicated(racks.a, "orders", 12)
    assert racks.is_spread()

    racks.a.admin("cluster", "drain", "a1", "--wait")
    assert racks.is_spread() and racks.is_spread("__cursors")
    assert racks.members()["a1"]["partitions"] == 0

    racks.kill("b1")
    racks.a.admin("cluster", "remove", "b1")
    racks.a.admin("cluster", "moves", "wait")
    assert racks.is_spread() and racks.is_spread("__cursors")
    racks.wait_until_healthy()


def test_health_names_replicas_that_share_a_rack(new_racks):
    racks = new_racks("a1", "b1", "c1", "a2", settings=THREE_VOTERS)
    create_replicated(racks.a, "orders", 1)
    racks.wait_until_healthy()

    racks.a.admin("partitions", "assign", "orders", "0", "a1,a2,b1", "--wait")

    health = racks.a.try_admin("cluster", "health")
    [trouble] = racks.a.shown("cluster", "balancing", "status")["troubles"]
    assert health.returncode == 1 and "rack" in trouble["text"] and trouble["text"] in health.stdout
    moves = racks.a.shown("cluster", "rebalance", "--wait")["moves"]
    assert [move["reason"] for move in moves if move["stream"] == "orders"] == ["racks"]
    racks.wait_until_healthy()


def test_internal_streams_leave_the_rack_of_the_founders(new_server):
    racks = Racks(new_server, {"clustering.balancing.delay": "3s"})
    racks.start("a1", "a2", "a3", "b1", "c1")
    wait_until(lambda: racks.is_spread("__cursors"), "cursors in three racks")


def test_votes_are_spread_so_that_a_rack_may_fail(new_racks):
    racks = new_racks("a1", "a2", "b1", "b2", "c1", "c2", settings=THREE_VOTERS)
    create_replicated(racks.a, "orders", 1)
    wait_until(lambda: len(voters := racks.voters()) == len(racks_of(voters)) == 3, "one voter in each rack")
    # A server that stores a later entry knows that the last change of the voters is committed.
    racks.a.create("later")

    racks.kill("a1", "a2")

    racks.a.admin("publish", "orders", "stored", "--ack", "all")


def test_the_vote_of_a_removed_server_goes_to_a_live_one(new_racks):
    racks = new_racks("a1", "b1", "c1", "d1", "e1", settings=THREE_VOTERS)
    wait_until(lambda: len(racks.voters()) == 3, "three voters")
    racks.wait_until_healthy()
    voter = max(racks.voters())
    learner = min(set(racks.running) - racks.voters())

    racks.kill(voter, learner)
    racks.a.admin("cluster", "remove", voter)

    wait_until(lambda: racks.voters() == set(racks.running), "three live voters")


def test_drained_founders_can_be_stopped_together(new_racks):
    founders = ["a1", "b1", "c1"]
    racks = new_racks(*founders, "a2", "b2", "c2")
    create_replicated(racks.a, "orders", 3)
    for name in founders:
        racks.a.admin("cluster", "drain", name, "--wait")
        assert name not in racks.voters()

    racks.kill(*founders)

    racks.a.admin("publish", "orders", "stored", "--ack", "all")
    for name in founders:
        racks.a.admin("cluster", "remove", name)
    racks.wait_until_healthy()


def test_a_drain_that_would_leave_no_majority_is_refused(new_racks):
    racks = new_racks("a1", "b1", "c1")
    wait_until(lambda: len(racks.voters()) == 3, "three voters")
    racks.kill("c1")

    refused = racks.a.try_admin("cluster", "drain", "b1")

    assert refused.returncode == 1 and "majority" in refused.stderr
    assert not racks.members()["b1"]["drained"]


def test_one_rebalance_fills_six_new_servers(new_racks):
    racks = new_racks("a1", "b1", "c1")
    create_replicated(racks.a, "orders", 36)
    racks.start("a2", "b2", "c2", "a3", "b3", "c3")

    racks.a.admin("cluster", "rebalance", "--wait")

    assert max(racks.replica_counts().values()) <= 13 and racks.is_spread()
    assert racks.a.admin("cluster", "rebalance", "--dry-run") == b"nothing to move\n"


def test_a_rebalance_evens_out_the_leaderships_of_small_streams(new_racks):
    racks = new_racks("a1", "b1", "c1")
    for number in range(60):
        create_replicated(racks.a, f"sensor-{number}", 1)
    racks.start("a2", "b2", "c2")

    racks.a.admin("cluster", "rebalance", "--wait")

    assert spread_of([member["leaders"] for member in racks.members().values()]) <= 2


def test_moves_are_previewed_throttled_and_watched(filled, background):
    server = filled.a
    preview = server.shown("cluster", "drain", "c1", "--dry-run")
    assert [move["reason"] for move in preview["moves"]] == ["drain"] * 3
    assert 6 * MIB <= preview["bytes"] < 7 * MIB
    assert filled.moves()["moves"] == []
    assert server.try_admin("cluster", "drain", "nobody", "--throttle", CRAWL).returncode == 1
    assert server.shown("cluster", "moves", "limit", "--per-server", "1")["bytes_per_second"] is None

    server.admin("cluster", "drain", "c1", "--throttle", CRAWL)

    assert [move["stage"] for move in filled.moves()["moves"]] == ["running", "queued", "queued"]
    assert server.shown("cluster", "status")["partitions_moving"] == filled.members()["c1"]["partitions"] == 3
    assert b"3 moves are under way" in server.admin("cluster", "drain", "c1")
    waiting = background(server, "cluster", "moves", "wait")
    assert "1 running and 2 queued moves" in first_wait(waiting)

    server.admin("cluster", "moves", "limit", "128KiB/s")
    wait_until(lambda: (shown := filled.moves())["seconds_left"] and shown["moves"][0]["bytes_copied"], "progress")
    assert 0 < filled.moves()["bytes_left"] < preview["bytes"]

    server.admin("cluster", "moves", "limit", "none")
    assert waiting.wait(DEADLINE) == 0
    assert filled.placement() == filled.placement(kind="isr") == [{"a1", "b1", "c2"}] * 3


def test_cancelled_moves_leave_the_old_replicas(filled, background):
    server = filled.a
    before = filled.placement()
    drain = background(server, "cluster", "drain", "c1", "--throttle", CRAWL, "--wait")
    first_wait(drain)

    [one] = server.shown("cluster", "moves", "cancel", "orders", "1")["cancelled"]
    rest = server.try_admin("cluster", "moves", "cancel", "--all")

    assert one["partition"] == 1
    assert "2 moves are cancelled" in rest.stdout and "`c1` stays drained" in rest.stderr
    check_goal_missed(drain)
    assert "the drained server `c1` keeps 3" in server.shown("cluster", "balancing", "status")["waits_for"]
    assert filled.placement() == before

    assert len(server.shown("cluster", "drain", "c1")["moves"]) == 3
    undone = server.shown("cluster", "drain", "c1", "--undo", "--wait")
    assert undone["moves"] == [] and len(undone["cancelled"]) == 3
    assert filled.placement() == before
    assert server.admin("cluster", "moves", "cancel", "orders") == b"no move to cancel\n"
    assert "no stream" in server.try_admin("cluster", "moves", "cancel", "nothing").stderr


def test_replicas_that_would_fill_a_disk_are_refused(new_racks, cleanup):
    racks = new_racks("a1", settings=NO_CURSORS)
    racks.prepare("b1")
    data = racks.servers["b1"].directory / "data"
    data.mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", data], check=False).returncode:
        pytest.skip("needs the right to mount a file system")
    cleanup.callback(subprocess.run, ["umount", "--lazy", data], check=True)
    racks.a.admin("streams", "create", "orders", "--partitions", "3", "--compression", "none")
    lines = racks.a.directory / "lines"
    lines.write_text(("x" * (MIB // 4) + "\n") * 96)
    for partition in "012":
        racks.a.admin("publish", "orders", "--file", lines, "--partition", partition)
    racks.start("b1")

    racks.a.admin("partitions", "assign", "orders", "0", "b1", "--throttle", CRAWL)
    racks.a.admin("partitions", "assign", "orders", "1", "b1")
    third = ["partitions", "assign", "orders", "2", "b1"]
    wait_until(lambda: racks.a.try_admin(*third, "--dry-run").returncode, "the first report about the disk")

    assert "on `b1` need 73 MiB" in racks.a.try_admin(*third).stderr
    racks.a.admin("cluster", "moves", "cancel", "--all")
    assert "on `b1` need 73 MiB" in racks.a.try_admin("streams", "alter", "orders", "--replication-factor", "2").stderr
    assert racks.placement() == [{"a1"}] * 3


def test_an_assignment_waits_for_no_other_move(filled):
    filled.a.admin("partitions", "assign", "orders", "0", "a1,b1,c2", "--throttle", CRAWL)
    filled.a.admin("partitions", "assign", "orders", "1", "c1,b1,a1", "--wait")
    assert [move["partition"] for move in filled.moves()["moves"]] == [0]


def test_the_drain_of_a_dead_target_ends_its_moves(filled, background):
    before = filled.placement()
    rebalance = background(filled.a, "cluster", "rebalance", "--throttle", CRAWL, "--wait")
    first_wait(rebalance)
    filled.kill("c2")

    filled.a.admin("cluster", "drain", "c2", "--wait")

    assert filled.placement() == before
    check_goal_missed(rebalance)


def test_the_drain_of_a_dead_server_waits_for_the_new_replicas(filled):
    filled.kill("c1")
    filled.a.admin("cluster", "drain", "c1", "--throttle", "2MiB", "--wait")
    assert filled.placement(kind="isr") == [{"a1", "b1", "c2"}] * 3


def test_a_right_on_the_cluster_reveals_no_stream_and_changes_are_audited(filled, background):
    server = filled.a
    local = [server.programs / "liftbridge-admin", "--local", server.directory / "data"]
    rule = "acl add ops --allow ClusterStatus,MoveReplicas,ManageAccess --cluster"
    for words in ["users add ops", rule, "acl mode enforce"]:
        subprocess.run([*local, *words.split()], input=b"ops-secret\n", env=server.environment, check=True)
    server.environment |= {"LIFTBRIDGE_USER": "ops", "LIFTBRIDGE_PASSWORD": "ops-secret"}

    started = server.shown("cluster", "drain", "c1", "--throttle", CRAWL)
    listed = filled.moves()
    cancelled = server.shown("cluster", "moves", "cancel", "--all")

    assert started["unlisted"] == listed["running"] == cancelled["unlisted"] == 3
    assert "orders" not in json.dumps([started, listed, cancelled])
    audit = server.admin("audit", "tail", server.directory / "data/audit", "--format", "json").decode()
    assert all(text in audit for text in ["CancelMoves", "SetBalancing", "bytes_per_second=1024"])

    rebalance = background(server, "cluster", "rebalance", "--wait")
    assert "orders" not in first_wait(rebalance)
    server.admin("cluster", "moves", "cancel", "--all")
    check_goal_missed(rebalance)


@pytest.mark.parametrize("servers", ["held at a low level", "of an old release"])
def test_wait_needs_no_list_of_moves(new_cluster, servers):
    is_old = servers == "of an old release"
    if is_old and "LIFTBRIDGE_OLD_PROGRAMS" not in os.environ:
        pytest.skip("needs LIFTBRIDGE_OLD_PROGRAMS, see `cargo xtask upgrade-test`")
    cluster = new_cluster(NO_CURSORS | {"clustering.upgrade.finalize": "manual"})
    new = cluster.a.programs
    for server in cluster:
        server.programs = Path(os.environ["LIFTBRIDGE_OLD_PROGRAMS"]) if is_old else new
    server = cluster.start().a
    server.programs = new
    server.admin("streams", "create", "orders", "--partitions", "6", "--replication-factor", "2")
    assert server.try_admin("cluster", "drain", "c", "--throttle", CRAWL).returncode == 1

    assert server.shown("cluster", "drain", "c", "--wait")["moves"]

    assert all(set(it["isr"]) == {"a", "b"} for it in server.shown("streams", "describe", "orders")["partitions"])
    server.admin("cluster", "drain", "c", "--undo")
    assert server.shown("cluster", "rebalance", "--wait")["moves"]
    cluster.wait_until_whole()


def test_nine_servers_grow_heal_lose_a_rack_and_shrink_under_load(new_server, background, tmp_path):
    racks = Racks(new_server, {"clustering.balancing.delay": "5s"})
    racks.start("a1", "b1", "c1")
    create_replicated(racks.a, "orders", 18)
    received = tmp_path / "received"
    with received.open("w") as output:
        follow = ["subscribe", "orders", "--follow", "--values", "--timeout", f"{DEADLINE}s"]
        reader = background(racks.a, *follow, output=output)

    def is_balanced():
        members = racks.members()
        by_rack = [[members[name]["partitions"] for name in racks.running if name[0] == rack] for rack in "abc"]
        is_even = all(spread_of(counts) <= 2 for counts in by_rack)
        return is_even and not racks.moves()["moves"] and set(racks.replica_counts()) == set(racks.running)

    def settle():
        wait_until(is_balanced, f"even shares on {racks.running}")
        wait_until(lambda: racks.placement() == racks.placement(kind="isr"), "replicas in sync")
        assert racks.is_spread() and racks.is_spread("__cursors")
        load.wait_for_progress(racks.a)

    with Load(racks, "orders") as load:
        racks.start("a2", "b2", "c2", "a3", "b3", "c3")
        settle()

        racks.kill("b1")
        settle()
        racks.a.admin("cluster", "remove", "b1")
        racks.wait_until_healthy()

        racks.kill("a1", "a2", "a3")
        load.wait_for_progress(racks.a)
        create_replicated(racks.a, "during-the-outage", 1)
        racks.start("a1", "a2", "a3")
        racks.wait_until_healthy()
        settle()
        assert racks.is_spread("during-the-outage")

        for name in ["a1", "c1", "a2", "b2", "c2"]:
            racks.a.admin("cluster", "drain", name, "--wait")
            racks.kill(name)
            racks.a.admin("cluster", "remove", name)
        settle()

    racks.wait_until_healthy()
    assert racks.voters() == set(racks.members()) == {"a3", "b3", "c3"}
    load.check_stored(racks.a.values("orders"))
    wait_until(lambda: reader.poll() is not None or received.read_text().count("\n") >= len(load.sent), "the reader")
    assert reader.poll() is None, reader.stderr.read()
    load.check_stored(received.read_text().splitlines())
