"""A stream that removes single messages, together with the other features that read, store or move messages."""

import httpx
import pytest
from orders_stream import HOUR, QUEUE, SECOND, UNAVAILABLE, mirror, offsets
from server import PLAIN_HTTP, run, wait_until

CLEANS_OFTEN = {"streams.cleaner.interval": "1s"}


def fill(orders):
    """Leaves the messages `new` and `last`. Each other one goes in another way."""
    orders.create(max_msgs_per_subject=2, allow_rollup_hdrs=True, allow_msg_ttl=True)
    for subject, body in [("a", "replaced"), ("a", "rolled up"), ("b", "deleted"), ("c", "purged"), ("a", "rolled up")]:
        orders.publish(subject=f"orders.{subject}", body=body)
    orders.publish(subject="orders.d", body="expired", headers=[("Nats-TTL", "1s")])
    orders.publish(subject="orders.a", body="new", headers=[("Nats-Rollup", "sub")])
    orders.publish(subject="orders.e", body="last")
    orders.call("STREAM.MSG.DELETE.ORDERS", {"seq": 3})
    orders.call("STREAM.PURGE.ORDERS", {"filter": "orders.c"})
    wait_until(lambda: orders.state()[0] == 2, "the expiry")
    return orders.state()


def stored_bytes(server):
    """What the files of the server have, unless one of them has just been replaced."""
    try:
        return b"".join(path.read_bytes() for path in (server.directory / "data").rglob("*") if path.is_file())
    except FileNotFoundError:
        return stored_bytes(server)


@pytest.mark.parametrize("end", [None, "stop", "kill"])
def test_no_protocol_gets_a_removed_message(server, orders_at, tmp_path, end):
    state = fill(orders_at(server))
    if end:
        getattr(server, end)()
        server.start()
    assert server.values("ORDERS") == ["new", "last"]
    assert run("kcat", "-b", server.kafka, "-C", "-t", "ORDERS", "-e").decode().split() == ["new", "last"]
    page = httpx.get(f"{server.url}/v1/streams/ORDERS/messages?from=0", **PLAIN_HTTP).json()
    assert [message["key"] for message in page["messages"]] == ["orders.a", "orders.e"]
    assert b"rows: 2," in server.admin("export", "ORDERS", "--to", tmp_path / "export")
    orders = orders_at(server)
    assert orders.state() == state
    orders.add_consumer()
    assert [message.payload for message in orders.take(2)] == [b"new", b"last"]


def test_a_raised_limit_brings_no_message_back(server, orders_at):
    orders = orders_at(server).create(max_msgs_per_subject=1)
    *_, last = orders.publish(3)
    orders.update(max_msgs_per_subject=-1)
    server.crash_and_start()
    assert orders_at(server).state() == (1, last, last)


def test_an_erased_message_leaves_all_files(new_server, orders_at):
    server = new_server()
    server.configure(CLEANS_OFTEN)
    server.start()
    orders = orders_at(server).create()
    orders.publish(body="before")
    orders.publish(subject="orders.confidential", body="confidential")
    orders.publish(body="after")
    assert b"confidential" in stored_bytes(server)
    orders.call("STREAM.MSG.DELETE.ORDERS", {"seq": 2})
    wait_until(lambda: b"confidential" not in stored_bytes(server), "the erasure")
    server.crash_and_start()
    assert server.values("ORDERS") == ["before", "after"]


def test_overwritten_values_leave_the_disk(server, orders_at):
    orders = orders_at(server).create(max_msgs_per_subject=1)
    orders.publish(subject="orders.first", body="kept")
    orders.publish(200, body="x" * 200_000)

    def log_bytes():
        return sum(row["bytes"] for row in server.shown("streams", "list") if row["name"] == "ORDERS")

    wait_until(lambda: log_bytes() < 20_000_000, "a cleaning")
    assert [len(value) for value in server.values("ORDERS")] == [4, 200_000]


@pytest.mark.parametrize("flags", [[], ["--copy"], ["--as", "COPY"]])
def test_a_restore_brings_no_removed_message_back(start_with_store, archive, orders_at, flags):
    old = start_with_store("old")
    state = fill(orders_at(old))
    old.admin("backup", "create", "monday")
    old.kill()
    new = start_with_store("new")
    new.admin("restore", "--from", archive, "--backup", "monday", "--streams", "ORDERS", "--yes", *flags)
    assert new.values("COPY" if "COPY" in flags else "ORDERS") == ["new", "last"]
    if "COPY" not in flags:
        assert orders_at(new).state() == state


@pytest.mark.parametrize("retention", ["workqueue", "interest"])
def test_a_restore_has_the_unfinished_jobs(start_with_store, archive, orders_at, retention):
    old = start_with_store("old")
    orders = orders_at(old).create(retention=retention)
    orders.add_consumer()
    orders.publish(4)
    first, _, third = orders.take(3)
    orders.settle(first)
    orders.settle(third)
    old.admin("backup", "create", "monday")
    old.kill()
    new = start_with_store("new")
    new.admin("restore", "--from", archive, "--backup", "monday", "--yes")
    orders = orders_at(new)
    assert sorted(orders.work(2)) == [2, 4]
    wait_until(lambda: orders.state()[0] == 0, "the removal")


def test_a_mirror_removes_what_its_source_does_and_goes_on_after_a_switch(linked, orders_at):
    eu, us = linked
    orders = orders_at(eu)
    copy = mirror(us, orders_at, fill(orders))
    assert us.values("ORDERS") == ["new", "last"]
    orders.call("STREAM.PURGE.ORDERS", {"filter": "orders.e"})
    wait_until(lambda: us.values("ORDERS") == ["new"], "the mirror")
    assert "mirror" in copy.try_call("STREAM.PURGE.ORDERS", {"filter": "orders.a"})["error"]["description"]
    us.admin("links", "switch", "ORDERS", "--link", "eu")
    copy.publish(subject="orders.a", body="switched", headers=[("Nats-Rollup", "sub")])
    for server in linked:
        wait_until(lambda server=server: server.values("ORDERS") == ["switched"], "the rollup")


def test_an_interest_stream_keeps_the_messages_that_come_between_a_switch_and_its_consumers(linked, orders_at):
    eu, us = linked
    orders = orders_at(eu).create(retention="interest")
    orders.add_consumer()
    orders.publish()
    copy = mirror(us, orders_at, (1, 1, 1))
    us.admin("links", "switch", "ORDERS", "--link", "eu")
    copy.publish()
    copy.add_consumer("monitor", deliver_policy="new")
    copy.add_consumer()
    assert copy.unfinished() == 2
    copy.work(2)
    wait_until(lambda: copy.state()[0] == 0, "the removal")


def test_a_mirror_keeps_what_its_source_has_purged_as_a_whole(linked, orders_at):
    eu, us = linked
    orders = orders_at(eu)
    mirror(us, orders_at, fill(orders))
    orders.call("STREAM.PURGE.ORDERS")
    [sequence] = orders.publish(subject="orders.f", body="deleted")
    orders.call("STREAM.MSG.DELETE.ORDERS", {"seq": sequence})
    orders.publish(subject="orders.g", body="later")
    wait_until(lambda: "later" in us.values("ORDERS"), "the mirror")
    assert us.values("ORDERS") == ["new", "last", "later"]


def test_a_new_replica_of_a_compacted_stream_has_no_removed_message(cluster, orders_at):
    orders = orders_at(cluster.a)
    state = fill(orders)
    leader = orders.call("STREAM.INFO.ORDERS")["cluster"]["leader"]
    target = min(set("abc") - {leader})
    cluster.a.admin("partitions", "assign", "ORDERS", "0", target)
    wait_until(lambda: orders.call("STREAM.INFO.ORDERS")["cluster"].get("leader") == target, "the move")
    assert orders.state() == state
    assert cluster.a.values("ORDERS") == ["new", "last"]


def test_a_work_queue_keeps_exactly_its_unfinished_jobs_through_a_crash(server, orders_at):
    orders = orders_at(server).create(retention="workqueue")
    orders.add_consumer(filter_subject="orders.eu", max_deliver=1)
    orders.publish(subject="orders.us")
    orders.publish(3)
    done, failed, _open = orders.take(3)
    orders.settle(done)
    orders.settle(failed, "-NAK")
    server.crash_and_start()
    orders = orders_at(server)
    wait_until(lambda: offsets(server) == [0, 2, 3], "the removal of the finished job")
    orders.call("CONSUMER.DELETE.ORDERS.billing")
    orders.add_consumer("successor")
    assert orders.work(3, "successor") == [1, 3, 4]
    wait_until(lambda: not offsets(server), "the removal of all jobs")
    assert server.shown("queues", "describe", "$JS/ORDERS/successor")["partitions"][0]["backlog"] == 0


def test_an_interest_stream_waits_for_each_consumer(server, orders_at):
    orders = orders_at(server).create(retention="interest")
    orders.publish(body="for nobody")
    orders.add_consumer()
    orders.add_consumer("shipping", filter_subject="orders.eu")
    orders.publish(body="for both")
    orders.publish(subject="orders.us", body="for billing")
    orders.work(2)
    wait_until(lambda: server.values("ORDERS") == ["for both"], "the removal")
    server.admin("queues", "delete", "$JS/ORDERS/shipping", "--yes")
    wait_until(lambda: not server.values("ORDERS"), "the removal without the consumer")


@pytest.mark.parametrize("limit", [{"max_msgs": 3}, {"max_bytes": 150}, {"max_msgs_per_subject": 3}])
def test_finished_and_unmatched_messages_push_no_needed_one_over_a_limit(server, orders_at, limit):
    orders = orders_at(server).create(retention="interest", **limit)
    orders.add_consumer(filter_subject="orders.eu")
    orders.publish(body="slow")
    orders.take(1)
    for _ in range(10):
        orders.publish(body="quick")
        orders.work(1)
        orders.publish(3, subject="orders.us")
    wait_until(lambda: server.values("ORDERS") == ["slow"], "the removal of the others")
    for body in ["new 1", "new 2", "new 3", "new 4"]:
        orders.publish(body=body)
    wait_until(lambda: server.values("ORDERS") == ["new 2", "new 3", "new 4"], "the limit")


@pytest.mark.parametrize("limit", [{"max_msgs": 2}, {"max_msgs_per_subject": 2, "discard_new_per_subject": True}])
def test_an_ack_makes_room_in_a_full_work_queue_at_once(server, orders_at, limit):
    orders = orders_at(server).create(retention="workqueue", discard="new", **limit)
    orders.add_consumer()
    orders.publish(2)
    for turn in range(10):
        assert orders.try_publish()["error"]["err_code"] == 10077
        orders.work(2)
        # Publishes that are sent together keep their order while the first one waits.
        inboxes = [orders.client.ask("orders.eu", f"{turn}{letter}") for letter in "abc"]
        assert ["error" in orders.client.next(inbox).json() for inbox in inboxes] == [False, False, True]
    assert server.values("ORDERS") == ["9a", "9b"]


def test_unmatched_messages_of_a_burst_take_no_room_from_a_needed_one(server, orders_at):
    orders = orders_at(server).create(retention="interest", discard="new", max_msgs=3)
    orders.add_consumer(filter_subject="orders.eu")
    inboxes = [orders.client.ask(subject, "order") for subject in ["orders.us"] * 3 + ["orders.eu"]]
    # On a busy machine, a publish may be told to come again.
    assert orders.client.next(inboxes[-1]).json().get("error", {}).get("err_code") in {None, UNAVAILABLE}


def test_a_change_from_interest_to_limits_keeps_the_needed_messages(server, orders_at):
    orders = orders_at(server).create(retention="interest", max_msgs=3)
    orders.add_consumer(filter_subject="orders.eu")
    config = orders.config()
    orders.publish(body="needed")
    orders.publish(5, subject="orders.us")
    orders.call("STREAM.UPDATE.ORDERS", config | {"retention": "limits"})
    assert server.values("ORDERS") == ["needed"]


def test_a_dead_letter_of_a_work_queue_can_be_replayed(server, orders_at):
    orders = orders_at(server).create(retention="workqueue")
    orders.add_consumer()
    server.create("dead")
    server.admin("queues", "alter", QUEUE, "--dead-letter", "dead")
    orders.publish(body="hard")
    orders.settle(*orders.take(1), "+TERM")
    wait_until(lambda: server.values("dead") == ["hard"] and not offsets(server), "the dead letter")
    server.admin("queues", "replay", QUEUE, "--publish", "--yes")
    assert [message.payload for message in orders.take(1)] == [b"hard"]


def test_a_removed_message_frees_its_place_among_those_that_wait_for_acks(server, orders_at):
    orders = orders_at(server).create()
    orders.add_consumer(max_ack_pending=1, ack_wait=HOUR)
    orders.publish(2)
    orders.take(1)
    orders.call("STREAM.MSG.DELETE.ORDERS", {"seq": 1})
    assert orders.work(1) == [2]


def test_an_expired_key_can_be_created_again(server, orders_at):
    orders = orders_at(server).create(max_msgs_per_subject=1, max_age=SECOND)
    is_missing = [("Nats-Expected-Last-Subject-Sequence", "0")]
    orders.publish(headers=is_missing)
    wait_until(lambda: "error" not in orders.try_publish(headers=is_missing), "the expiry")
