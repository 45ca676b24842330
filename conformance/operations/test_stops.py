"""Stops in steps, the deadline of a stop, and maintenance."""

import contextlib
import re
import signal
import socket
import time

import pytest

from load import Load, create_replicated, partitions
from server import DEADLINE, run, wait_until

# On a busy machine a server may be silent for seconds. It must not lose its leaderships for that.
PATIENT = {"clustering.session.timeout": "1m", "clustering.replica.max.lag.time": "1m"}
# The seconds that a busy machine may need to deliver a signal and to remove a process.
SLACK = 3


def timed_stop(server):
    """Returns the exit code, the seconds from the signal to the end, and the log of the stop."""
    start, began = len(server.logged()), time.monotonic()
    server.process.terminate()
    code = server.process.wait(DEADLINE)
    return code, time.monotonic() - began, server.logged()[start:]


def announced_batches(log):
    return [int(size) for size in re.findall(r"handing leaderships over left=\d+ batch=(\d+)", log)]


def steps(log):
    """How many leaderships moved in each step."""
    return [int(count) for count in re.findall(r"partitions change hands gained=\d+ lost=([1-9]\d*)", log)]


def led_by(server, name, stream="orders"):
    return [partition["partition"] for partition in partitions(server, stream) if partition["leader"] == name]


def cluster_with_orders(new_cluster, partition_count, settings):
    """A running cluster in which each server leads a third of the stream `orders`. It has no other stream."""
    cluster = new_cluster(PATIENT | {"cursors.stream.partitions": 0} | settings).start()
    create_replicated(cluster.a, "orders", partition_count)
    wait_until(lambda: len(led_by(cluster.a, "b")) == partition_count // 3, "a third of the leaderships on `b`")
    cluster.wait_until_whole()
    return cluster


def test_leaderships_leave_in_steps_and_no_publish_fails(new_cluster):
    pace = {"shutdown.leadership.transfer.batch": 2, "shutdown.leadership.transfer.delay": "200ms"}
    cluster = cluster_with_orders(new_cluster, 18, pace | {"shutdown.timeout": f"{DEADLINE}s"})

    with Load(cluster, "orders") as load:
        load.wait_for_progress(cluster.a)
        code, seconds, log = timed_stop(cluster.b)
        load.wait_for_progress(cluster.a)

    assert (code, announced_batches(log)) == (0, [2])
    assert sum(steps(log)) == 6 and max(steps(log)) <= 2
    assert seconds >= 2 * 0.2, "three steps have two pauses"
    assert led_by(cluster.a, "b") == []
    load.check_stored(cluster.a.values("orders"))


def test_a_step_grows_if_the_timeout_has_no_room_for_the_pauses(new_cluster):
    pace = {"shutdown.leadership.transfer.batch": 1, "shutdown.leadership.transfer.delay": "2m"}
    cluster = cluster_with_orders(new_cluster, 18, pace | {"shutdown.timeout": "4m"})
    cluster.b.admin("streams", "create", "alone", "--partitions", "3", "--replication-factor", "1")
    [only_on_b] = wait_until(lambda: led_by(cluster.b, "b", "alone"), "a partition with `b` as its only replica")

    code, _, log = timed_stop(cluster.b)

    assert (code, announced_batches(log)) == (0, [6])
    assert re.search(rf'no other in-sync replica.* count=1 first="alone/{only_on_b}"', log)


def test_a_server_that_leads_5000_partitions_stops_in_time(new_cluster, full):
    if not full:
        pytest.skip("needs --full")
    cluster = new_cluster(PATIENT | {"cursors.stream.partitions": 0}).start()
    create_replicated(cluster.a, "orders", 5000)
    cluster.wait_until_whole()
    for name in "ac":
        cluster.a.admin("cluster", "maintenance", "on", name)
    wait_until(lambda: maintenance(cluster.b)["b"]["leads"] == 5000, "all leaderships on `b`")

    with Load(cluster, "orders") as load:
        # The publisher takes the partitions in turn. Describing all of them would be a larger load than it is.
        cluster.b.admin("subscribe", "orders", "--partition", "100", "--follow", "--limit", "1")
        # The others stay in maintenance. Otherwise they would get hundreds of leaderships back before the stop.
        code, seconds, log = timed_stop(cluster.b)

    print(f"the stop took {seconds:.1f} s, in steps of {steps(log)}")
    assert code == 0 and seconds < 30
    assert int(re.search(r"handing leaderships over left=(\d+)", log)[1]) == 5000
    assert announced_batches(log)[0] > 10
    assert "stopping at once" not in log
    load.check_stored(cluster.a.values("orders"))


def test_frozen_peers_do_not_hold_a_stop_beyond_its_timeout(new_cluster):
    cluster = cluster_with_orders(new_cluster, 3, {"shutdown.timeout": "1s"})
    cluster.b.admin("publish", "orders", "before", "--ack", "all")
    for peer in (cluster.a, cluster.c):
        peer.process.send_signal(signal.SIGSTOP)

    code, seconds, log = timed_stop(cluster.b)

    # The code is 1 if the machine is too busy for the last quarter of the second.
    assert code in (0, 1) and seconds < 1 + SLACK
    assert "stopped\n" not in log
    for peer in (cluster.a, cluster.c):
        peer.process.send_signal(signal.SIGCONT)
    cluster.b.start_with()
    cluster.wait_until_whole()
    assert cluster.b.values("orders") == ["before"]


def test_stuck_clients_do_not_hold_a_stop_beyond_its_timeout(new_server):
    server = new_server(settings={"shutdown.timeout": "1s"})
    server.start()
    server.create("weather")

    with connect(server.grpc) as silent, connect(server.http) as uploader:
        silent.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        head = "POST /v1/streams/weather/publish/json HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000\r\n"
        uploader.sendall(f"{head}Expect: 100-continue\r\n\r\n".encode())
        assert silent.recv(1) and uploader.recv(100).startswith(b"HTTP/1.1 100")
        code, seconds, _ = timed_stop(server)

    assert code in (0, 1) and seconds < 1 + SLACK


def connect(address):
    host, port = address.split(":")
    return socket.create_connection((host, int(port)), timeout=DEADLINE)


def test_a_stop_that_hangs_ends_at_the_deadline_with_code_1(new_server):
    # A log collector that has stopped reading blocks the first line of the stop for ever.
    server = new_server(settings={"shutdown.timeout": "1s"})
    collector, log = socket.socketpair()
    with collector, log:
        server.start_with(stderr=log)
        server.create("weather")
        server.admin("publish", "weather", "before", "--ack", "all")
        with contextlib.suppress(BlockingIOError):
            while True:
                log.send(b"\n" * 4096, socket.MSG_DONTWAIT)

        code, seconds, _ = timed_stop(server)

    assert code == 1 and 0.9 < seconds < 1 + SLACK
    server.start()
    assert server.values() == ["before"]


# Once the file `block` exists, a sync renames it and never returns.
BLOCKING_DISK = """
#include <stdio.h>
#include <unistd.h>
int fdatasync(int file) {
    if (rename(FOLDER "/block", FOLDER "/blocked") == 0) for (;;) pause();
    return fsync(file);
}
"""


def test_a_stop_at_once_that_a_disk_holds_up_ends_with_code_1(new_server, tmp_path):
    library = tmp_path / "disk.so"
    run("cc", "-shared", "-fPIC", f'-DFOLDER="{tmp_path}"', "-o", library, "-xc", "-", input=BLOCKING_DISK.encode())
    server = new_server(settings={"shutdown.graceful": "false", "shutdown.timeout": "4s", "log.sync": "commit"})
    server.environment |= {"LD_PRELOAD": str(library)}
    server.start()
    server.create("weather")
    server.admin("publish", "weather", "before", "--ack", "all")
    (tmp_path / "block").touch()
    server.try_admin("publish", "weather", "stuck", "--ack", "none")
    wait_until((tmp_path / "blocked").exists, "the sync")

    code, _, log = timed_stop(server)

    assert code == 1 and "not everything stopped in time" in log


def test_a_stop_that_is_not_graceful_hands_nothing_over(new_cluster):
    cluster = cluster_with_orders(new_cluster, 3, {"shutdown.graceful": "false"})

    code, _, log = timed_stop(cluster.b)

    assert code == 0 and "stopping at once" in log
    assert announced_batches(log) == []
    leaders = {member["id"]: member["leaders"] for member in cluster.a.shown("cluster", "members")}
    assert leaders["b"] == 1, "the others notice only after the session timeout"


def maintenance(server):
    return {row["server"]: row for row in server.shown("cluster", "maintenance", "status")}


def test_a_server_in_maintenance_keeps_up_and_leads_nothing_until_it_ends(new_cluster):
    cluster = cluster_with_orders(new_cluster, 6, {})
    a, b = cluster.a, cluster.b
    preferred = led_by(a, "b")

    with Load(cluster, "orders") as load:
        load.wait_for_progress(a)
        shown = a.shown("cluster", "maintenance", "on", "b", "--wait")
        assert shown == [{"server": "b", "maintenance": True, "leads": 0, "hands_over": 0}]
        load.wait_for_progress(a)
        assert all("b" in partition["isr"] for partition in partitions(a, "orders"))

        b.stop()
        b.start_with()
        cluster.wait_until_whole()
        create_replicated(a, "later", 3)
        assert led_by(a, "b", "later") == []
        assert [name for name, row in maintenance(b).items() if row["maintenance"]] == ["b"]
        assert led_by(a, "b") == []

        a.admin("cluster", "maintenance", "off", "b")
        wait_until(lambda: led_by(a, "b") == preferred, "the leaderships back on `b`")
        load.wait_for_progress(a)

    assert not maintenance(a)["b"]["maintenance"]
    load.check_stored(a.values("orders"))


def test_maintenance_says_what_it_cannot_move_and_which_servers_exist(new_server):
    server = new_server(settings={"clustering.server.id": "a", "cursors.stream.partitions": 0})
    server.start()
    server.create("weather")

    begun = server.try_admin("cluster", "maintenance", "on", "a", "--wait")
    unknown = server.try_admin("cluster", "maintenance", "on", "z")

    assert begun.returncode == 0 and "`a` goes on leading 1 partition" in begun.stderr
    assert unknown.returncode == 1 and "there is no server `z`: the cluster has `a`" in unknown.stderr
    server.admin("publish", "weather", "still stored", "--ack", "all")
    assert server.values() == ["still stored"]
