"""Shared subscriptions."""

import pytest
from devices import HOUR, V3, numbered
from server import wait_until

JOBS = "$share/workers/jobs/+"


@pytest.fixture
def standby(server, new_server):
    """A second cluster, with a link in each direction."""
    standby = new_server("standby")
    standby.start()
    server.admin("links", "add", "standby", "--servers", standby.grpc)
    standby.admin("links", "add", "plant", "--servers", server.grpc)
    return standby


def test_each_group_gets_each_message_once(server, connect, new_device):
    writer = connect(server).publish("jobs/a", "before the subscription", retain=True)
    slow = new_device(manual_ack=True).connect(server, ReceiveMaximum=1).subscribe(JOBS)
    auditor = connect(server)
    assert auditor.try_subscribe("$share/auditors/jobs/+", 2) == 1
    writer.publish("jobs/a", "held")
    assert slow.payloads(1) == auditor.payloads(1) == ["held"]

    quick = connect(server, version=V3).subscribe(JOBS)
    writer.publish("other", *numbered(100, 200)).publish("jobs/b", *numbered(100))
    for member in [quick, auditor]:
        assert sorted(member.payloads(100), key=int) == numbered(100)
    slow.vanish()
    assert quick.receive() == ("jobs/a", "held")


def test_idle_members_share_the_work(server, connect):
    members = [connect(server).subscribe(JOBS) for _ in range(3)]
    writer = connect(server)
    for number in numbered(60):
        writer.publish("jobs/a", number)
    wait_until(lambda: sum(member.messages.qsize() for member in members) >= 60, "all jobs")
    shares = [member.payloads(member.messages.qsize()) for member in members]
    assert all(shares)
    assert sorted((job for share in shares for job in share), key=int) == numbered(60)


def test_the_queue_lasts_as_long_as_a_subscription(server, connect):
    worker = connect(server, "worker", keep=HOUR).subscribe(JOBS).disconnect()
    connect(server).publish("jobs/a", "while away")
    assert server.listed("worker", server=None)["lag"] is None
    server.crash_and_start()
    assert worker.resume(server).payloads(1) == ["while away"]
    assert len(server.shown("queues", "list")) == 1
    worker.unsubscribe(JOBS)
    wait_until(lambda: not server.shown("queues", "list"), "the removal of the queue")


def test_the_queue_of_an_absent_member_cannot_be_deleted(server, connect):
    worker = connect(server, "worker", keep=HOUR).subscribe(JOBS).disconnect()
    connect(server).publish("jobs/a", "skipped")
    assert "`queues seek`" in server.try_admin("queues", "delete", JOBS, "--yes").stderr
    server.admin("queues", "seek", JOBS, "--to", "end", "--yes")
    connect(server).publish("jobs/a", "kept")
    assert worker.resume(server).payloads(1) == ["kept"]


@pytest.mark.parametrize("failover", [["switch"], ["takeover", "--yes"]])
def test_a_link_neither_copies_the_queue_nor_stops_it_at_a_failover(server, standby, connect, failover):
    worker = connect(server).subscribe(JOBS)
    server.admin("queues", "create", "ordinary", "--stream", "mqtt")
    standby.admin("links", "mirror", "plant", "mqtt")
    copies = wait_until(lambda: standby.shown("queues", "list"), "the copy of the ordinary queue")
    assert [copy["queue"] for copy in copies] == ["ordinary"]

    standby_worker = connect(standby).subscribe(JOBS)
    connect(server).publish("jobs/a", "before")
    assert worker.payloads(1) == standby_worker.payloads(1) == ["before"]

    report = standby.admin("links", *failover, "mqtt", "--link", "plant")
    assert b"ordinary" in report
    assert b"$share" not in report + standby.admin("links", "status")
    connect(standby).publish("jobs/a", "after")
    assert worker.payloads(1) == standby_worker.payloads(1) == ["after"]


def test_a_link_is_not_ready_while_a_failover_would_lose_jobs_of_a_shared_subscription(server, standby, connect):
    connect(server, "worker", keep=HOUR).subscribe(JOBS).vanish()
    connect(server).publish("jobs/a", *numbered(3))
    standby.admin("links", "mirror", "plant", "mqtt")
    wait_until(lambda: len(standby.values("mqtt")) == 3, "the copies")

    def check():
        return standby.try_admin("links", "check")

    assert check().returncode == 1
    assert f"`{JOBS}` of the source is not copied, so it would lose up to 3 jobs" in check().stdout
    assert "--force" in standby.try_admin("links", "switch", "mqtt").stderr

    connect(standby, "worker", keep=HOUR).subscribe(JOBS).vanish()
    assert "began here after up to 3 unfinished jobs" in check().stdout
    connect(server).publish("jobs/a", "in both")
    assert len(connect(server, "worker", keep=HOUR).payloads(4)) == 4
    wait_until(lambda: "has done up to 1 jobs that members here would do again" in check().stdout, "the repeated job")
    assert check().returncode == 0


def test_a_pattern_does_not_publish_stray_dead_letters(server, standby, connect):
    # The session keeps the queue from being deleted after the restart.
    connect(server, "worker", keep=HOUR).subscribe(JOBS)
    server.admin("queues", "alter", JOBS, "--dead-letter", "mqtt-dead")
    standby.admin("links", "mirror", "plant", "mqtt*")
    wait_until(lambda: standby.admin("links", "status").count(b"copying") == 2, "both mirrors")

    server.kill()
    standby.admin("links", "takeover", "mqtt*", "--yes")
    standby.kill()
    server.start()
    server.admin("publish", "mqtt-dead", "letter")
    standby.start()
    wait_until(lambda: server.admin("links", "status").count(b"copying") == 2, "the rejoin")

    assert "mqtt-dead  1 strays are left" in server.try_admin("links", "strays", "mqtt*", "--publish").stdout
    assert standby.values("mqtt-dead") == []


def test_a_group_follows_a_new_stream(server, connect):
    worker = connect(server).subscribe(JOBS)
    server.create("mqtt.jobs")
    assert worker.publish("jobs/a", "first").payloads(1) == ["first"]
