"""A client for MQTT 3.1.1 and 5 on a bare socket. Unlike a library, it can break rules and withhold acks."""

import socket
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import cycle
from typing import Self

from server import DEADLINE

# The protocol levels in CONNECT.
V3, V5 = 4, 5
# The options of a subscription, beside its QoS.
NO_LOCAL, RETAIN_AS_PUBLISHED, RETAINED_IF_NEW, RETAINED_NEVER = 0x04, 0x08, 0x10, 0x20


class Kind(IntEnum):
    CONNECT = 1
    CONNACK = 2
    PUBLISH = 3
    PUBACK = 4
    PUBREC = 5
    PUBREL = 6
    PUBCOMP = 7
    SUBSCRIBE = 8
    SUBACK = 9
    UNSUBSCRIBE = 10
    UNSUBACK = 11
    PINGREQ = 12
    PINGRESP = 13
    DISCONNECT = 14
    AUTH = 15


Value = int | bytes | tuple[bytes, bytes]
Properties = Sequence[tuple[str, Value]]

# The identifier and the form of each property. A number as the form is the width of an integer.
PROPERTIES: dict[str, tuple[int, int | str]] = {
    "format": (0x01, 1),
    "message_expiry": (0x02, 4),
    "content_type": (0x03, "string"),
    "response_topic": (0x08, "string"),
    "correlation_data": (0x09, "string"),
    "subscription_id": (0x0B, "varint"),
    "session_expiry": (0x11, 4),
    "assigned_id": (0x12, "string"),
    "server_keep_alive": (0x13, 2),
    "authentication_method": (0x15, "string"),
    "problem_information": (0x17, 1),
    "will_delay": (0x18, 4),
    "reason": (0x1F, "string"),
    "receive_maximum": (0x21, 2),
    "alias_maximum": (0x22, 2),
    "alias": (0x23, 2),
    "maximum_qos": (0x24, 1),
    "retain_available": (0x25, 1),
    "user": (0x26, "pair"),
    "maximum_packet_size": (0x27, 4),
    "wildcards_available": (0x28, 1),
    "subscription_ids_available": (0x29, 1),
    "shared_available": (0x2A, 1),
}
_BY_IDENTIFIER = {identifier: (name, form) for name, (identifier, form) in PROPERTIES.items()}


@dataclass(frozen=True)
class Message:
    """What a PUBLISH or a will carries."""

    topic: str
    payload: bytes = b""
    qos: int = 0
    retain: bool = False
    properties: Properties = ()


@dataclass
class Packet:
    """A packet from a server. The fields that its kind lacks keep their defaults."""

    kind: Kind
    id: int = 0
    codes: list[int] = field(default_factory=list)
    properties: Properties = ()
    session_present: bool = False
    duplicate: bool = False
    message: Message = Message("")


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def string(text: str | bytes) -> bytes:
    data = text.encode() if isinstance(text, str) else text
    return len(data).to_bytes(2) + data


def frame(kind: Kind, body: bytes = b"", flags: int | None = None) -> bytes:
    """A whole packet. By default it has the flags that its kind requires."""
    if flags is None:
        flags = 2 if kind in (Kind.PUBREL, Kind.SUBSCRIBE, Kind.UNSUBSCRIBE) else 0
    return bytes([kind << 4 | flags]) + varint(len(body)) + body


def ack(kind: Kind, packet_id: int, code: int = 0) -> bytes:
    return frame(kind, packet_id.to_bytes(2) + (bytes([code]) if code else b""))


def _property(name: str, value: Value) -> bytes:
    identifier, form = PROPERTIES[name]
    if isinstance(value, int):
        data = value.to_bytes(form) if isinstance(form, int) else varint(value)
    else:
        data = string(value) if isinstance(value, bytes) else b"".join(map(string, value))
    return bytes([identifier]) + data


@dataclass(frozen=True)
class Encoder:
    """Makes the packets that differ between the versions. It checks nothing, and drops properties for 3.1.1."""

    version: int

    def properties(self, properties: Properties = ()) -> bytes:
        data = b"".join(_property(name, value) for name, value in properties)
        return varint(len(data)) + data if self.version == V5 else b""

    def connect(
        self,
        client_id: str,
        *,
        clean: bool = True,
        keep_alive: int = 0,
        will: Message | None = None,
        login: tuple[str, str] | None = None,
        properties: Properties = (),
        flags: int = 0,
        is_bridge: bool = False,
    ) -> bytes:
        payload = string(client_id)
        if will:
            flags |= 0x04 | will.qos << 3 | will.retain << 5
            payload += self.properties(will.properties) + string(will.topic) + string(will.payload)
        if login:
            flags |= 0xC0
            payload += b"".join(map(string, login))
        header = string("MQTT") + bytes([self.version | is_bridge << 7, flags | clean << 1]) + keep_alive.to_bytes(2)
        return frame(Kind.CONNECT, header + self.properties(properties) + payload)

    def publish(self, message: Message, packet_id: int = 1, *, duplicate: bool = False) -> bytes:
        header = string(message.topic) + (packet_id.to_bytes(2) if message.qos else b"")
        flags = duplicate << 3 | message.qos << 1 | message.retain
        return frame(Kind.PUBLISH, header + self.properties(message.properties) + message.payload, flags)

    def subscribe(self, filters: dict[str, int], properties: Properties = (), packet_id: int = 1) -> bytes:
        payload = b"".join(string(name) + bytes([options]) for name, options in filters.items())
        return frame(Kind.SUBSCRIBE, packet_id.to_bytes(2) + self.properties(properties) + payload)

    def unsubscribe(self, filters: Sequence[str], packet_id: int = 1) -> bytes:
        return frame(Kind.UNSUBSCRIBE, packet_id.to_bytes(2) + self.properties() + b"".join(map(string, filters)))

    def disconnect(self, code: int = 0, properties: Properties = ()) -> bytes:
        return frame(Kind.DISCONNECT, bytes([code]) + self.properties(properties) if self.version == V5 else b"")


@dataclass
class _Reader:
    rest: bytes

    def take(self, count: int) -> bytes:
        assert count <= len(self.rest), "a field is longer than its packet"
        taken, self.rest = self.rest[:count], self.rest[count:]
        return taken

    def integer(self, width: int) -> int:
        return int.from_bytes(self.take(width))

    def varint(self) -> int:
        byte = self.integer(1)
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def string(self) -> bytes:
        return self.take(self.integer(2))

    def value(self, form: int | str) -> Value:
        if isinstance(form, int):
            return self.integer(form)
        if form == "pair":
            return self.string(), self.string()
        return self.varint() if form == "varint" else self.string()

    def properties(self, version: int) -> Properties:
        section = _Reader(self.take(self.varint()) if version == V5 else b"")
        found = []
        while section.rest:
            name, form = _BY_IDENTIFIER[section.varint()]
            found.append((name, section.value(form)))
        return tuple(found)


def _decode(version: int, first: int, body: _Reader) -> Packet:
    packet = Packet(Kind(first >> 4))
    if packet.kind == Kind.PUBLISH:
        topic, qos = body.string().decode(), first >> 1 & 3
        packet.id, packet.duplicate = body.integer(2 if qos else 0), bool(first & 8)
        properties = body.properties(version)
        packet.message = Message(topic, body.rest, qos, bool(first & 1), properties)
        return packet
    assert first == frame(packet.kind)[0], f"wrong flags in {first:#x}"
    if packet.kind == Kind.CONNACK:
        packet.session_present = bool(body.integer(1))
    elif packet.kind not in (Kind.PINGRESP, Kind.DISCONNECT):
        packet.id = body.integer(2)
    if packet.kind in (Kind.SUBACK, Kind.UNSUBACK):
        packet.properties = body.properties(version)
        packet.codes = list(body.rest)
        return packet
    has_code = body.rest and (version == V5 or packet.kind == Kind.CONNACK)
    packet.codes = [body.integer(1) if has_code else 0]
    packet.properties = body.properties(version) if body.rest else ()
    assert not body.rest, f"bytes behind {packet}"
    return packet


class Client:
    """One connection to a port on loopback. It sends nothing by itself."""

    def __init__(self, port: int, version: int) -> None:
        self.version = version
        self.encode = Encoder(version)
        self.connack = Packet(Kind.CONNACK)
        self.socket = socket.create_connection(("127.0.0.1", port), DEADLINE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # The packets that `expect` has passed over.
        self.unread: deque[Packet] = deque()
        self._input = self.socket.makefile("rb")
        self._ids = cycle(range(1, 0x10000))

    def close(self) -> None:
        self._input.close()
        self.socket.close()

    def send(self, *packets: bytes) -> None:
        self.socket.sendall(b"".join(packets))

    def _read_exactly(self, count: int) -> bytes:
        data = self._input.read(count)
        if len(data) < count:
            raise EOFError(f"the server has closed the connection after {list(self.unread)[-3:]}")
        return data

    def _read(self) -> Packet:
        header = self._read_exactly(2)
        while header[-1] & 0x80:
            header += self._read_exactly(1)
        return _decode(self.version, header[0], _Reader(self._read_exactly(_Reader(header[1:]).varint())))

    def expect(self, kind: Kind, packet_id: int | None = None) -> Packet:
        """The next packet of this kind. Those of other kinds are kept for later."""
        for packet in self.unread:
            if packet.kind == kind:
                self.unread.remove(packet)
                break
        else:
            while (packet := self._read()).kind != kind:
                self.unread.append(packet)
        assert packet_id in (None, packet.id), f"expected the id {packet_id} in {packet}"
        return packet

    def rest(self) -> list[Packet]:
        """Waits until the server closes the connection, and returns all unread packets."""
        with suppress(EOFError, ConnectionResetError):
            while True:
                self.unread.append(self._read())
        self.close()
        return list(self.unread)

    def vanish(self) -> list[Packet]:
        """Ends the connection without DISCONNECT, and returns all unread packets."""
        self.socket.shutdown(socket.SHUT_WR)
        return self.rest()

    def connect(self, packet: bytes) -> Self:
        """Sends a CONNECT that must be accepted."""
        self.send(packet)
        self.connack = self.expect(Kind.CONNACK)
        assert self.connack.codes == [0], self.connack
        return self

    def ping(self) -> None:
        self.send(frame(Kind.PINGREQ))
        self.expect(Kind.PINGRESP)

    def subscribe(self, filters: dict[str, int], properties: Properties = ()) -> list[int]:
        packet_id = next(self._ids)
        self.send(self.encode.subscribe(filters, properties, packet_id))
        return self.expect(Kind.SUBACK, packet_id).codes

    def unsubscribe(self, filters: Sequence[str]) -> list[int]:
        packet_id = next(self._ids)
        self.send(self.encode.unsubscribe(filters, packet_id))
        return self.expect(Kind.UNSUBACK, packet_id).codes

    def publish(self, *messages: Message) -> None:
        """Sends messages that must be accepted, all at once, and then completes their exchanges."""
        numbered = [(message, next(self._ids)) for message in messages]
        self.send(*(self.encode.publish(message, packet_id) for message, packet_id in numbered))
        for message, packet_id in numbered:
            if message.qos:
                answer = self.expect(Kind.PUBACK if message.qos == 1 else Kind.PUBREC, packet_id)
                assert answer.codes[0] < 0x80, answer
            if message.qos == 2:
                assert self.release(packet_id).codes == [0]

    def release(self, packet_id: int) -> Packet:
        self.send(ack(Kind.PUBREL, packet_id))
        return self.expect(Kind.PUBCOMP, packet_id)

    def acknowledge(self, packet: Packet) -> None:
        """Completes the exchange that a PUBLISH of the server has begun."""
        if packet.message.qos == 1:
            self.send(ack(Kind.PUBACK, packet.id))
        elif packet.message.qos == 2:
            self.send(ack(Kind.PUBREC, packet.id))
            self.expect(Kind.PUBREL, packet.id)
            self.send(ack(Kind.PUBCOMP, packet.id))

    def receive(self) -> Message:
        """Acknowledges the next message, and returns it."""
        packet = self.expect(Kind.PUBLISH)
        self.acknowledge(packet)
        return packet.message

    def receive_until(self, marker: Message) -> list[Message]:
        """The messages before the one with the marker's payload."""
        messages = []
        while (message := self.receive()).payload != marker.payload:
            messages.append(message)
        return messages
