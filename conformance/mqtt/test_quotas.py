"""Quotas: what counts for them, and what passes their pauses."""

from packets import V5, Kind, Message


def test_pings_and_acks_pass_the_pause_of_a_quota(server, connect, connect_bare):
    server.admin("quotas", "set", "client", "meter", "--produce", "100")
    meter = connect_bare(server, "meter", receive_maximum=1)
    assert meter.subscribe({"cmd/#": 1}) == [1]
    # The pause after this message is longer than any wait of a test.
    meter.publish(Message("sensors/large", b"x" * 100_000, 1))
    meter.send(meter.encode.publish(Message("sensors/held", b"", 1), 7))
    meter.ping()
    connect(server).publish("cmd/meter", "first", "second")
    assert [meter.receive().payload for _ in range(2)] == [b"first", b"second"]
    server.admin("quotas", "remove", "client", "meter", "--yes")
    assert meter.expect(Kind.PUBACK, 7).codes == [0]
    assert [it["key"] for it in server.messages("mqtt")] == ["sensors/large", "cmd/meter", "cmd/meter", "sensors/held"]


def test_a_return_during_the_pause_of_a_quota_counts_the_lost_messages(server, open_bare, connect_bare):
    server.admin("quotas", "set", "client", "meter", "--produce", "100")
    meter = open_bare(server, V5)
    meter.connect(meter.encode.connect("meter", will=Message("state/meter", b"offline", 1)))
    meter.publish(Message("sensors/large", b"x" * 100_000, 1))
    # This is more than the server reads ahead during a pause.
    meter.publish(*[Message("sensors/held", b"x" * 1000, 0)] * 100)
    meter.send(meter.encode.disconnect())

    # A will would be stored before this CONNACK.
    connect_bare(server, "meter")
    assert [it["key"] for it in server.messages("mqtt")] == ["sensors/large"]
    assert server.metric('liftbridge_mqtt_messages_refused_total{reason="limit"}') == 100
    assert "publish with QoS 1" in server.logged()


def session_bytes(server):
    """The size of the logs that have the sessions."""
    return sum(file.stat().st_size for file in server.directory.glob("data/streams/*-__mqtt/*/*.log"))


def test_a_large_session_writes_little_for_qos_2_and_for_a_reconnect(server, connect_bare):
    meter = connect_bare(server, "meter")
    meter.subscribe({"own": 2} | {f"{number}/{'x' * 1000}": 0x21 for number in range(1000)})
    before = session_bytes(server)
    for _ in range(20):
        meter.publish(Message("own", b"x", 2))
        meter.receive()
    after_messages = session_bytes(server)
    assert 0 < after_messages - before < 2 * 20 * 1024
    for _ in range(20):
        connect_bare(server, "meter").vanish()
    assert session_bytes(server) - after_messages < 20 * 1024


def test_a_large_save_counts_as_published(server, connect_bare):
    meter = connect_bare(server, "meter")
    server.admin("quotas", "set", "client", "meter", "--produce", "100")
    meter.subscribe({f"{number}/{'x' * 1000}": 1 for number in range(200)})
    meter.send(meter.encode.publish(Message("sensors/held", b"", 1), 2))
    # Without a pause, the server would take the message before the first ping, and commit it before this one.
    meter.ping()
    server.fill("sensors/other", ["behind it"])
    assert [it["key"] for it in server.messages("mqtt")] == ["sensors/other"]


def test_a_large_will_counts_as_published(server, open_bare):
    server.admin("quotas", "set", "client", "meter", "--produce", "100")
    first, second = open_bare(server, V5), open_bare(server, V5)
    packet = first.encode.connect("meter", will=Message("state/meter", b"x" * 60_000, 1))
    first.connect(packet)
    second.send(packet)
    # Without a pause, the second connection would take over, and the will of the first would be published.
    server.fill("sensors/other", ["behind it"])
    first.ping()
    server.admin("quotas", "remove", "client", "meter", "--yes")
    assert second.expect(Kind.CONNACK).codes == [0]


def test_the_saves_for_deliveries_count_as_fetched(server, connect_bare):
    meter = connect_bare(server, "meter", receive_maximum=100)
    control = connect_bare(server, "control")
    control.publish(*[Message(f"cmd/{number:03}/{'x' * 900}", b"on", 2, retain=True) for number in range(20)])
    # The topics of these messages are also in the save that they wait for, so each counts twice.
    server.admin("quotas", "set", "client", "meter", "--fetch", "25000")
    meter.subscribe({"cmd/#": 2})
    assert len([meter.receive() for _ in range(20)]) == 20
    control.publish(Message("cmd/last", b"held", 1))
    assert meter.receive().payload == b"held"
    assert 'liftbridge_quota_delayed_total{limit="fetch"' in server.metrics()


def test_a_shared_subscription_counts_as_a_change(server, connect_bare):
    server.admin("quotas", "set", "client", "meter", "--changes", "1")
    meter = connect_bare(server, "meter")
    meter.subscribe({f"$share/{number}/t": 1 for number in range(31)})
    meter.send(meter.encode.subscribe({"$share/held/t": 1}))
    meter.ping()
    assert b"$share/held" not in server.admin("queues", "list")
    server.admin("quotas", "remove", "client", "meter", "--yes")
    assert meter.expect(Kind.SUBACK).codes == [1]
