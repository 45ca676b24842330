"""Paho's client with calls that wait for the server's answer, and programs that run beside a test."""

import socket
from contextlib import suppress
from queue import Empty, SimpleQueue

from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.subscribeoptions import SubscribeOptions
from server import DEADLINE, launch, wait_until

V3, V5 = paho.MQTTv311, paho.MQTTv5
VERSIONS = [V3, V5]
HOUR = 3600

# The reason codes of version 5. Paho translates the CONNACK codes of 3.1.1 to them.
UNSPECIFIED = 0x80
BAD_LOGIN = 0x86
NOT_AUTHORIZED = 0x87
UNAVAILABLE = 0x88
SHUTTING_DOWN = 0x8B
TAKEN_OVER = 0x8E
BAD_PAYLOAD = 0x99


def numbered(*bounds):
    return [str(number) for number in range(*bounds)]


def take(queue, what):
    try:
        return queue.get(timeout=DEADLINE)
    except Empty:
        raise AssertionError(f"waited in vain for {what}") from None


class Device:
    """A client that connects only when told to. Its session outlives a connection by `keep` seconds."""

    def __init__(self, client_id="", version=V5, keep=0, login=None, **options):
        self.version, self.keep = version, keep
        self.client = paho.Client(
            paho.CallbackAPIVersion.VERSION2,
            client_id,
            clean_session=None if version == V5 else not keep,
            protocol=version,
            reconnect_on_failure=False,
            **options,
        )
        if login:
            self.client.username_pw_set(*login)
        self.messages = SimpleQueue()
        # The packets that are not messages, and the end of the connection, each as a name and a reason code.
        self.answers = SimpleQueue()
        self.session_present = None
        # Those of the newest answer.
        self.properties = None
        self.client.on_message = lambda _client, _data, message: self.messages.put(message)
        self.client.on_connect = self._on_connect
        self.client.on_publish = self._recorder("ack")
        self.client.on_subscribe = self._recorder("SUBACK")
        self.client.on_unsubscribe = self._recorder("UNSUBACK")
        self.client.on_disconnect = self._recorder("end")

    def with_will(self, topic, payload, retain=False, **properties):
        self.client.will_set(topic, payload, 1, retain, self._properties(PacketTypes.WILLMESSAGE, properties))
        return self

    def try_connect(self, server, **properties):
        """Returns the code of CONNACK, or `None` if the server closes without one."""
        self._join()
        self.answers = SimpleQueue()
        port = server.http_port if self.client.transport == "websockets" else server.mqtt_port
        properties = self._properties(PacketTypes.CONNECT, {"SessionExpiryInterval": self.keep, **properties})
        options = {"clean_start": not self.keep, "properties": properties} if properties else {}
        self.client.connect("127.0.0.1", port, **options)
        self.client.loop_start()
        name, code = take(self.answers, "CONNACK")
        return code if name == "CONNACK" else None

    def connect(self, server, **properties):
        """Tries again while the server says that it is unavailable."""

        def accepted():
            code = self.try_connect(server, **properties)
            assert code in (0, UNAVAILABLE)
            return code == 0

        wait_until(accepted, "an available server")
        return self

    def resume(self, server):
        assert self.connect(server).session_present
        return self

    def try_subscribe(self, topic_filter, qos=1, **options):
        """Returns the code of SUBACK."""
        self.client.subscribe((topic_filter, SubscribeOptions(qos, **options) if self.version == V5 else qos))
        return self._answer("SUBACK")

    def subscribe(self, topic_filter, qos=1, **options):
        assert self.try_subscribe(topic_filter, qos, **options) == qos
        return self

    def unsubscribe(self, topic_filter):
        self.client.unsubscribe(topic_filter)
        assert self._answer("UNSUBACK") == 0

    def send(self, topic, payload, qos=1, retain=False, **properties):
        """Publishes without waiting."""
        self.client.publish(topic, payload, qos, retain, self._properties(PacketTypes.PUBLISH, properties))

    def try_publish(self, topic, payload, **options):
        """Returns the code of the ack."""
        self.send(topic, payload, **options)
        return self._answer("ack")

    def publish(self, topic, *payloads, **options):
        for payload in payloads:
            self.send(topic, payload, **options)
        assert [self._answer("ack") for _ in payloads] == [0] * len(payloads)
        return self

    def message(self):
        return take(self.messages, "a message")

    def receive(self):
        """The topic and the payload of the next message."""
        message = self.message()
        return message.topic, message.payload.decode()

    def payloads(self, count):
        return [self.message().payload.decode() for _ in range(count)]

    def closed(self):
        """Waits for the end of the connection, and returns the code of the server's DISCONNECT."""
        return self._answer("end")

    def disconnect(self):
        # Paho acknowledges a message after it has handed it over. A round trip puts DISCONNECT behind those acks.
        self.client.unsubscribe("no/such/filter")
        self._answer("UNSUBACK")
        self.client.disconnect()
        self.closed()
        self._join()
        return self

    def vanish(self):
        """Ends the connection without DISCONNECT."""
        if connection := self.client.socket():
            with suppress(OSError), socket.socket(fileno=socket.dup(connection.fileno())) as below:
                below.shutdown(socket.SHUT_RDWR)
        self._join()

    def _join(self):
        # Paho fails in this way if its thread ends during the call.
        with suppress(AttributeError):
            self.client.loop_stop()

    def _on_connect(self, _client, _data, flags, code, properties):
        self.session_present, self.properties = flags.session_present, properties
        self.answers.put(("CONNACK", code.value))

    def _recorder(self, name):
        def record(_client, _data, _id, codes, properties):
            codes = codes if isinstance(codes, list) else [codes]
            self.properties = properties
            self.answers.put((name, codes[0].value if codes else 0))

        return record

    def _answer(self, expected):
        name, code = take(self.answers, expected)
        assert name == expected, f"code {code:#x}, {self.properties}"
        return code

    def _properties(self, packet_type, values):
        if self.version != V5:
            return None
        properties = Properties(packet_type)
        for name, value in values.items():
            setattr(properties, name, value)
        return properties


class Program:
    def __init__(self, command, output, ready):
        self.output = output
        # Mosquitto's clients would keep the lines of `-d` in a buffer.
        self.process = launch(["stdbuf", "-oL", *command], output, ready)

    def wait_for(self, text):
        wait_until(lambda: text in self.output.read_text(), f"the output `{text}`")

    def kill(self):
        self.process.kill()
        self.process.wait()
