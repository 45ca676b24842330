"""Requests that no client sends."""

import socket
import struct

import pytest

from clients import Admin, numbered, produce
from server import DEADLINE, wait_until


def connect(server):
    return socket.create_connection(("127.0.0.1", int(server.address.split(":")[1])), DEADLINE)


def text(words):
    return struct.pack(">h", len(words)) + words.encode()


def array(elements):
    return struct.pack(">i", len(elements)) + b"".join(elements)


def call(server, key, version, body):
    """Returns the body of the response."""
    request = struct.pack(">hhih", key, version, 1, -1) + body
    with connect(server) as connection, connection.makefile("rb") as responses:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return responses.read(*struct.unpack(">i", responses.read(4)))[4:]


@pytest.mark.parametrize(
    ("frame", "line"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", "kafka.request.max.bytes"),
        (b"\x16\x03\x01\x02\x00\x01", "seems to begin TLS"),
        (struct.pack(">ihhih", 10, 999, 0, 1, -1), "key 999"),
        (struct.pack(">ihhihi", 14, 3, 1, 1, -1, 2**31 - 1), "`Metadata` of version 1"),
    ],
)
def test_the_log_says_why_a_connection_was_closed(server, frame, line):
    with connect(server) as connection:
        connection.sendall(frame)
        assert connection.recv(1) == b""
    wait_until(lambda: line in server.log.read_text(), "a line in the log")
    assert [it.offset() for it in produce(server, "t", numbered(range(2)))] == [0, 1]


@pytest.mark.parametrize("length", [200, 30_000])
def test_the_refusals_of_a_request_do_not_repeat_its_names(server, length):
    topics = array([text("t" * length) + array([struct.pack(">ii", 0, 0)] * 2000)])
    assert len(call(server, 0, 8, struct.pack(">hhi", -1, 1, 1000) + topics)) < 120_000


def test_a_partition_that_is_named_again_is_committed_and_read_once(server):
    produce(server, "t", ["v" * 1000])
    call(server, 10, 0, text("g"))
    topics = array([text("t") + array([struct.pack(">iq", 0, 1) + text("")] * 1000)])

    def commit(group):
        return call(server, 8, 2, text(group) + struct.pack(">i", -1) + text("") + bytes(8) + topics)

    codes = lambda response: [code for _, code in struct.iter_unpack(">ih", response[11:])]  # noqa: E731
    wait_until(lambda: codes(commit("g")) == 1000 * [0], "the coordinator")
    assert set(codes(commit("g" * 2000))) == {24}
    topics = array([text("t") + array([struct.pack(">iqi", 0, 0, 10_000)] * 1000)])
    assert call(server, 1, 4, struct.pack(">iiiib", -1, 0, 0, 1 << 24, 0) + topics).count(b"v" * 1000) == 1


def test_the_last_valid_entry_of_a_commit_counts_and_each_entry_of_a_question_is_answered(server):
    Admin(server).create("t", 2)
    call(server, 10, 0, text("g"))
    entries = [(0, 9, ""), (1, 2, ""), (0, 5, ""), (0, 7, "m" * 5000)]
    topics = array([text("t") + array([struct.pack(">iq", *it[:2]) + text(it[2])]) for it in entries])
    body = text("g") + struct.pack(">i", -1) + text("") + bytes(8) + topics
    codes = lambda: [code for *_, code in struct.iter_unpack(">3siih", call(server, 8, 2, body)[4:])]  # noqa: E731
    wait_until(lambda: codes() == [0, 0, 0, 12], "the coordinator")
    answer = call(server, 9, 1, text("g") + array([text("t") + array([struct.pack(">i", it)]) for it in [0, 1, 0]]))
    assert list(struct.iter_unpack(">iqhh", answer[11:])) == [(0, 5, 0, 0), (1, 2, 0, 0)]


def test_huge_requests_that_never_come_delay_no_producer(server, cleanup):
    Admin(server).create("t")
    for _ in range(4):
        cleanup.enter_context(connect(server)).sendall(struct.pack(">i", 100 << 20))
    produce(server, "t", ["v" * 900_000], message_timeout_ms=60_000)
