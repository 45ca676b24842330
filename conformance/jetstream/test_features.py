"""A JetStream stream together with the other features that store, move or delete messages."""

import base64
import json
import time

import httpx
import pytest
from orders_stream import HOUR, QUEUE, SECOND, mirror, offsets, post, refusal
from server import PLAIN_HTTP, run, wait_until


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_acks_limits_and_ids_outlast_a_restart(server, orders, orders_at, end):
    orders.update(max_msgs=4, duplicate_window=HOUR)
    orders.publish(5)
    orders.publish(headers=[("Nats-Msg-Id", "last")])
    assert orders.work(2) == [3, 4]
    getattr(server, end)()
    server.start()
    orders = orders_at(server)
    assert orders.try_publish(headers=[("Nats-Msg-Id", "last")]) == {"stream": "ORDERS", "seq": 6, "duplicate": True}
    orders.update(max_msgs=100)
    assert orders.state() == (4, 3, 6)
    assert orders.work(2) == [5, 6]
    assert orders.unfinished() == 0


def test_an_emptied_stream_keeps_its_sequence_over_crashes(server, orders, orders_at):
    orders.publish(3)
    orders.update(max_age=SECOND // 10, duplicate_window=SECOND // 10)
    wait_until(lambda: orders.state() == (0, 4, 3), "the messages to expire")
    server.crash_and_start()
    server.crash_and_start()
    orders = orders_at(server)
    orders.update(max_age=0)
    assert orders.publish() == [4]
    assert orders.work(1) == [4]


def test_all_protocols_share_the_messages_and_the_limits(server, orders, tmp_path):
    orders.update(max_msgs=4)
    orders.publish(3)
    server.admin("publish", "ORDERS", "order", "--key", "orders.grpc")
    post(server, "orders.http").raise_for_status()
    run("kcat", "-b", server.kafka, "-P", "-t", "ORDERS", "-K", ":", input=b"orders.kafka:order\n")
    subjects = ["orders.eu", "orders.grpc", "orders.http", "orders.kafka"]
    assert orders.state() == (4, 3, 6)
    assert [message.subject for message in orders.take(4)] == subjects
    wait_until(lambda: offsets(server) == [2, 3, 4, 5], "the limit to hold for gRPC")
    assert run("kcat", "-b", server.kafka, "-C", "-t", "ORDERS", "-e", "-f", "%k ").decode().split() == subjects
    assert run("kcat", "-b", server.kafka, "-Q", "-t", "ORDERS:0:1").split()[-1] == b"2"
    page = httpx.get(f"{server.url}/v1/streams/ORDERS/messages?from=0", **PLAIN_HTTP).json()
    assert [message["key"] for message in page["messages"]] == subjects
    assert b"rows: 4," in server.admin("export", "ORDERS", "--to", tmp_path / "export")


def test_other_protocols_cannot_break_the_rules_of_the_stream(server, orders):
    orders.update(max_msgs=1, discard="new")
    for flags in [[], ["--key", "invoices.eu"], ["--key", "orders..eu"]]:
        assert "one of its subjects" in refusal(server, "publish", "ORDERS", "order", *flags)
    assert post(server, "invoices.eu").status_code == 400
    assert "no transactions" in refusal(server, "publish", "ORDERS", "order", "--key", "orders.eu", "--transaction")
    assert orders.publish() == [1]
    assert "maximum messages" in refusal(server, "publish", "ORDERS", "order", "--key", "orders.eu")
    assert orders.state() == (1, 1, 1)


def test_commands_cannot_change_what_jetstream_decides(server, orders):
    for change in [
        "--retention-max-messages 1",
        "--unset retention-max-age",
        "--compact-enabled true",
        "--auto-pause-time 1s",
        "--duplicate-window 0",
        "--sync never",
        "--partitions 2",
    ]:
        assert "JetStream" in refusal(server, "streams", "alter", "ORDERS", *change.split())
    for change in ["--lock 7s", "--tries 9", "--order key"]:
        assert "nats consumer edit" in refusal(server, "queues", "alter", QUEUE, "--yes", *change.split())
    assert "JetStream" in refusal(server, "queues", "create", "$JS/ORDERS/other", "--streams", "ORDERS")


def test_the_defaults_of_the_server_do_not_apply(new_server, orders_at):
    server = new_server()
    server.configure({"streams.retention.max.messages": 2, "streams.retention.max.age": "1s"})
    server.configure({"streams.cleaner.interval": "1s", "streams.segment.max.bytes": "1KiB"})
    server.configure({"streams.compact.enabled": "true", "streams.auto.pause.time": "1s"})
    server.configure({"streams.concurrency.control": "true"})
    server.start()
    orders = orders_at(server).create()
    orders.publish(20, body="x" * 500)
    # A younger stream that loses its message shows that retention has run.
    server.admin("streams", "create", "witness", "--auto-pause-time", "0", "--optimistic-concurrency-control", "false")
    server.admin("publish", "witness", "order")
    wait_until(lambda: not server.messages("witness"), "retention")
    assert orders.publish() == [21]
    assert offsets(server) == list(range(21))


def test_an_ordinary_stream_on_the_same_subjects_stays_apart(server, orders):
    server.admin("streams", "create", "plain", "--subject", "orders.>")
    assert orders.publish(2) == [1, 2]
    wait_until(lambda: len(server.messages("plain")) == 2, "the ordinary stream")
    assert orders.call("STREAM.NAMES")["streams"] == ["ORDERS"]
    for call in ["STREAM.PURGE.plain", "STREAM.DELETE.plain"]:
        assert orders.try_call(call)["error"]["code"] == 404
    orders.call("STREAM.DELETE.ORDERS")
    assert server.values("plain") == ["order", "order"]


def test_a_schema_check_and_encryption_outlast_an_update(new_server, orders_at, tmp_path):
    keys, schema = tmp_path / "keys", tmp_path / "order.json"
    keys.write_text(f"first {'ab' * 32}\n")
    keys.chmod(0o600)
    schema.write_text(json.dumps({"type": "object", "required": ["card"]}))
    server = new_server()
    server.configure({"encryption.key.file": keys})
    server.start()
    orders = orders_at(server).create()
    server.admin("schemas", "put", "ORDERS-value", schema)
    server.admin("streams", "alter", "ORDERS", "--schema-check", "plain", "--encryption", "true")
    orders.update(max_msgs=10)
    assert "ORDERS-value" in orders.try_publish("{}")["error"]["description"]
    assert orders.publish(body='{"card":"confidential"}', subject="orders.confidential") == [1]
    server.kill()
    files = [path for path in (server.directory / "data").rglob("*") if path.is_file()]
    assert not [path for path in files if b"confidential" in path.read_bytes()]
    server.start()
    stored = orders_at(server).call("STREAM.MSG.GET.ORDERS", {"last_by_subj": "orders.confidential"})
    assert base64.b64decode(stored["message"]["data"]) == b'{"card":"confidential"}'


def test_the_index_is_rebuilt_from_the_archive(start_with_store, orders_at):
    server = start_with_store("server", {"storage.tiered.enabled": "true", "streams.cleaner.interval": "1s"})
    orders = orders_at(server).create(max_msgs=16)
    server.admin("streams", "alter", "ORDERS", "--local-retention", "1s", "--segment-max-bytes", "4KiB")
    orders.add_consumer(filter_subject="orders.us")
    for subject in ["orders.eu", "orders.us"] * 10:
        orders.publish(body="x" * 500, subject=subject)
    assert orders.work(2) == [6, 8]
    server.admin("archive", "upload")
    wait_until(lambda: b"from offset 20: empty" in server.admin("partitions", "explain", "ORDERS", "0"), "eviction")
    server.crash_and_start()
    orders = orders_at(server)
    assert orders.state() == (16, 5, 20)
    assert orders.unfinished() == 6
    assert orders.work(6) == [10, 12, 14, 16, 18, 20]
    orders.update(max_msgs=100)
    assert offsets(server) == list(range(4, 20))


@pytest.mark.parametrize("flags", [[], ["--copy"]])
def test_a_backup_has_the_limits_the_consumers_and_their_acks(start_with_store, archive, orders_at, flags):
    old = start_with_store("old")
    orders = orders_at(old).create(max_msgs=5)
    orders.add_consumer(max_deliver=7)
    orders.publish(7)
    orders.add_consumer("late", deliver_policy="new")
    third, _, fifth = orders.take(3)
    orders.settle(third)
    orders.settle(fifth)
    orders.publish()
    config, consumer = orders.config(), orders.call("CONSUMER.INFO.ORDERS.billing")["config"]
    old.admin("backup", "create", "monday")
    old.kill()

    new = start_with_store("new")
    new.admin("restore", "--from", archive, "--backup", "monday", "--yes", *flags)
    orders = orders_at(new)
    assert (orders.config(), orders.state()) == (config, (5, 4, 8))
    assert orders.call("CONSUMER.INFO.ORDERS.billing")["config"] == consumer
    assert sorted(orders.work(4)) == [4, 6, 7, 8]
    assert orders.work(1, "late") == [8]
    assert orders.publish() == [9]
    assert orders.state() == (5, 5, 9)


def test_a_restore_lifts_an_age_limit_that_would_remove_its_messages(start_with_store, archive, orders_at):
    server = start_with_store("server")
    orders = orders_at(server).create(max_age=5 * SECOND)
    orders.publish(2)
    server.admin("backup", "create", "monday")
    if orders.state()[0] < 2:
        pytest.skip("the messages have expired during the backup")
    # A restore lifts the limit only if the messages are clearly older.
    time.sleep(7)
    orders.call("STREAM.DELETE.ORDERS")
    server.admin("restore", "--from", archive, "--backup", "monday", "--streams", "ORDERS", "--yes")
    assert (orders.config()["max_age"], orders.state()) == (0, (2, 1, 2))


def test_a_mirror_goes_on_with_the_next_sequence_after_a_switch(linked, orders_at):
    eu, us = linked
    orders_at(eu).create(max_msgs=3).publish(5)
    copy = mirror(us, orders_at, (3, 3, 5))
    assert "error" in copy.try_publish()
    assert "mirror" in copy.try_call("STREAM.PURGE.ORDERS")["error"]["description"]
    copy.add_consumer()
    assert copy.work(3) == [3, 4, 5]
    us.admin("links", "switch", "ORDERS", "--link", "eu")
    assert copy.publish() == [6]
    assert copy.work(1) == [6]
    assert copy.state() == (3, 4, 6)
    # It is a mirror now, and hides nothing more by its own copy of the limits.
    former = orders_at(eu)
    wait_until(lambda: former.state() == (4, 3, 6), "the former source to follow")


def test_a_mirror_keeps_what_a_raised_limit_lets_its_source_keep(linked, orders_at):
    eu, us = linked
    orders = orders_at(eu).create(max_msgs=3)
    orders.publish(3)
    copy = mirror(us, orders_at, (3, 1, 3))
    orders.update(max_msgs=100)
    orders.publish(10)
    wait_until(lambda: copy.config()["max_msgs"] == 100 and copy.state()[-1] == 13, "the mirror")
    assert copy.state() == (13, 1, 13)


@pytest.fixture
def taken_over(linked, orders_at):
    """A former mirror with four messages, and room for five."""
    eu, us = linked
    orders_at(eu).create(max_msgs=5).publish(4)
    copy = mirror(us, orders_at, (4, 1, 4))
    eu.kill()
    us.admin("links", "takeover", "ORDERS", "--link", "eu", "--yes")
    return copy


def test_counts_are_exact_across_the_gap_of_a_takeover(taken_over):
    later = taken_over.publish(2)
    assert taken_over.state() == (5, 2, later[-1])
    taken_over.add_consumer()
    assert taken_over.unfinished() == 5
    assert taken_over.work(5) == [2, 3, 4, *later]


def test_a_purge_keeps_so_many_messages_across_the_gap_of_a_takeover(taken_over):
    later = taken_over.publish(2)
    assert taken_over.call("STREAM.PURGE.ORDERS", {"keep": 4})["purged"] == 1
    assert taken_over.state() == (4, 3, later[-1])


def test_a_consumer_follows_its_stream_to_other_servers(cluster, orders_at):
    orders = orders_at(cluster.a).create(max_msgs=4)
    orders.add_consumer()
    orders.publish(6)
    assert orders.work(2) == [3, 4]

    def holders():
        servers = orders.call("STREAM.INFO.ORDERS")["cluster"]
        return {servers["leader"], *(replica["name"] for replica in servers.get("replicas", []) if replica["current"])}

    target = min(set("abc") - holders())
    cluster.a.admin("partitions", "assign", "ORDERS", "0", target)
    wait_until(lambda: holders() == {target}, "the move")
    assert orders.state() == (4, 3, 6)
    assert orders.work(1) == [5]
    orders.update(num_replicas=3)
    wait_until(lambda: holders() == set("abc"), "three replicas")
    assert orders.publish() == [7]
    assert orders.work(2) == [6, 7]


def test_truncate_and_read_only(server, orders):
    orders.publish(4)
    server.admin("streams", "truncate", "ORDERS", "--before", "2", "--yes")
    wait_until(lambda: orders.state() == (2, 3, 4), "the truncation")
    server.admin("streams", "set-readonly", "ORDERS")
    assert "error" in orders.try_publish()
    assert orders.work(2) == [3, 4]
    server.admin("streams", "set-readonly", "ORDERS", "--off")
    assert orders.publish() == [5]
    assert orders.work(1) == [5]


@pytest.mark.parametrize("command", [["streams", "delete", "ORDERS"], ["queues", "delete", QUEUE]])
def test_a_deletion_ends_the_pulls_and_the_position(server, orders, command):
    orders.publish()
    orders.work(1)
    pull = orders.client.ask("$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing", {"batch": 1, "expires": HOUR})
    wait_until(lambda: orders.call("CONSUMER.INFO.ORDERS.billing")["num_waiting"], "the pull")
    server.admin(*command, "--yes")
    assert orders.client.next(pull).status == "409 Consumer Deleted"
    assert server.shown("queues", "list") == []
    orders.create().add_consumer()
    orders.publish()
    assert orders.work(1) == [1]


def test_dead_letters_are_kept_and_replayed(server, orders):
    server.create("dead")
    server.admin("queues", "alter", QUEUE, "--dead-letter", "dead")
    # An update through JetStream's API must keep the dead letter stream.
    orders.add_consumer(max_deliver=2)
    orders.publish(body="terminated")
    orders.publish(body="failed")
    for outcome in ["+TERM", "-NAK", "-NAK"]:
        orders.settle(*orders.take(1), outcome)
    wait_until(lambda: server.shown("queues", "describe", QUEUE)["partitions"][0]["dead"] == 2, "the dead letters")
    assert sorted(server.values("dead")) == ["failed", "terminated"]
    assert orders.unfinished() == 0
    server.admin("queues", "replay", QUEUE, "--yes")
    assert sorted(orders.work(2)) == [1, 2]
    assert orders.state() == (2, 1, 2)


def test_a_seek_moves_the_consumer(server, orders):
    orders.publish(4)
    server.admin("queues", "seek", QUEUE, "--to", "end", "--yes")
    assert orders.unfinished() == 0
    server.admin("queues", "seek", QUEUE, "--to", "2", "--yes")
    assert orders.unfinished() == 2
    assert orders.work(2) == [3, 4]


def test_a_delayed_message_outlasts_a_crash_and_holds_up_no_other(server, orders, orders_at):
    orders.publish(headers=[("Liftbridge-Delay", "1h")])
    orders.publish()
    assert orders.work(1) == [2]
    server.crash_and_start()
    orders = orders_at(server)
    orders.publish(headers=[("Liftbridge-Delay", "1")])
    assert orders.work(1) == [3]
    assert orders.unfinished() == 1


def test_a_disabled_api_leaves_the_stream_as_it_is(server, orders, orders_at, connect, tmp_path):
    orders.publish(3)
    orders.work(1)
    (tmp_path / "nats.conf").write_text("jetstream: disabled\n")
    server.stop()
    server.start("--embedded-nats-config", tmp_path / "nats.conf")
    client = connect(server.nats)
    assert not client.info.get("jetstream")
    for subject in ["$JS.API.STREAM.DELETE.ORDERS", "orders.eu"]:
        assert client.request(subject).status.startswith("503")
    assert offsets(server) == [0, 1, 2]
    server.stop()
    server.start()
    assert orders_at(server).work(2) == [2, 3]


def test_a_full_index_refuses_only_new_subjects(new_server, orders_at):
    server = new_server()
    server.configure({"limits.subjects.bytes": "1MiB"})
    server.start()
    orders = orders_at(server).create()
    subjects = [f"orders.{number:04}.{'x' * 900}" for number in range(1200)]
    orders.publish(subject=subjects[0])
    inboxes = [orders.client.ask(subject) for subject in subjects[1:]]
    stored = 1 + sum("error" not in orders.client.next(inbox).json() for inbox in inboxes)
    assert "limits.subjects.bytes" in orders.try_publish(subject=subjects[-1] + "y")["error"]["description"]
    assert orders.publish(subject=subjects[0]) == [stored + 1]
    assert 'liftbridge_limit_refused_total{limit="subjects"}' in httpx.get(f"{server.url}/metrics", **PLAIN_HTTP).text
    orders.call("STREAM.PURGE.ORDERS")
    wait_until(lambda: "error" not in orders.try_publish(subject=subjects[-1]), "room in the index")
