"""Clients that move between three servers, some of which are killed."""

import itertools
import random
import threading
import time
from collections import defaultdict
from contextlib import suppress

from devices import HOUR, TAKEN_OVER, numbered
from paho.mqtt import client as paho
from server import wait_until

SECONDS_BETWEEN_KILLS = 5
OPEN_PACKETS = 3


def test_a_session_moves_with_its_open_packets(cluster, connect):
    first = connect(cluster.a, "reader", keep=HOUR, manual_ack=True).subscribe("sensors/#")
    worker = connect(cluster.b).subscribe("$share/workers/sensors/#")
    writer = connect(cluster.c).publish("sensors/oslo", "handled", "open", retain=True)
    handled, still_open = first.message(), first.message()
    first.client.ack(handled.mid, 1)
    first.publish("other", "behind the ack")

    second = connect(cluster.b, "reader", keep=HOUR)
    assert second.session_present
    assert first.closed() == TAKEN_OVER
    repeated = second.message()
    assert (repeated.payload, repeated.mid, repeated.dup) == (b"open", still_open.mid, True)
    writer.publish("sensors/oslo", "new")
    assert second.payloads(1) == ["new"]
    assert sorted(worker.payloads(3)) == ["handled", "new", "open"]
    for server in cluster:
        server.listed("reader", server="b")
        assert connect(server).subscribe("sensors/#").payloads(1) == ["open"]
    cluster.c.admin("mqtt", "kick", "reader", "--yes")
    second.closed()


def test_the_wills_and_sessions_of_a_killed_server(cluster, connect, new_device):
    watcher = connect(cluster.b).subscribe("state/#")
    # So many sessions have their records at all three servers.
    meters = {name: new_device(name, keep=HOUR).with_will(f"state/{name}", name) for name in numbered(20)}
    for meter in meters.values():
        meter.connect(cluster.c).subscribe("cmd/#")
    cluster.wait_until_whole()
    cluster.c.kill()
    assert sorted(watcher.payloads(len(meters)), key=int) == list(meters)
    watcher.publish("cmd/all", "reboot")
    for meter in meters.values():
        assert meter.resume(cluster.a).payloads(1) == ["reboot"]
    assert sorted(cluster.a.values("mqtt")) == sorted([*meters, "reboot"])


class Roamer(threading.Thread):
    """A client with a kept session that goes to any server when it loses its connection."""

    def __init__(self, name, qos, cluster, publishing=None):
        super().__init__(name=name, daemon=True)
        self.qos, self.publishing = qos, publishing
        self.ports = [server.mqtt_port for server in cluster]
        self.ended = threading.Event()
        self.sent = self.acknowledged = 0
        self.received = defaultdict(list)
        self.sessions_present = []
        self.client = paho.Client(paho.CallbackAPIVersion.VERSION2, name, clean_session=False)
        self.client.on_connect, self.client.on_publish = self._on_connect, self._on_publish
        self.client.on_message = self._on_message

    def run(self):
        while not self.ended.wait(0.1):
            self._remember_releases()
            with suppress(OSError):
                self.client.connect("127.0.0.1", random.choice(self.ports))
                while not self.ended.is_set() and self.client.loop(0.1) == paho.MQTT_ERR_SUCCESS:
                    self._publish()

    def _remember_releases(self):
        """After a failed attempt to connect, Paho 2.2 forgets that it has sent PUBREL, and repeats the PUBLISH.

        MQTT forbids that, because a server must take it for a new message.
        """
        for message in self.client._out_messages.values():
            if message.state == paho.mqtt_ms_resend_pubrel:
                message.state = paho.mqtt_ms_wait_for_pubcomp

    def _publish(self):
        is_due = self.publishing and self.publishing.is_set() and self.client.is_connected()
        if is_due and self.sent - self.acknowledged < OPEN_PACKETS:
            self.client.publish(self.name, self.sent, self.qos)
            self.sent += 1
            # Without a pause, the subscribers in this process would fall far behind.
            time.sleep(0.02)

    def _on_connect(self, _client, _data, flags, code, _properties):
        if not code.is_failure:
            self.sessions_present.append(flags.session_present)

    def _on_publish(self, *_):
        self.acknowledged += 1

    def _on_message(self, _client, _data, message):
        self.received[message.topic].append(int(message.payload))


def test_kills_lose_nothing_and_repeat_no_qos_2(cluster, connect, cleanup, full, record_property):
    writer_count, reader_count, kills = (200, 20, 12) if full else (12, 4, 4)
    cluster.a.admin("streams", "create", "mqtt.load", "--partitions", "3")
    publishing = threading.Event()
    writers = [Roamer(f"load/{n}", 2 if n % 4 else 1, cluster, publishing) for n in range(writer_count)]
    readers = [Roamer(f"reader {n}", 2 if n % 4 else 1, cluster) for n in range(reader_count)]
    for reader in readers:
        connect(cluster.a, reader.name, keep=HOUR).subscribe("load/#", reader.qos).disconnect()
    publishing.set()
    for roamer in writers + readers:
        roamer.start()
        cleanup.callback(roamer.ended.set)
    wait_until(lambda: all(writer.acknowledged for writer in writers), "the first acks")

    for turn, server in zip(range(kills), itertools.cycle(cluster)):
        # Every other absence is long enough for the other servers to take over.
        absence = 3 if turn % 2 else 0
        server.kill()
        time.sleep(absence)
        server.start()
        time.sleep(SECONDS_BETWEEN_KILLS - absence)
    publishing.clear()
    cluster.wait_until_whole()
    wait_until(lambda: all(writer.acknowledged == writer.sent for writer in writers), "all acks")
    record_property(f"messages across {kills} kills", sum(writer.sent for writer in writers))

    stored = defaultdict(list)
    for message in cluster.a.messages("mqtt.load"):
        stored[message["key"]].append(int(message["value"]))
    for writer in writers:
        assert all(writer.sessions_present[1:]), writer.name
        check_copies(stored[writer.name], writer, writer.qos, "the stream")
    for reader in readers:
        assert all(reader.sessions_present), reader.name
        for writer in writers:
            check_copies(reader.received[writer.name], writer, min(writer.qos, reader.qos), reader.name)


def check_copies(numbers, writer, qos, place):
    # With `--full`, this process needs minutes to receive its backlog. So the deadline is for each next message.
    while writer.sent - 1 not in (so_far := set(numbers)):
        wait_until(lambda: set(numbers) != so_far, f"the next message of {writer.name} at {place}")
    assert (numbers if qos == 2 else sorted(set(numbers))) == list(range(writer.sent)), f"{writer.name} at {place}"
