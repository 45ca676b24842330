"""A JetStream stream together with the other features that store, move or delete messages."""

import base64
import json
import time

import httpx
import pytest
from server import PLAIN_HTTP, run, wait_until

SECOND = 10**9
HOUR = 3600 * SECOND
UNAVAILABLE = 10008
QUEUE = "$JS/ORDERS/billing"


class Orders:
    """A client of the stream `ORDERS`. No message comes again because a test is slow."""

    def __init__(self, client):
        self.client = client

    def try_call(self, name, body=b""):
        """Repeats a call while the stream has no leader, or its index is being built."""

        def attempt():
            answer = self.client.try_call(name, body)
            return answer.get("error", {}).get("err_code") != UNAVAILABLE and answer

        return wait_until(attempt, name)

    def call(self, name, body=b""):
        answer = self.try_call(name, body)
        assert "error" not in answer, answer
        return answer

    def create(self, **config):
        self.call("STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.>"]} | config)
        return self

    def update(self, **changes):
        self.call("STREAM.UPDATE.ORDERS", self.config() | changes)

    def add_consumer(self, name="billing", **config):
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": HOUR} | config
        self.call(f"CONSUMER.CREATE.ORDERS.{name}", {"stream_name": "ORDERS", "config": config})

    def try_publish(self, body="order", subject="orders.eu", headers=()):
        """Repeats a publish that has found no leader, as the libraries do."""

        def attempt():
            answer = self.client.request(subject, body, headers)
            return not answer.status and answer.json().get("error", {}).get("err_code") != UNAVAILABLE and answer.json()

        return wait_until(attempt, "a leader")

    def publish(self, count=1, **message):
        """Returns the sequences."""
        answers = [self.try_publish(**message) for _ in range(count)]
        assert not any("error" in answer for answer in answers), answers
        return [answer["seq"] for answer in answers]

    def take(self, count, consumer="billing"):
        pull = self.client.ask(f"$JS.API.CONSUMER.MSG.NEXT.ORDERS.{consumer}", {"batch": count, "expires": HOUR})
        messages = [self.client.next(pull) for _ in range(count)]
        assert not any(message.status for message in messages), messages
        return messages

    def settle(self, message, outcome="+ACK"):
        assert self.client.request(message.reply, outcome).status == ""

    def work(self, count, consumer="billing"):
        """Takes and acks so many messages, and returns their sequences."""
        messages = self.take(count, consumer)
        for message in messages:
            self.settle(message)
        return [message.numbers()["stream_seq"] for message in messages]

    def config(self):
        return self.call("STREAM.INFO.ORDERS")["config"]

    def state(self):
        """The number of messages, and the first and the last sequence."""
        state = self.call("STREAM.INFO.ORDERS")["state"]
        return state["messages"], state["first_seq"], state["last_seq"]

    def unfinished(self, consumer="billing"):
        info = self.call(f"CONSUMER.INFO.ORDERS.{consumer}")
        return info["num_pending"] + info["num_ack_pending"]


@pytest.fixture
def orders_at(connect):
    return lambda server: Orders(connect(server.nats))


@pytest.fixture
def orders(server, orders_at):
    """An empty stream with the consumer `billing`."""
    orders = orders_at(server).create()
    orders.add_consumer()
    return orders


@pytest.fixture
def archive(tmp_path):
    (tmp_path / "archive").mkdir()
    return tmp_path / "archive"


@pytest.fixture
def start_with_store(new_server, archive):
    def start(name, settings=None):
        server = new_server(name)
        server.configure({"storage.tiered.remote.type": "local", "storage.tiered.remote.path": archive})
        server.configure(settings or {})
        server.start()
        return server

    return start


@pytest.fixture
def linked(new_server):
    """Two clusters of one server, each with a link to the other."""
    eu, us = new_server("eu"), new_server("us")
    eu.start()
    us.start()
    us.admin("links", "add", "eu", "--servers", eu.grpc)
    eu.admin("links", "add", "us", "--servers", us.grpc)
    return eu, us


def offsets(server):
    return [message["offset"] for message in server.messages("ORDERS")]


def refusal(server, *command):
    result = server.try_admin("--timeout", "5m", *command)
    assert result.returncode == 1, result
    return result.stderr


def post(server, subject):
    headers = {"X-Liftbridge-Key-Field": "to"}
    return httpx.post(f"{server.url}/v1/streams/ORDERS/publish", json={"to": subject}, headers=headers, **PLAIN_HTTP)


def mirror(us, orders_at, state):
    """Returns a client of the mirror when that has the state."""
    us.admin("links", "mirror", "eu", "ORDERS")
    copy = orders_at(us)
    wait_until(lambda: "error" not in copy.try_call("STREAM.INFO.ORDERS") and copy.state() == state, "the mirror")
    return copy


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
