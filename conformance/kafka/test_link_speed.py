"""Links over a round trip of 200 ms: a mirror beside one plain TCP connection, and a switch of many streams.

Messages do not compress.
"""

import os
import socket
import statistics
import sys
import threading
import time
from contextlib import closing, suppress

import pytest
from brokers import Liftbridge, background
from clients import Admin, config, consumer, produce, result
from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import NewTopic
from long_wire import LongWire
from server import DEADLINE, MIB, wait_until
from sites import status, wait_for_state

pytestmark = [pytest.mark.speed, pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")]

ROUND_TRIP = 0.2
ROUNDS = 3
# Each side is measured for this long, after the time that TCP needs to find its rate.
WARM_SECONDS, SECONDS = 5, 10
BACKLOG_BYTES = 400 * MIB
VALUE_BYTES = 16 * 1024
SWITCHED_STREAMS = [f"orders-{number}" for number in range(1000)]
SWITCH_SECONDS_MAX = 30
SENDER = """
import contextlib, socket
listener = socket.create_server(("", 5000))
print("ready", flush=True)
while True:
    with contextlib.suppress(OSError), listener.accept()[0] as connection:
        while True:
            connection.sendall(bytes(1 << 20))
"""


class FarServer(Liftbridge):
    def __init__(self, directory, wire):
        self.enter, kafka = wire.enter, f"{wire.near_by}:9092"
        super().__init__(directory, {"kafka.listen": kafka, "host": wire.near_by})
        self.address, self.grpc = kafka, f"{wire.near_by}:9292"

    def command(self, *flags):
        return [*self.enter, *("0.0.0.0:9292" if it == self.grpc else it for it in super().command(*flags))]


class NearServer(Liftbridge):
    """A server that the far one reaches by the wire."""

    def __init__(self, directory, wire):
        super().__init__(directory, {})
        self.grpc = f"{wire.home}:9292"


def steady_rate(byte_count):
    time.sleep(WARM_SECONDS)
    before, began = byte_count(), time.monotonic()
    time.sleep(SECONDS)
    return (byte_count() - before) / (time.monotonic() - began)


def rate_of_tcp(wire):
    received = [0]

    def receive():
        with suppress(OSError):
            while part := connection.recv(MIB):
                received[0] += len(part)

    with socket.create_connection((wire.far, 5000)) as connection:
        receiver = threading.Thread(target=receive)
        receiver.start()
        rate = steady_rate(lambda: received[0])
        connection.shutdown(socket.SHUT_RDWR)
    return rate


def rate_of_mirror(us, wire):
    us.admin("links", "add", "eu", "--servers", f"{wire.far}:9292", "--plaintext")
    us.admin("links", "mirror", "eu", "orders")
    rate = steady_rate(lambda: status(us)[0]["copied_bytes"])
    assert status(us)[0]["lag_messages"] > 0, "the backlog is too short"
    us.admin("links", "remove", "eu")
    us.admin("streams", "delete", "orders", "--yes")
    # The next round gets a new connection, as TCP does.
    us.stop()
    us.start()
    return rate


def median_lag(eu, us, bytes_per_second):
    """From the call of the producer in the source until a consumer of the mirror has the message."""
    eu.create("live")
    us.admin("links", "mirror", "eu", "live")
    wait_for_state(us, "copying", "live")
    producer, interval, lags = Producer(config(eu, linger_ms=0)), VALUE_BYTES / bytes_per_second, []
    with closing(consumer(us, fetch_wait_max_ms=500)) as reader:
        reader.assign([TopicPartition("live", 0, 0)])
        began = due = time.monotonic()
        while (now := time.monotonic()) < began + WARM_SECONDS + SECONDS:
            if now >= due:
                producer.produce("live", os.urandom(VALUE_BYTES), key=str(now))
                due += interval
            message = reader.poll(0.001)
            if message and now > began + WARM_SECONDS:
                lags.append(time.monotonic() - float(message.key()))
    assert producer.flush(DEADLINE) == 0
    return statistics.median(lags)


@pytest.mark.parametrize("loss", [0, 0.01])
def test_a_mirror_fills_a_long_wire(start_server, watched, cleanup, tmp_path, record_property, loss):
    wire = LongWire(cleanup, tmp_path / "wire.log", ROUND_TRIP, loss)
    background(cleanup, [*wire.enter, sys.executable, "-c", SENDER], tmp_path / "sender.log", "ready")
    eu, us = watched(FarServer(tmp_path / "eu", wire)), start_server()
    eu.start()
    eu.create("orders")
    produce(eu, "orders", (os.urandom(VALUE_BYTES) for _ in range(BACKLOG_BYTES // VALUE_BYTES)))

    rounds = [(rate_of_mirror(us, wire), rate_of_tcp(wire)) for _ in range(ROUNDS)]
    mirror, tcp = (statistics.median(rates) for rates in zip(*rounds, strict=True))
    record_property(f"loss {loss}", f"mirror {mirror / MIB:.1f} MiB/s, TCP {tcp / MIB:.1f} MiB/s, {mirror / tcp:.2f}")
    us.admin("links", "add", "eu", "--servers", f"{wire.far}:9292", "--plaintext")
    lag = median_lag(eu, us, mirror / 10)
    record_property(f"loss {loss}, median lag at a tenth of that", f"{lag * 1000:.0f} ms")
    assert mirror >= 0.7 * tcp and (loss or lag < ROUND_TRIP + 0.05)


def advance_each_stream(server, position):
    """Adds a message to each stream, and commits the position behind it for the group of the stream's name."""
    producer = Producer(config(server))
    offsets = []
    for stream in SWITCHED_STREAMS:
        producer.produce(stream, b"order", on_delivery=lambda error, message: offsets.append(error or message.offset()))
    assert producer.flush(DEADLINE) == 0
    assert offsets == [position - 1] * len(SWITCHED_STREAMS)
    admin = Admin(server)
    for stream in SWITCHED_STREAMS:
        group = ConsumerGroupTopicPartitions(stream, [TopicPartition(stream, 0, position)])
        result(admin.alter_consumer_group_offsets([group]))


def positions_of_groups(server):
    admin = Admin(server)
    asked = [admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(it)]) for it in SWITCHED_STREAMS]
    return {it.topic: it.offset for answer in asked for it in result(answer).topic_partitions}


def test_a_thousand_streams_switch_with_their_groups(watched, cleanup, tmp_path, record_property):
    wire = LongWire(cleanup, tmp_path / "wire.log", ROUND_TRIP, 0)
    eu = watched(FarServer(tmp_path / "eu", wire))
    us = watched(NearServer(tmp_path / "us", wire))
    eu.start()
    us.start()
    admin = Admin(eu)
    topics = [NewTopic(stream, 1) for stream in SWITCHED_STREAMS]
    for creation in admin.create_topics(topics, operation_timeout=DEADLINE, request_timeout=DEADLINE).values():
        creation.result(DEADLINE)
    advance_each_stream(eu, 1)
    us.admin("links", "add", "eu", "--servers", f"{wire.far}:9292", "--plaintext")
    eu.admin("links", "add", "us", "--servers", us.grpc, "--plaintext")
    us.admin("links", "mirror", "eu", "orders*")
    wait_until(lambda: positions_of_groups(us) == dict.fromkeys(SWITCHED_STREAMS, 1), "the first positions")
    advance_each_stream(eu, 2)

    began = time.monotonic()
    us.admin("links", "switch", "*", "--link", "eu")
    seconds = time.monotonic() - began

    record_property("a switch of 1,000 streams with 1,000 groups", f"{seconds:.1f} s")
    states = {row["stream"]: row["state"] for row in us.shown("links", "status") if row["stream"]}
    assert states == dict.fromkeys(SWITCHED_STREAMS, "writable")
    assert positions_of_groups(us) == dict.fromkeys(SWITCHED_STREAMS, 2)
    advance_each_stream(us, 3)
    assert seconds < SWITCH_SECONDS_MAX
