"""Clients that break rules, exceed limits, stall or vanish. Numbers such as [4.4.0-1] name rules of MQTT 5."""

import time
from dataclasses import replace

import pytest
from packets import NO_LOCAL, V3, V5, Encoder, Kind, Message, ack, frame, string, varint
from server import GROWTH_MAX, MIB

MALFORMED, PROTOCOL_ERROR, BAD_CLIENT_ID, SHUTTING_DOWN, BAD_METHOD = 0x81, 0x82, 0x85, 0x8B, 0x8C
KEEP_ALIVE_TIMEOUT, TAKEN_OVER, UNKNOWN_ID, TOO_MANY_OPEN, BAD_ALIAS = 0x8D, 0x8E, 0x92, 0x93, 0x94
TOO_LARGE, QUOTA_EXCEEDED = 0x95, 0x97
LENGTH_MAX = 2**28 - 1
# What was published before this message and has not arrived before it will not arrive.
MARKER = Message("t", b"marker", 1)

both_versions = pytest.mark.parametrize("version", [V3, V5], ids=["3.1.1", "5"])


@pytest.fixture
def dial(server, open_bare):
    """Opens connections that have sent nothing."""
    return lambda version: open_bare(server, version)


@pytest.fixture
def join(dial):
    """Opens accepted connections. The session of one with a name outlives it."""

    def open_session(version=V5, name="", *, keep_alive=0, will=None, **properties):
        listed = [("session_expiry", 3600 if name else 0), *properties.items()]
        packet = Encoder(version).connect(name, clean=not name, keep_alive=keep_alive, will=will, properties=listed)
        return dial(version).connect(packet)

    return open_session


def last_words(client, *packets):
    """Sends the packets, and returns the kinds and codes of all that comes before the server closes."""
    client.send(*packets)
    return [(packet.kind, *packet.codes) for packet in client.rest()]


def closed_with(code, version=V5):
    return [(Kind.DISCONNECT, code)] if version == V5 else []


def limit(client, name):
    return dict(client.connack.properties)[name]


def numbered(count, qos):
    return [Message("t", b"%d" % number, qos) for number in range(count)]


def publish_with(*properties, topic="t"):
    return Encoder(V5).publish(Message(topic, properties=properties))


def malformed_packets(encode):
    packets = {
        "kind 0": b"\x00\x00",
        "length of five bytes": b"\x30\x80\x80\x80\x80\x01",
        "flags in PINGREQ": frame(Kind.PINGREQ, flags=1),
        "flags in DISCONNECT": frame(Kind.DISCONNECT, flags=1),
        "no flags in PUBREL": frame(Kind.PUBREL, b"\x00\x01", flags=0),
        "no flags in SUBSCRIBE": b"\x80" + encode.subscribe({"t": 0})[1:],
        "body in PINGREQ": frame(Kind.PINGREQ, b"x"),
        "half a packet id": frame(Kind.PUBACK, b"\x01"),
        "QoS 3": encode.publish(Message("t", qos=3)),
        "topic beyond the packet": frame(Kind.PUBLISH, b"\xff\xfft"),
        "no UTF-8": frame(Kind.PUBLISH, string(b"\xff") + encode.properties()),
        "surrogate": frame(Kind.PUBLISH, string(b"\xed\xa0\x80") + encode.properties()),
        "NUL": encode.publish(Message("t\0")),
        "control character": encode.publish(Message("t\x1b")),
        "reserved option": encode.subscribe({"t": 0x40}),
        "filter without options": frame(Kind.SUBSCRIBE, b"\x00\x01" + encode.properties() + string("t")),
    }
    if encode.version == V3:
        return packets | {"option of version 5": encode.subscribe({"t": NO_LOCAL})}
    return packets | {
        "unknown property": frame(Kind.PUBLISH, string("t") + b"\x02\x7f\x00"),
        "property of CONNECT": publish_with(("session_expiry", 1)),
        "properties beyond the packet": frame(Kind.PUBLISH, string("t") + varint(LENGTH_MAX)),
        "control character in a property": publish_with(("user", (b"name", b"\x01"))),
    }


def forbidden_packets(encode):
    packets = {
        "second CONNECT": encode.connect("again"),
        "+ in a topic": encode.publish(Message("t/+")),
        "# in a topic": encode.publish(Message("t#", qos=1)),
        "empty topic": encode.publish(Message("")),
        "empty SUBSCRIBE": encode.subscribe({}),
        "empty UNSUBSCRIBE": encode.unsubscribe([]),
    }
    if encode.version == V3:
        return packets
    return packets | {
        "AUTH": frame(Kind.AUTH),
        "property twice": publish_with(("format", 0), ("format", 0)),
        "wildcard in a response topic": publish_with(("response_topic", b"t/#")),
        "subscription id 0": encode.subscribe({"t": 0}, [("subscription_id", 0)]),
        "No Local in a shared subscription": encode.subscribe({"$share/g/t": NO_LOCAL}),
        "late session expiry": encode.disconnect(0, [("session_expiry", 1)]),
    }


@both_versions
@pytest.mark.parametrize(("cases", "code"), [(malformed_packets, MALFORMED), (forbidden_packets, PROTOCOL_ERROR)])
def test_a_bad_packet_ends_its_connection_alone(join, version, cases, code):
    witness, encode = join(), Encoder(version)
    witness.subscribe({"#": 1})
    behind = encode.publish(Message("t", b"behind a bad packet")) + encode.disconnect()
    found = {name: last_words(join(version), packet, behind) for name, packet in cases(encode).items()}
    assert found == dict.fromkeys(found, closed_with(code, version))
    witness.publish(MARKER)
    assert witness.receive_until(MARKER) == []


def test_faults_that_fit_both_general_codes(join):
    encode = Encoder(V5)
    for packet in [
        encode.publish(Message("t", qos=1), packet_id=0),
        encode.publish(Message("t"), duplicate=True),
        publish_with(("subscription_id", 1)),
        encode.subscribe({"t": 0}, packet_id=0),
        encode.subscribe({"t": 0x03}),
        encode.subscribe({"t": 0x30}),
        frame(Kind.PINGRESP),
    ]:
        found = last_words(join(), packet, encode.disconnect())
        assert found in (closed_with(MALFORMED), closed_with(PROTOCOL_ERROR)), packet


@both_versions
def test_a_bad_first_packet_opens_no_session(dial, version):
    encode = Encoder(version)
    packets = [
        frame(Kind.PINGREQ),
        encode.publish(Message("t")),
        encode.connect("reserved flag", flags=0x01),
        encode.connect("QoS without a will", flags=0x08),
        encode.connect("retain without a will", flags=0x20),
        encode.connect("missing user", flags=0x80),
        encode.connect("\0"),
        encode.connect("c", will=Message("t", qos=3)),
        encode.connect("c", will=Message("t/#")),
        b"\x10" + varint(64 * 1024 + 1),
    ]
    if version == V5:
        packets += [encode.connect("c", properties=[(name, 0)]) for name in ("receive_maximum", "maximum_packet_size")]
    for packet in packets:
        # Only version 5 may say why, and not with DISCONNECT [3.14.0-1].
        for kind, code in last_words(dial(version), packet, encode.disconnect()):
            assert (version, kind) == (V5, Kind.CONNACK) and code >= 0x80, packet


def test_connack_says_why_it_refuses(dial, join):
    for version, packet, code in [
        (V3, Encoder(6).connect("c"), 1),
        (V3, frame(Kind.CONNECT, string("MQIsdp") + b"\x03\x02\x00\x00" + string("c")), 1),
        (V3, Encoder(V3).connect("", clean=False), 2),
        (V3, Encoder(V3).connect("c" * 257), 2),
        (V5, Encoder(V5).connect("c" * 257), BAD_CLIENT_ID),
        (V5, Encoder(V5).connect("c", properties=[("authentication_method", b"SCRAM-SHA-1")]), BAD_METHOD),
    ]:
        assert last_words(dial(version), packet, frame(Kind.DISCONNECT)) == [(Kind.CONNACK, code)], packet
    join(V5, "c" * 256)


@both_versions
def test_an_invalid_filter_is_refused(join, version):
    for name in ["", "t#", "#/t", "t+", "$share/g", "$share//t", "$share/+/t", "t" * 1025]:
        client = join(version)
        found = last_words(client, client.encode.subscribe({name: 0}), client.encode.disconnect())
        assert all(code >= 0x80 for _, code in found) and (found or version == V3), name


@both_versions
def test_a_session_has_at_most_10000_filters(join, version):
    client = join(version)
    refused = QUOTA_EXCEEDED if version == V5 else 0x80
    assert client.subscribe({f"t/{number}": 1 for number in range(10_001)}) == [1] * 10_000 + [refused]
    assert client.subscribe({"t/0": 2}) == [2]
    client.unsubscribe(["t/0"])
    assert client.subscribe({"t": 1}) == [1]


@both_versions
def test_too_large_a_packet_is_refused_by_its_header(join, version):
    for length in (limit(join(), "maximum_packet_size"), LENGTH_MAX):
        assert last_words(join(version), b"\x30" + varint(length)) == closed_with(TOO_LARGE, version)


def test_claimed_lengths_reserve_no_memory(server, join):
    witness = join()
    witness.subscribe({"t": 1})
    length = limit(witness, "maximum_packet_size") - 5
    clients = [join() for _ in range(300)]
    assert len(clients) * length > 2 * GROWTH_MAX
    before = server.memory()
    for client in clients:
        client.send(frame(Kind.PINGREQ), b"\x30" + varint(length) + string("t"))
        client.expect(Kind.PINGRESP)
    # Untouched pages are not resident. But if the claims had used up a budget, this message would wait.
    large = Message("t", bytes(MIB // 2), 1)
    witness.publish(large)
    assert witness.receive() == large
    assert server.memory() - before < GROWTH_MAX


def test_no_packet_exceeds_the_maximum_of_the_client(join):
    fitting = Message("t", bytes(56), 1)
    size = len(Encoder(V5).publish(fitting))
    client = join(V5, "small", maximum_packet_size=size, receive_maximum=1)
    client.subscribe({"t": 2})
    join().publish(*(Message("t", bytes(57), qos) for qos in (1, 2)), fitting, MARKER)
    assert client.receive_until(MARKER) == [fitting]
    client.send(publish_with(topic="t/#"))
    [refusal] = client.rest()
    assert len(client.encode.disconnect(PROTOCOL_ERROR, refusal.properties)) <= size


def test_aliases(join):
    client = join(V5, "device")
    client.subscribe({"#": 0})
    assert limit(client, "alias_maximum") == 16
    for topic, alias, meant in [("a", 1, "a"), ("b", 16, "b"), ("", 1, "a"), ("c", 1, "c"), ("", 1, "c")]:
        client.send(publish_with(("alias", alias), topic=topic))
        assert client.receive() == Message(meant)
    for alias in (0, 17):
        assert last_words(join(), publish_with(("alias", alias))) == closed_with(BAD_ALIAS)
    # An alias ends with its connection [3.3.2-7].
    found = last_words(join(V5, "device"), publish_with(("alias", 1), topic=""))
    assert found in (closed_with(PROTOCOL_ERROR), closed_with(BAD_ALIAS))


def test_silence_ends_a_connection_and_publishes_its_will(join):
    witness, will = join(), Message("t", b"gone", 1)
    witness.subscribe({"t": 1})
    clients = [join(version, keep_alive=2, will=will) for version in (V3, V5)]
    time.sleep(0.5)
    start = time.monotonic()
    for client in clients:
        client.ping()
    for client in clients:
        assert last_words(client) == closed_with(KEEP_ALIVE_TIMEOUT, client.version)
        assert time.monotonic() - start > 2.9
        assert witness.receive() == will


def test_a_takeover_publishes_the_will_before_the_next_message(join):
    witness, will = join(), Message("t", b"offline", 1)
    witness.subscribe({"t": 1})
    former = join(V5, "device", will=will)
    join(V5, "device").publish(MARKER)
    assert last_words(former) == closed_with(TAKEN_OVER)
    assert witness.receive_until(MARKER) == [will]


def test_a_server_that_stops_says_so(server, join):
    clients = [join(V3), join(V5)]
    server.stop()
    assert [last_words(client) for client in clients] == [[], closed_with(SHUTTING_DOWN)]


def test_a_publisher_beyond_receive_maximum_loses_nothing(server, join):
    client = join()
    messages = numbered(3 * limit(client, "receive_maximum"), 1)
    client.publish(*messages)
    assert server.values("mqtt") == [message.payload.decode() for message in messages]


def test_a_session_cannot_hoard_unreleased_messages(join):
    client = join(V5, "hoarder")
    ids = range(1, limit(client, "receive_maximum") + 1)
    client.send(*(client.encode.publish(Message("t", qos=2), packet_id) for packet_id in ids))
    for packet_id in ids:
        assert client.expect(Kind.PUBREC, packet_id).codes[0] < 0x80
    assert last_words(client, client.encode.publish(Message("t", qos=2), ids.stop)) == closed_with(TOO_MANY_OPEN)


def test_a_stalled_subscriber_delays_no_other_and_then_gets_everything(server, join):
    publisher, lively, stalled = join(), join(), {0: join(V3), 1: join(V5, "stalled")}
    lively.subscribe({"t": 1})
    for qos, client in stalled.items():
        client.subscribe({"t": qos})
    size = MIB // 8
    messages = [Message("t", number.to_bytes(size), 1) for number in range((GROWTH_MAX + 16 * MIB) // size)]
    before = server.memory()
    for start in range(0, len(messages), 8):
        batch = messages[start : start + 8]
        publisher.publish(*batch)
        assert all(lively.receive() == message for message in batch)
    assert server.memory() - before < GROWTH_MAX
    publisher.publish(MARKER)
    for client in stalled.values():
        numbers = [int.from_bytes(message.payload) for message in client.receive_until(MARKER)]
        assert numbers == list(range(len(messages)))


def test_a_full_window_holds_up_only_messages_and_may_shrink(join):
    client, messages = join(V5, "device", receive_maximum=3), numbered(10, 1)
    client.subscribe({"t": 1})
    client.publish(*messages, MARKER)
    sent = [client.expect(Kind.PUBLISH) for _ in range(3)]
    # A repeated subscription loses no message that waits [3.8.4-4].
    assert client.subscribe({"t": 1}) == [1]
    assert client.vanish() == []
    client = join(V5, "device", receive_maximum=1)
    for packet in sent:
        assert client.expect(Kind.PUBLISH) == replace(packet, duplicate=True)
        client.ping()
        assert not client.unread
        client.acknowledge(packet)
    assert client.receive_until(MARKER) == messages[3:]


def test_refusals_and_stray_acks_leave_nothing_open(join):
    client = join(V5, "device", receive_maximum=1)
    client.subscribe({"t": 2})
    assert client.release(99).codes in ([0], [UNKNOWN_ID])
    client.send(ack(Kind.PUBACK, 99), ack(Kind.PUBCOMP, 99))
    for qos, kind in [(1, Kind.PUBACK), (2, Kind.PUBREC)]:
        client.publish(Message("t", qos=qos))
        client.send(ack(kind, client.expect(Kind.PUBLISH).id, 0x80))
    client.ping()
    assert client.vanish() == []
    client = join(V5, "device")
    client.publish(MARKER)
    assert client.receive_until(MARKER) == []
    assert not client.unread


@both_versions
@pytest.mark.parametrize("ending", ["vanish", "takeover", "unsubscribe"])
def test_open_packets_are_sent_again_with_their_ids(join, version, ending):
    publisher, client = join(), join(version, "device")
    publisher.publish(Message("open", b"retained", 1, retain=True))
    client.subscribe({"open": 2, "t": 1})
    publisher.publish(*(Message("open", b"%d" % number, qos) for number, qos in enumerate([1, 1, 2, 1])))
    sent = [client.expect(Kind.PUBLISH) for _ in range(5)]
    client.acknowledge(sent.pop(2))
    client.ping()
    if ending == "unsubscribe":
        client.unsubscribe(["open"])
    if ending != "takeover":
        client.vanish()
    client = join(version, "device")
    assert client.connack.session_present
    publisher.publish(MARKER)
    for packet in sent:
        assert client.expect(Kind.PUBLISH) == replace(packet, duplicate=True)
    assert client.receive_until(MARKER) == []


def test_qos_1_without_an_ack_survives_a_kill(server, join):
    client, messages = join(V5, "device"), numbered(5, 1)
    client.subscribe({"t": 1})
    client.publish(*messages, MARKER)
    client.expect(Kind.PUBLISH)
    server.crash_and_start()
    assert join(V5, "device").receive_until(MARKER) == messages


@both_versions
@pytest.mark.parametrize("kill", [False, True], ids=["reconnect", "kill"])
def test_qos_2_is_stored_once_from_each_phase(server, join, version, kill):
    client, messages = join(version, "device"), dict(enumerate(numbered(4, 2), 1))
    completed, released, received, published = messages
    for packet_id in (completed, released, received):
        client.send(client.encode.publish(messages[packet_id], packet_id))
        client.expect(Kind.PUBREC, packet_id)
    client.release(completed)
    client.send(ack(Kind.PUBREL, released), client.encode.publish(messages[published], published))
    if kill:
        server.crash_and_start()
    client.close()

    client = join(version, "device")
    assert client.connack.session_present
    client.release(released)
    for packet_id in (received, published):
        client.send(client.encode.publish(messages[packet_id], packet_id, duplicate=True))
        client.expect(Kind.PUBREC, packet_id)
        assert client.release(packet_id).codes == [0]
    # These take the same four ids, which are free again.
    client.publish(*messages.values())
    assert server.values("mqtt") == ["0", "1", "2", "3"] * 2


def test_qos_2_is_stored_once_in_a_clean_session(server, join):
    client = join()
    for duplicate in (False, True, False):
        client.send(client.encode.publish(Message("t", b"once", 2), duplicate=duplicate))
    for _ in range(3):
        client.expect(Kind.PUBREC, 1)
    assert server.values("mqtt") == ["once"]


@both_versions
@pytest.mark.parametrize("kill", [False, True], ids=["reconnect", "kill"])
def test_qos_2_is_delivered_once_from_each_phase(server, join, version, kill):
    client = join(version, "device")
    client.subscribe({"t": 2})
    join().publish(*numbered(4, 2))
    completed, released, received, published = (client.expect(Kind.PUBLISH) for _ in range(4))
    client.acknowledge(completed)
    client.send(ack(Kind.PUBREC, released.id))
    client.expect(Kind.PUBREL, released.id)
    client.send(ack(Kind.PUBREC, received.id))
    if kill:
        server.crash_and_start()
    client.close()

    client = join(version, "device")
    join().publish(MARKER)
    again = []
    while (packet := client.expect(Kind.PUBLISH)).message != MARKER:
        again.append(packet)
    releases = [packet.id for packet in client.unread if packet.kind == Kind.PUBREL]
    # The server may have missed the PUBCOMP and the last PUBREC.
    assert released.id in releases and set(releases) <= {completed.id, released.id, received.id}
    unconfirmed = [published] if received.id in releases else [received, published]
    assert again == [replace(packet, duplicate=True) for packet in unconfirmed]
