"""A mirror over a round trip of 200 ms, beside one plain TCP connection on the same wire. Messages do not compress."""

import os
import socket
import statistics
import sys
import threading
import time
from contextlib import closing, suppress

import pytest
from brokers import Liftbridge, background
from clients import config, consumer, produce
from confluent_kafka import Producer, TopicPartition
from long_wire import LongWire
from server import DEADLINE, MIB
from sites import status, wait_for_state

pytestmark = [pytest.mark.speed, pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")]

ROUND_TRIP = 0.2
ROUNDS = 3
# Each side is measured for this long, after the time that TCP needs to find its rate.
WARM_SECONDS, SECONDS = 5, 10
BACKLOG_BYTES = 400 * MIB
VALUE_BYTES = 16 * 1024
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
