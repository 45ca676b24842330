"""Plays the same generated sessions against Mosquitto and our server, and compares what each client gets."""

import random
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import groupby

import pytest
from packets import NO_LOCAL, RETAIN_AS_PUBLISHED, RETAINED_IF_NEW, RETAINED_NEVER, V3, V5, Client, Message
from server import launch, reserve_port

TOPICS = ["a", "a/b", "a/b/c", "a/", "/a", "/", "a//c", "a.b", "a/b c", "a/*", "a/>", "a/%2A", "A/b", "ø/b", "$a/b"]
WILDCARDS = ["#", "+", "+/+", "+/#", "a/#", "a/+", "a/+/c", "a/b/#", "+/b", "/#", "/+", "$a/#", "$a/+"]
# No generated filter matches it.
MARKER_TOPIC = "$marker"
USER_PROPERTIES = [
    b"k",
    b"K",
    b"",
    b"a b",
    b"MQTT-QoS",
    b"MQTT-Property-k",
    b"Liftbridge-TTL",
    b"Nats-Msg-Id",
    b"reply",
]
HOUR = 3600
WITH_WILL = 0x04


class KnownDifferences:
    """Where Mosquitto 2.0 differs from our server, and how the comparison allows for it.

    Also not compared: packet ids, Reason Strings, the limits in CONNACK, and the order of retained messages.
    """

    @staticmethod
    def one_copy(messages):
        """Mosquitto sends a copy for each matching filter. We send one for each id. This merges them."""
        merged = []
        for _, group in groupby(messages, lambda message: (message.topic, message.payload)):
            first, *others = sorted(group, key=lambda message: -message.qos)
            ids = [pair for other in others for pair in other.properties if pair[0] == "subscription_id"]
            new_ids = [pair for pair in dict.fromkeys(ids) if pair not in first.properties]
            merged.append(replace(first, properties=(*first.properties, *new_ids)))
        return merged

    @staticmethod
    def copies_with_ids(messages):
        """Each id comes in a packet of its own at both servers, but Mosquitto repeats one that several filters have."""
        ids = (tuple(pair for pair in message.properties if pair[0] == "subscription_id") for message in messages)
        return {(message.topic, message.payload, own) for message, own in zip(messages, ids, strict=True) if own}

    @staticmethod
    def may_have_id(filters):
        """Mosquitto keeps no copy for an absent session's filter with QoS 0, so it would lose that filter's id."""
        return all(options & 3 for options in filters.values())

    @staticmethod
    def may_resume_by_takeover(device):
        """Mosquitto drops the will of a session that is taken over and goes on. We publish it."""
        return not device.will

    @staticmethod
    def with_no_local(options):
        """Mosquitto sends a client its own retained messages in spite of No Local. We leave them out."""
        return options & ~RETAINED_IF_NEW | RETAINED_NEVER | NO_LOCAL

    @staticmethod
    def no_local_filters(filters):
        """A repeated subscription does not change No Local in Mosquitto. So these filters always have it."""
        return filters[::3]

    @staticmethod
    def backlog(messages):
        """Mosquitto may keep a session's own will for it even at QoS 0. We keep nothing at QoS 0."""
        return [message for message in messages if message.qos]

    @staticmethod
    def without_own_will(packets, will):
        """Mosquitto may send a will to the very connection whose end has caused it."""
        return [packet for packet in packets if not will or packet.message.payload != will.payload]


@dataclass
class Device:
    """What the generator knows of a client."""

    name: str
    version: int
    # The same for all its filters, because MQTT does not say which of several overlapping ones decides.
    retain_as_published: bool = False
    # It would not get its own marker, so its messages need an ack instead. Mosquitto could send it its own will.
    is_bridge: bool = False
    online: bool = False
    will: Message | None = None


class Script:
    """Generates steps. Each is a method of `Stage`, the name of a client, and further arguments."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.devices = [Device("old", V3), Device("older", V3), Device("new", V5), Device("relay", V5, True)]
        self.devices.append(Device("bridge", V3, is_bridge=True))
        self.topics = self.random.sample(TOPICS, 8)
        self.filters = self.topics[:3] + self.random.sample(WILDCARDS, 6)
        # Each topic gets one empty payload at most, so that the topic and the payload identify a message.
        self.emptied = set()
        self.count = 0

    def chance(self, probability):
        return self.random.random() < probability

    def step(self):
        self.count += 1
        device = self.random.choice(self.devices)
        actions = [self.publish, self.subscribe, self.unsubscribe, self.leave, self.connect]
        [action] = self.random.choices(actions, [10, 6, 2, 3, 1]) if device.online else [self.connect]
        method, *arguments = action(device)
        return method, device.name, arguments

    def message(self):
        optional = [
            ("format", self.random.randrange(2)),
            ("message_expiry", HOUR * self.random.randint(1, 9)),
            ("content_type", b"text/plain"),
            ("response_topic", self.random.choice(TOPICS).encode()),
            ("correlation_data", self.random.randbytes(self.random.randrange(5))),
        ]
        for name in self.random.choices(USER_PROPERTIES, k=6):
            optional.append(("user", (name, self.random.choice([b"", b"1", " ø ".encode()]))))
        properties = tuple(pair for pair in optional if self.chance(0.3))
        topic, qos = self.random.choice(self.topics), self.random.randrange(3)
        return Message(topic, b"%d" % self.count, qos, self.chance(0.4), properties)

    def publish(self, device):
        message = self.message()
        if message.topic not in self.emptied and self.chance(0.1):
            self.emptied.add(message.topic)
            message = replace(message, payload=b"", retain=self.chance(0.8))
        return Stage.publish, replace(message, qos=max(message.qos, int(device.is_bridge)))

    def options(self, device, name):
        options = self.random.randrange(3)
        if device.version == V5:
            options |= self.random.choice([0, RETAINED_IF_NEW, RETAINED_NEVER])
            options |= RETAIN_AS_PUBLISHED * device.retain_as_published
            if name in KnownDifferences.no_local_filters(self.filters):
                options = KnownDifferences.with_no_local(options)
        return options

    def some_filters(self):
        return self.random.sample(self.filters, self.random.randint(1, 3))

    def subscribe(self, device):
        filters = {name: self.options(device, name) for name in self.some_filters()}
        has_id = self.chance(0.7) and KnownDifferences.may_have_id(filters)
        return Stage.subscribe, filters, [("subscription_id", self.count * 1000)] if has_id else []

    def unsubscribe(self, _device):
        return Stage.unsubscribe, self.some_filters()

    def connect(self, device):
        clean = self.chance(0.2) or (device.online and not KnownDifferences.may_resume_by_takeover(device))
        due, device.will = device.will, self.message() if self.chance(0.4) and not device.is_bridge else None
        device.online = True
        options = {"clean": clean, "will": device.will, "properties": [("session_expiry", HOUR * self.chance(0.8))]}
        return Stage.connect, device.version, options | {"is_bridge": device.is_bridge}, due

    def leave(self, device):
        code = self.random.choice([None, 0, WITH_WILL] if device.version == V5 else [None, 0])
        due = None if code == 0 else device.will
        device.online, device.will = False, None
        return Stage.leave, code, due


class Stage:
    """The clients of one server. A witness among them subscribes to everything."""

    def __init__(self, port):
        self.port = port
        self.clients = {}
        self.markers = 0
        self.connect("witness", V5, {}, None)
        self.witness = self.clients["witness"]
        self.witness.subscribe(dict.fromkeys(["#", "$a/#"], 2 | RETAIN_AS_PUBLISHED))

    def close(self):
        for client in self.clients.values():
            client.close()

    def connect(self, name, version, options, due):
        former, client = self.clients.get(name), Client(self.port, version)
        self.clients[name] = client.connect(client.encode.connect(name, **options))
        last_packets = KnownDifferences.without_own_will(former.rest(), due) if former else []
        farewell = [(packet.kind, packet.codes) for packet in last_packets]
        client.subscribe({MARKER_TOPIC: 0})
        return client.connack.session_present, farewell, self.wait_for_will(due)

    def leave(self, name, code, due):
        """Without a code, the client sends no DISCONNECT."""
        client = self.clients.pop(name)
        if code is not None:
            client.send(client.encode.disconnect(code))
        return KnownDifferences.without_own_will(client.vanish(), due), self.wait_for_will(due)

    def wait_for_will(self, due):
        """A marker could overtake a will, which is published a little after its connection ends."""
        return due and comparable(self.witness.receive())

    def publish(self, name, message):
        self.clients[name].publish(message)

    def subscribe(self, name, filters, properties):
        return self.clients[name].subscribe(filters, properties)

    def unsubscribe(self, name, filters):
        return self.clients[name].unsubscribe(filters)

    def deliveries(self, actor):
        """What each client got since the last call. The actor sends the marker, so that it follows even QoS 0."""
        self.markers += 1
        marker = Message(MARKER_TOPIC, b"marker %d" % self.markers)
        (self.witness if actor == "bridge" else self.clients.get(actor, self.witness)).publish(marker)
        found = {name: client.receive_until(marker) for name, client in self.clients.items()}
        for client in self.clients.values():
            # After this, the server has read all acks.
            client.ping()
        return found


def comparable(message):
    """Rounds the expiry, which counts down, and sorts the properties. User properties keep their order."""
    pairs = [(name, round(value / HOUR) if name == "message_expiry" else value) for name, value in message.properties]
    return replace(message, properties=sorted(pairs, key=lambda pair: pair[:1] if pair[0] == "user" else pair))


@pytest.fixture
def mosquitto_port(tmp_path, cleanup):
    port = cleanup.enter_context(reserve_port()).getsockname()[1]
    settings = [
        f"listener {port} 127.0.0.1",
        "allow_anonymous true",
        "allow_duplicate_messages true",
        "max_inflight_messages 0",
        "set_tcp_nodelay true",
    ]
    file = tmp_path / "mosquitto.conf"
    file.write_text("\n".join(settings) + "\n")
    process = cleanup.enter_context(launch(["mosquitto", "-c", file], tmp_path / "mosquitto.log", " running"))
    cleanup.callback(process.kill)
    return port


@pytest.mark.parametrize("seed", range(6))
def test_clients_get_what_mosquitto_gives_them(server, mosquitto_port, full, seed):
    script = Script(seed)
    with closing(Stage(server.mqtt_port)) as ours, closing(Stage(mosquitto_port)) as theirs:
        for _ in range(1000 if full else 120):
            method, actor, arguments = script.step()
            # pytest shows the steps if the test fails.
            print(script.count, actor, method.__name__, *arguments)
            assert method(ours, actor, *arguments) == method(theirs, actor, *arguments)
            delivered = ours.deliveries(actor)
            for name, expected in theirs.deliveries(actor).items():
                found = delivered[name]
                if method is Stage.connect and name == actor:
                    expected = KnownDifferences.backlog(expected)
                if method is Stage.subscribe:
                    assert sorted(map(comparable, found), key=repr) == sorted(map(comparable, expected), key=repr), name
                else:
                    merged = [list(map(comparable, KnownDifferences.one_copy(it))) for it in (found, expected)]
                    assert merged[0] == merged[1], name
                    assert len({(it.topic, it.payload, it.properties) for it in found}) == len(found), name
                    assert KnownDifferences.copies_with_ids(found) == KnownDifferences.copies_with_ids(expected), name
