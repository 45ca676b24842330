"""Libraries for WebSocket and Server-Sent Events replay a stream, and get what the gRPC API delivers."""

import json
from contextlib import contextmanager
from itertools import islice

import httpx
import pytest
from httpx_sse import connect_sse
from websockets.sync.client import connect

from scripts import node
from server import DEADLINE, GROWTH_MAX, MIB

CREDIT = 100
MESSAGE_BYTES = 4000


@pytest.fixture
def count(server, full):
    """Fills the stream, and returns the number of its messages."""
    count = (200_000_000 if full else 8_000_000) // MESSAGE_BYTES
    lines = (f"{number} é ".ljust(MESSAGE_BYTES, "x").encode() + b"\n" for number in range(count))
    assert server.publish(lines, "text/plain", lines="true")["published"] == count
    return count


def replay_url(server):
    return f"{server.url}/v1/streams/weather/messages?from=earliest"


def open_socket(server):
    url = replay_url(server).replace("http", "ws", 1) + f"&credit={CREDIT}"
    return connect(url, subprotocols=["liftbridge.v1"], open_timeout=DEADLINE, ping_interval=None)


def next_frame(socket):
    """The next frame that is more than a heartbeat."""
    while (frame := json.loads(socket.recv(DEADLINE))).keys() == {"next"}:
        pass
    return frame


def receive(socket, count, give_credit=True):
    messages = []
    while len(messages) < count:
        arrived = next_frame(socket)["messages"]
        messages += arrived
        if give_credit:
            socket.send(json.dumps({"credit": len(arrived)}))
    return messages


@contextmanager
def open_events(server, **headers):
    """The events that carry a message. Unlike a browser, httpx-sse also reports those that only set the position."""
    with httpx.Client(timeout=DEADLINE) as client:
        with connect_sse(client, "GET", replay_url(server), headers=headers) as source:
            yield (event for event in source.iter_sse() if event.data)


def messages_of(events):
    return [json.loads(event.data) for event in events]


@pytest.mark.parametrize("library", ["ws", "eventsource"])
def test_javascript_replays_the_stream(server, count, library):
    lines = node("read.cjs", library, replay_url(server), str(count)).splitlines()
    assert [json.loads(line) for line in lines] == server.messages()


def test_events_resume_after_the_last_id(server, count):
    with open_events(server) as events:
        first = list(islice(events, count // 2))
    with open_events(server, **{"Last-Event-ID": first[-1].id}) as events:
        second = list(islice(events, count - len(first)))
    assert messages_of(first + second) == server.messages()


def test_stalled_readers_cost_little_and_hold_up_no_other(server, count):
    # A new process has no peak from the publish, and no freed memory that could hide the growth.
    server.stop()
    server.start()
    before = server.memory()
    with open_socket(server) as stalled_socket, open_events(server) as stalled_events:
        by_socket = receive(stalled_socket, CREDIT, give_credit=False)
        by_events = messages_of(islice(stalled_events, 1))
        with open_socket(server) as socket:
            by_other = receive(socket, count)
        by_events += messages_of(islice(stalled_events, count - 1))

        # A message beyond the credit would have arrived before this ack.
        stalled_socket.send(json.dumps({"publish": {"id": 7, "key": "a", "value": "last"}}))
        assert next_frame(stalled_socket) == {"ack": {"id": 7, "partition": 0, "offset": count}}
        assert len(by_socket) == CREDIT
        stalled_socket.send(json.dumps({"credit": CREDIT}))
        by_socket += receive(stalled_socket, count + 1 - CREDIT)
    growth = server.memory_peak() - before
    print(f"the server grew by {growth / MIB:.1f} MiB")
    assert growth < GROWTH_MAX
    stored = server.messages()
    assert (stored[-1]["key"], stored[-1]["value"]) == ("a", "last")
    assert by_socket == stored
    assert by_events == by_other == stored[:-1]
