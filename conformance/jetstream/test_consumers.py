"""What depends on time or on slow clients. The tests wait for events, and assert only lower bounds of time."""

import base64
import socket
import time
from datetime import UTC, datetime, timedelta

import pytest
from server import GROWTH_MAX, MIB, wait_until

SECOND = 10**9
HOUR = 3600 * SECOND
SHORT = 0.3
# The server's timers count in milliseconds.
ROUNDING = 0.005
ADVISORIES = "$JS.EVENT.ADVISORY.CONSUMER"
HEARTBEAT, FLOW_QUESTION = "100 Idle Heartbeat", "100 FlowControl Request"
NEXT = "$JS.API.CONSUMER.MSG.NEXT.S"
# A consumer is a queue, or a position in the memory of a server.
KINDS = {"a queue": {}, "in memory": {"durable_name": None, "ack_policy": "none"}}
both_kinds = pytest.mark.parametrize("kind", KINDS.values(), ids=KINDS)


def nanos(seconds):
    return int(seconds * SECOND)


def stream_config(**fields):
    return {"name": "S", "subjects": ["s.>"]} | fields


@pytest.fixture
def client(server, connect):
    """A client of a server with the empty stream S."""
    client = connect(server.nats)
    client.call("STREAM.CREATE.S", stream_config())
    return client


def publish(client, count, payload="m"):
    for inbox in [client.ask("s.x", payload) for _ in range(count)]:
        assert "error" not in client.next(inbox).json()
        client.unsubscribe(inbox)


def add_consumer(client, name="c", **fields):
    config = {"name": name, "durable_name": name, "ack_policy": "explicit", "ack_wait": HOUR}
    config |= {"inactive_threshold": HOUR} | fields
    return client.call(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})


def pull(client, name="c", **request):
    return client.request(f"{NEXT}.{name}", {"batch": 1} | request)


def info(client, name="c"):
    return client.call(f"CONSUMER.INFO.S.{name}")


def state(client):
    return client.call("STREAM.INFO.S")["state"]


def sequence(message):
    return message.numbers()["stream_seq"]


def attempt(message):
    return sequence(message), message.numbers()["deliveries"]


def assert_passed(seconds, since):
    assert time.monotonic() - since >= seconds - ROUNDING


def assert_nothing_comes(client, seconds=SHORT):
    assert pull(client, expires=nanos(seconds)).status == "408 Request Timeout"


def next_message(client, subscription):
    """The next delivery to a subscriber that answers flow control."""
    while (message := client.next(subscription)).status:
        if message.reply:
            client.publish(message.reply)
    return message


def test_a_message_comes_again_after_ack_wait_and_a_late_ack_counts(client):
    publish(client, 1)
    add_consumer(client, ack_wait=nanos(SHORT))
    start = time.monotonic()
    first, second = pull(client), pull(client)
    assert_passed(SHORT, start)
    assert [attempt(first), attempt(second)] == [(1, 1), (1, 2)]
    assert second.numbers()["consumer_seq"] == 2
    client.request(first.reply, "+ACK")
    assert_nothing_comes(client, 2 * SHORT)
    assert info(client)["num_ack_pending"] == 0


def test_a_client_that_disconnects_keeps_its_message_until_ack_wait(server, client, connect):
    publish(client, 1)
    add_consumer(client, ack_wait=SECOND)
    other, start = connect(server.nats), time.monotonic()
    pull(other)
    other.close()
    assert attempt(pull(client)) == (1, 2)
    assert_passed(1, start)


def test_backoff_sets_the_wait_of_each_attempt_and_its_last_value_repeats(client):
    publish(client, 1)
    add_consumer(client, backoff=[nanos(0.1), nanos(0.5)])
    start = time.monotonic()
    for deliveries, seconds in enumerate([0, 0.1, 0.6, 1.1], 1):
        assert attempt(pull(client)) == (1, deliveries)
        assert_passed(seconds, start)


def test_a_nak_with_a_delay_lets_later_messages_pass(client):
    publish(client, 3)
    add_consumer(client)
    first, second = pull(client), pull(client)
    client.request(first.reply, f'-NAK {{"delay":{HOUR}}}')
    assert attempt(pull(client)) == (3, 1)
    start = time.monotonic()
    client.request(second.reply, f'-NAK {{"delay":{nanos(SHORT)}}}')
    assert attempt(pull(client)) == (2, 2)
    assert_passed(SHORT, start)


def test_work_in_progress_starts_ack_wait_again(client):
    publish(client, 1)
    add_consumer(client, ack_wait=SECOND)

    def is_extended():
        taken = time.monotonic()
        message = pull(client)
        time.sleep(0.4)
        extended = time.monotonic()
        client.publish(message.reply, "+WPI")
        info(client)
        was_in_time = time.monotonic() - taken < 1
        again = pull(client)
        if was_in_time:
            assert_passed(1, extended)
        client.publish(again.reply, "-NAK")
        return was_in_time

    wait_until(is_extended, "a `+WPI` that is in time")


def test_an_ack_can_ask_for_the_next_messages(client):
    publish(client, 3)
    add_consumer(client)
    inbox = client.ask(pull(client).reply, '+NXT {"batch":2}')
    assert [sequence(client.next(inbox)) for _ in range(2)] == [2, 3]
    wait_until(lambda: info(client)["ack_floor"]["stream_seq"] == 1, "the ack")


@pytest.fixture
def advisory(client):
    """Waits for an advisory of a kind, and checks that a stream stores it too."""
    client.call("STREAM.CREATE.DEAD", {"name": "DEAD", "subjects": [f"{ADVISORIES}.*.S.*"]})
    subscription = client.subscribe(f"{ADVISORIES}.*.S.*")

    def wait(kind):
        message = client.next(subscription)
        assert message.subject == f"{ADVISORIES}.{kind}.S.c"
        wait_until(lambda: client.call("STREAM.INFO.DEAD")["state"]["messages"] == 1, "the stored advisory")
        stored = client.call("STREAM.MSG.GET.DEAD", {"seq": 1})["message"]
        assert (stored["subject"], base64.b64decode(stored["data"])) == (message.subject, message.payload)
        fields = message.json()
        assert fields.pop("id") and fields.pop("timestamp")
        assert (fields.pop("stream"), fields.pop("consumer")) == ("S", "c")
        return fields

    return wait


@pytest.mark.parametrize("failure", ["a NAK", "no answer"])
def test_max_deliver_ends_the_attempts_with_an_advisory(client, advisory, failure):
    publish(client, 2)
    add_consumer(client, max_deliver=2, max_ack_pending=1, ack_wait=HOUR if failure == "a NAK" else nanos(SHORT))
    for deliveries in [1, 2]:
        message = pull(client)
        assert attempt(message) == (1, deliveries)
        if failure == "a NAK":
            client.request(message.reply, "-NAK")
    fields = advisory("MAX_DELIVERIES")
    assert fields == {"type": "io.nats.jetstream.advisory.v1.max_deliver", "stream_seq": 1, "deliveries": 2}
    assert attempt(pull(client)) == (2, 1)
    assert state(client)["messages"] == 2


def test_a_terminated_message_has_an_advisory_and_does_not_return(client, advisory):
    publish(client, 1)
    add_consumer(client)
    client.request(pull(client).reply, "+TERM no amount")
    numbers = {"stream_seq": 1, "consumer_seq": 1, "deliveries": 1}
    kind = "io.nats.jetstream.advisory.v1.terminated"
    assert advisory("MSG_TERMINATED") == {"type": kind, "reason": "no amount"} | numbers
    assert pull(client, no_wait=True).status == "404 No Messages"


def test_max_ack_pending_1_keeps_the_order_through_retries(client):
    publish(client, 3)
    add_consumer(client, max_ack_pending=1)
    inbox = client.ask(f"{NEXT}.c", {"batch": 9})
    for expected in [1, 2, 3]:
        for deliveries, answer in enumerate(["-NAK", f'-NAK {{"delay":{nanos(0.1)}}}', "+ACK"], 1):
            message = client.next(inbox)
            assert attempt(message) == (expected, deliveries)
            client.publish(message.reply, answer)


@both_kinds
def test_max_age_removes_messages_for_all_readers(server, client, kind):
    client.call("STREAM.UPDATE.S", stream_config(max_age=SECOND))
    add_consumer(client, **kind)
    start = time.monotonic()
    publish(client, 2)
    wait_until(lambda: state(client)["messages"] == 0, "the expiry")
    assert_passed(1, start)
    assert (state(client)["first_seq"], state(client)["last_seq"], state(client)["bytes"]) == (3, 2, 0)
    assert client.try_call("STREAM.MSG.GET.S", {"seq": 2})["error"]["err_code"] == 10037
    assert pull(client, no_wait=True).status == "404 No Messages"
    assert info(client)["num_pending"] == 0
    wait_until(lambda: server.values("S") == [], "the expiry for other protocols")


def test_an_expired_message_frees_its_place_in_max_ack_pending(client):
    publish(client, 1)
    add_consumer(client, max_ack_pending=1)
    pull(client)
    client.call("STREAM.UPDATE.S", stream_config(max_age=nanos(SHORT)))
    wait_until(lambda: info(client)["num_ack_pending"] == 0, "the expiry")


def test_a_message_id_is_forgotten_after_the_duplicate_window(client):
    client.call("STREAM.UPDATE.S", stream_config(duplicate_window=nanos(SHORT)))
    start = time.monotonic()
    wait_until(lambda: client.request("s.x", "m", [("Nats-Msg-Id", "a")]).json()["seq"] == 2, "the second copy")
    assert_passed(SHORT, start)


@pytest.mark.parametrize("has_crashed", [False, True], ids=["running", "after a crash"])
@pytest.mark.parametrize("limit", [{"max_msgs": 2}, {"max_bytes": 70}, {"max_age": nanos(SHORT)}], ids=str)
def test_a_raised_limit_brings_no_message_back(server, client, connect, limit, has_crashed):
    client.call("STREAM.UPDATE.S", stream_config(**limit))
    add_consumer(client)
    publish(client, 5)
    first = 6 if "max_age" in limit else 4
    wait_until(lambda: state(client)["first_seq"] == first, "the limit")
    client.call("STREAM.UPDATE.S", stream_config())
    if has_crashed:
        server.crash_and_start()
        client = connect(server.nats)
        wait_until(lambda: "error" not in client.try_call("STREAM.INFO.S"), "the index")
    publish(client, 1)
    assert (state(client)["first_seq"], state(client)["messages"]) == (first, 7 - first)
    assert client.try_call("STREAM.MSG.GET.S", {"seq": first - 1})["error"]["err_code"] == 10037
    assert sequence(pull(client)) == first
    assert [message["offset"] + 1 for message in server.messages("S")] == list(range(first, 7))


def exists(client, name="c"):
    return name in (client.call("CONSUMER.NAMES.S")["consumers"] or [])


@both_kinds
def test_an_inactive_consumer_is_deleted(client, kind):
    start = time.monotonic()
    add_consumer(client, inactive_threshold=SECOND, **kind)
    wait_until(lambda: not exists(client), "the deletion")
    assert_passed(1, start)


@both_kinds
@pytest.mark.parametrize("is_push", [False, True], ids=["a pull", "a subscriber"])
def test_a_waiting_client_keeps_its_consumer(client, kind, is_push):
    fields = kind | ({"deliver_subject": "to"} if is_push else {})
    add_consumer(client, **fields)
    subscription = client.subscribe("to") if is_push else client.ask(f"{NEXT}.c", {"batch": 2})
    wait_until(lambda: info(client).get("push_bound") or info(client)["num_waiting"], "the client")
    add_consumer(client, inactive_threshold=nanos(SHORT), **fields)
    # The deletion of another consumer shows that the server has looked for inactive ones.
    add_consumer(client, "idle", inactive_threshold=nanos(3 * SHORT), **kind)
    wait_until(lambda: not exists(client, "idle"), "the deletion of the idle consumer")
    assert exists(client)
    client.unsubscribe(subscription)
    wait_until(lambda: not exists(client), "the deletion")


@both_kinds
def test_a_pause_ends_by_itself(client, kind):
    publish(client, 1)
    add_consumer(client, **kind)
    until = datetime.now(UTC) + timedelta(seconds=1)
    client.call("CONSUMER.PAUSE.S.c", {"pause_until": until.isoformat()})
    assert sequence(pull(client)) == 1
    assert datetime.now(UTC) >= until - timedelta(seconds=ROUNDING)


@both_kinds
def test_a_waiting_pull_gets_heartbeats_and_then_learns_what_is_left(client, kind):
    publish(client, 2)
    add_consumer(client, **kind)
    start = time.monotonic()
    inbox = client.ask(f"{NEXT}.c", {"batch": 3, "expires": HOUR, "idle_heartbeat": nanos(SHORT)})
    assert [sequence(next_message(client, inbox)) for _ in range(2)] == [1, 2]
    for count in [1, 2]:
        heartbeat = client.next(inbox)
        assert_passed(count * SHORT, start)
        assert heartbeat.status == HEARTBEAT
        assert dict(heartbeat.headers) == {"Nats-Last-Consumer": "2", "Nats-Last-Stream": "2"}
    start = time.monotonic()
    end = pull(client, batch=7, max_bytes=500, expires=nanos(SHORT))
    assert_passed(SHORT, start)
    assert end.status == "408 Request Timeout"
    assert dict(end.headers) == {"Nats-Pending-Messages": "7", "Nats-Pending-Bytes": "500"}


@both_kinds
def test_an_idle_push_consumer_sends_heartbeats(client, kind):
    publish(client, 2)
    subscription, start = client.subscribe("to"), time.monotonic()
    add_consumer(client, deliver_subject="to", idle_heartbeat=nanos(SHORT), **kind)
    assert [sequence(next_message(client, subscription)) for _ in range(2)] == [1, 2]
    for count in [1, 2]:
        heartbeat = client.next(subscription)
        assert_passed(count * SHORT, start)
        assert (heartbeat.status, heartbeat.reply) == (HEARTBEAT, "")
        assert dict(heartbeat.headers) == {"Nats-Last-Consumer": "2", "Nats-Last-Stream": "2"}


@both_kinds
def test_flow_control_stops_deliveries_until_the_client_replies(client, kind):
    count = 100
    publish(client, count, bytes(MIB // 8))
    subscription = client.subscribe("to")
    add_consumer(client, deliver_subject="to", flow_control=True, idle_heartbeat=nanos(SHORT), **kind)
    received, questions = [], []

    def read_until_stalled():
        while "Nats-Consumer-Stalled" not in dict((message := client.next(subscription)).headers):
            if message.status == FLOW_QUESTION:
                questions.append(message.reply)
            elif not message.status:
                received.append(sequence(message))
        return dict(message.headers)

    heartbeat = read_until_stalled()
    assert questions == [heartbeat["Nats-Consumer-Stalled"]]
    assert heartbeat["Nats-Last-Consumer"] == str(len(received))
    read_until_stalled()
    assert len(received) < count
    client.publish(questions[0])
    received += [sequence(next_message(client, subscription)) for _ in range(count - len(received))]
    assert received == list(range(1, count + 1))


@both_kinds
def test_a_push_consumer_waits_for_a_subscriber(client, kind):
    add_consumer(client, deliver_subject="to", **kind)
    for expected in [1, 2]:
        publish(client, 1)
        assert (info(client)["num_pending"], info(client).get("push_bound")) == (1, None)
        subscription = client.subscribe("to")
        assert attempt(client.next(subscription)) == (expected, 1)
        client.unsubscribe(subscription)
        wait_until(lambda: not info(client).get("push_bound"), "the end of the subscription")


def test_a_deliver_group_shares_the_messages(client):
    members = [client.subscribe("to", "workers") for _ in range(2)]
    add_consumer(client, deliver_subject="to", deliver_group="workers")
    publish(client, 100)
    wait_until(lambda: client.flush() or sum(len(client.received[member]) for member in members) >= 100, "messages")
    shares = [[sequence(message) for message in client.received[member]] for member in members]
    assert all(shares)
    assert sorted(shares[0] + shares[1]) == list(range(1, 101))
    client.unsubscribe(members[0])
    client.request(client.next(members[0]).reply, "-NAK")
    wait_until(lambda: client.flush() or attempt(client.received[members[1]][-1]) == (shares[0][0], 2), "the retry")


@both_kinds
def test_headers_only_leaves_out_the_payload(client, kind):
    client.request("s.x", "12345", [("k", "v")])
    subscription = client.subscribe("to")
    add_consumer(client, deliver_subject="to", headers_only=True, **kind)
    message = client.next(subscription)
    assert (message.subject, message.headers, message.payload) == ("s.x", [("k", "v"), ("Nats-Msg-Size", "5")], b"")


@both_kinds
@pytest.mark.parametrize("is_push", [False, True], ids=["pull", "push"])
def test_a_stalled_client_delays_no_other_and_is_not_disconnected(server, client, connect, kind, is_push):
    # This is more than the 64 MiB of unread messages at which the endpoint disconnects a client.
    count = 160
    for _ in range(count):
        publish(client, 1, bytes(MIB // 2))
    stalled, memory = connect(server.nats), server.memory()
    stalled.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, MIB // 4)

    def start(reader, name):
        add_consumer(client, name, **kind | ({"deliver_subject": name} if is_push else {}))
        return reader.subscribe(name) if is_push else reader.ask(f"{NEXT}.{name}", {"batch": count})

    slow = start(stalled, "slow")
    wait_until(lambda: info(client, "slow")["num_pending"] < count, "the first deliveries")
    fast = start(client, "fast")
    assert [sequence(client.next(fast)) for _ in range(count)] == list(range(1, count + 1))
    assert info(client, "slow")["num_pending"] > 0
    assert server.memory() - memory < GROWTH_MAX
    assert [sequence(stalled.next(slow)) for _ in range(count)] == list(range(1, count + 1))


@both_kinds
def test_max_waiting_refuses_a_pull_until_another_has_ended(client, kind):
    add_consumer(client, max_waiting=2, **kind)
    first, second = (client.ask(f"{NEXT}.c", {"batch": 1}) for _ in range(2))
    assert pull(client).status == "409 Exceeded MaxWaiting"
    assert info(client)["num_waiting"] == 2
    publish(client, 1)
    assert sequence(client.next(first)) == 1
    wait_until(lambda: pull(client, expires=nanos(0.05)).status == "408 Request Timeout", "room for a pull")
    client.call("CONSUMER.DELETE.S.c")
    assert client.next(second).status == "409 Consumer Deleted"


@pytest.mark.parametrize("leaves_by", ["unsubscribing", "disconnecting"])
def test_the_pull_of_a_client_that_has_left_takes_no_place_and_no_message(server, client, connect, leaves_by):
    add_consumer(client, max_waiting=1)
    other = connect(server.nats)
    inbox = other.ask(f"{NEXT}.c", {"batch": 1})
    wait_until(lambda: info(client)["num_waiting"] == 1, "the pull")
    if leaves_by == "unsubscribing":
        other.unsubscribe(inbox)
    else:
        other.close()
    wait_until(lambda: pull(client, expires=nanos(0.05)).status == "408 Request Timeout", "room for a pull")
    publish(client, 1)
    assert attempt(pull(client)) == (1, 1)


@both_kinds
@pytest.mark.parametrize("watcher", [("to.*", ""), ("to.x", "group")], ids=["a wildcard", "a group"])
def test_only_a_subscriber_of_exactly_the_deliver_subject_starts_deliveries(client, kind, watcher):
    publish(client, 1)
    watching = client.subscribe(*watcher)
    add_consumer(client, deliver_subject="to.x", **kind)
    time.sleep(SHORT)
    assert (info(client)["num_pending"], info(client).get("push_bound")) == (1, None)
    assert not client.received[watching]
    assert attempt(client.next(client.subscribe("to.x"))) == (1, 1)


def test_a_pull_with_no_wait_and_expires_ends_with_its_first_messages(client):
    add_consumer(client)
    inbox = client.ask(f"{NEXT}.c", {"batch": 2, "no_wait": True, "expires": HOUR})
    publish(client, 1)
    assert sequence(client.next(inbox)) == 1
    assert client.next(inbox).status == "404 No Messages"


def test_the_messages_in_flight_keep_their_old_ack_wait(client):
    """In nats-server, the new one applies to them."""
    publish(client, 2)
    add_consumer(client)
    pull(client)
    add_consumer(client, ack_wait=nanos(SHORT))
    assert [attempt(pull(client)) for _ in range(3)] == [(2, 1), (2, 2), (2, 3)]


def test_a_new_deliver_subject_gets_the_messages_in_flight_after_their_ack_wait(client):
    """In nats-server, it gets them at once."""
    publish(client, 1)
    old, start = client.subscribe("old"), time.monotonic()
    add_consumer(client, deliver_subject="old", ack_wait=SECOND)
    client.next(old)
    client.unsubscribe(old)
    wait_until(lambda: not info(client).get("push_bound"), "the end of the subscription")
    new = client.subscribe("new")
    add_consumer(client, deliver_subject="new")
    again, deliveries = attempt(client.next(new))
    assert_passed(1, start)
    assert again == 1
    assert deliveries > 1


def test_a_queue_group_looks_on_at_a_consumer_without_a_deliver_group(server, orders_at):
    orders = orders_at(server).create()
    subscriptions = [orders.client.subscribe("out"), orders.client.subscribe("out", "group")]
    orders.add_consumer(deliver_subject="out")
    orders.publish()
    assert [orders.client.next(subscription).payload for subscription in subscriptions] == [b"order"] * 2
