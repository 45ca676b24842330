"""Servers whose syncs take long or never return. Needs `cc`."""

import signal
import subprocess
import time
from pathlib import Path

import httpx
import pytest
from confluent_kafka import Producer
from load import Load, create_replicated, partitions
from server import DEADLINE, PLAIN_HTTP, run, wait_until

# The seconds that a sync takes.
SLOW = 1.5
HUNG = 10 * DEADLINE


@pytest.fixture(scope="module")
def library(tmp_path_factory):
    path = tmp_path_factory.mktemp("library") / "slow_syncs.so"
    run("cc", "-shared", "-fPIC", "-o", path, Path(__file__).with_name("slow_syncs.c"))
    return path


@pytest.fixture
def cluster(new_cluster, library):
    """A running cluster with the stream `orders`. No follower leaves the in-sync replicas for its lag."""
    cluster = new_cluster({"cursors.stream.partitions": 0, "clustering.replica.max.lag.time": "1h"})
    for server in cluster:
        preload(server, library)
        server.kafka = server.reserve_address()
        server.configure({"kafka.listen": server.kafka})
    create_replicated(cluster.start().a, "orders", 1)
    return cluster


def preload(server, library):
    server.settings |= {"LD_PRELOAD": str(library), "SLOW_SYNCS": str(server.directory / "delay")}


def delay_syncs(server, seconds):
    (server.directory / "delay").write_text(str(int(seconds * 1000)))


def orders(server):
    return partitions(server, "orders")[0]


def member(server, name):
    return next(it for it in server.shown("cluster", "members") if it["id"] == name)


def readiness(server):
    return httpx.get(f"{server.url}/ready", **PLAIN_HTTP)


def make_leader(cluster, role):
    """Lets a server with this role lead `orders`. Returns its name, that server, and another one."""
    name = next(it["id"] for it in cluster.a.shown("cluster", "members") if it["controller"] == (role == "controller"))
    cluster.a.admin("partitions", "prefer", "orders", "0", name)
    wait_until(lambda: orders(cluster.a)["leader"] == name, "the preferred leader")
    cluster.wait_until_whole()
    cluster.a.admin("publish", "orders", "first")
    return name, cluster.servers[name], cluster.b if name == "a" else cluster.a


def check_named(name, sick, well, trouble):
    # A hung controller can lose its cluster before it has judged its disk.
    reason = f"the disk of the data directory {trouble}"
    wait_until(lambda: reason in readiness(sick).text, "a readiness check that names the disk")
    assert readiness(sick).status_code == 503
    assert f"the disk {trouble}" in sick.logged()

    def is_named_by_health():
        health = well.try_admin("cluster", "health")
        lines = (health.stdout + health.stderr).splitlines()
        return health.returncode != 0 and any("disk" in line and f"`{name}`" in line for line in lines)

    # A hung controller is fenced before its successor has confirmed the report about the disk.
    wait_until(is_named_by_health, "a health check that names the disk")


@pytest.mark.parametrize("role", ["member", "controller"])
def test_clients_leave_a_leader_whose_disk_hangs(cluster, role):
    name, sick, well = make_leader(cluster, role)
    # With these timeouts the producer does not leave the server by itself.
    patience = {"request.timeout.ms": 900_000, "socket.timeout.ms": 300_000, "message.timeout.ms": 0}
    producer = Producer({"bootstrap.servers": sick.kafka, "enable.idempotence": True} | patience)
    producer.produce("orders", b"before")
    assert producer.flush(DEADLINE) == 0
    command = [sick.programs / "liftbridge-admin", "--address", sick.grpc, "subscribe", "orders", "--follow"]
    subscriber = subprocess.Popen([*command, "--limit", "3", "--values"], stdout=subprocess.PIPE, env=sick.environment)
    try:
        assert [subscriber.stdout.readline() for _ in range(2)] == [b"first\n", b"before\n"]
        delay_syncs(sick, HUNG)
        producer.produce("orders", b"during")
        assert producer.flush(DEADLINE / 2) == 0
        assert subscriber.communicate(timeout=DEADLINE)[0] == b"during\n"
    finally:
        subscriber.kill()
        subscriber.wait()
    assert member(well, name)["state"] == "fenced"
    check_named(name, sick, well, "hangs")
    # The metadata of that server is out of date, so it sends the client to another one.
    assert orders(sick)["leader"] != name

    delay_syncs(sick, 0)
    wait_until(lambda: orders(well)["leader"] == name, "the return of the leadership")
    assert readiness(sick).status_code == 200
    assert sick.values("orders") == ["first", "before", "during"]


@pytest.mark.parametrize("role", ["member", "controller"])
def test_a_slow_disk_stops_delaying_acknowledgements(cluster, role):
    name, sick, well = make_leader(cluster, role)
    delay_syncs(sick, SLOW)

    def is_publish_quick():
        began = time.monotonic()
        return well.try_admin("publish", "orders", "x").returncode == 0 and time.monotonic() - began < SLOW

    wait_until(is_publish_quick, "a quick acknowledgement")
    # The command may ask the slow server too, which learns of the new leader only after its next sync.
    wait_until(lambda: orders(well)["leader"] != name, "another leader")
    wait_until(lambda: (it := member(well, name))["state"] == "live" and not it["controller"], "a plain member")
    check_named(name, sick, well, "is slow")


def test_maintenance_works_without_the_disk_and_no_publish_fails(cluster):
    name, sick, well = make_leader(cluster, "member")
    with Load(cluster, "orders") as load:
        load.wait_for_progress(well)
        delay_syncs(sick, HUNG)
        well.admin("cluster", "maintenance", "on", name)
        wait_until(lambda: orders(well)["leader"] != name, "another leader")
        load.wait_for_progress(well)
    load.check_stored(well.values("orders"))


def test_no_leadership_moves_when_all_disks_are_slow(cluster):
    _, leader, _ = make_leader(cluster, "member")
    before = leader.shown("partitions", "explain", "orders", "0")
    for server in cluster:
        delay_syncs(server, SLOW)
    # The controller answers no heartbeat while it stores this.
    leader.admin("cluster", "moves", "limit", "1MiB")
    # These take longer than it takes to mark one slow disk.
    for _ in range(9):
        leader.admin("publish", "orders", "x")
    assert all("the disk is slow" in server.logged() for server in cluster)
    assert not any("broker is fenced broker=" in server.logged() for server in cluster)
    assert [readiness(server).status_code for server in cluster] == [200] * 3
    assert leader.shown("partitions", "explain", "orders", "0")["leader_epoch"] == before["leader_epoch"]


def test_a_single_server_names_its_disk_and_goes_on_but_does_not_blame_it_for_a_pause(new_server, library):
    server = new_server(settings={"clustering.disk.timeout": "3s"})
    preload(server, library)
    server.start()
    server.create("orders")
    server.admin("publish", "orders", "first")
    delay_syncs(server, HUNG)
    server.admin("publish", "orders", "during", "--ack", "none")
    server.process.send_signal(signal.SIGSTOP)
    # The length of the pause is the input of this test.
    time.sleep(4)
    server.process.send_signal(signal.SIGCONT)
    assert readiness(server).status_code == 200

    wait_until(lambda: "hangs" in readiness(server).text, "a server that names its disk")
    assert server.try_admin("cluster", "health").returncode != 0
    assert server.admin("subscribe", "orders", "--limit", "1", "--values") == b"first\n"
    delay_syncs(server, 0)
    server.admin("publish", "orders", "after")
    assert server.values("orders") == ["first", "during", "after"]
