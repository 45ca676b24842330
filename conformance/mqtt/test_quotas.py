"""Quotas: what counts for them, and what passes their pauses."""

import pytest
from devices import HOUR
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


@pytest.mark.parametrize(("filter_count", "will_bytes", "retained_count"), [(200, 0, 0), (0, 60_000, 0), (0, 0, 100)])
def test_the_saves_of_a_large_session_count_as_published(server, open_bare, filter_count, will_bytes, retained_count):
    meter = open_bare(server, V5)
    will = Message("state/meter", b"x" * will_bytes, 1)
    meter.connect(meter.encode.connect("meter", will=will, properties=[("session_expiry", HOUR)]))
    retained = [Message(f"cmd/{number}/{'x' * 900}", b"on", 1, retain=True) for number in range(retained_count)]
    meter.publish(*retained)
    meter.subscribe({"cmd/#": 1} | {f"{number}/{'x' * 1000}": 1 for number in range(filter_count)})
    # Without their acks, the topics of these messages are in each save.
    for _ in retained:
        meter.expect(Kind.PUBLISH)

    server.admin("quotas", "set", "client", "meter", "--produce", "100")
    meter.send(meter.encode.publish(Message("sensors/small", b"", 2), 1))
    meter.expect(Kind.PUBREC, 1)
    meter.send(meter.encode.publish(Message("sensors/held", b"", 1), 2))
    # Without a pause, the server would take the message before the first ping, and commit it before this one.
    meter.ping()
    server.fill("sensors/other", ["behind it"])
    assert [it["key"] for it in server.messages("mqtt")][retained_count:] == ["sensors/small", "sensors/other"]


def test_the_saves_for_deliveries_count_as_fetched(server, connect_bare, open_bare):
    meter = open_bare(server, V5)
    will = Message("state/meter", b"x" * 60_000, 1)
    properties = [("session_expiry", HOUR), ("receive_maximum", 1)]
    meter.connect(meter.encode.connect("meter", will=will, properties=properties))
    meter.subscribe({"cmd/#": 2})
    server.admin("quotas", "set", "client", "meter", "--produce", "100", "--fetch", "100")
    connect_bare(server, "control").publish(Message("cmd/meter", b"first", 2), Message("cmd/meter", b"held", 2))
    assert meter.receive().payload == b"first"

    # The client may still publish. Without a pause, the next delivery would come before this ack.
    meter.publish(Message("sensors/small", b"", 1))
    assert not meter.unread
    server.admin("quotas", "remove", "client", "meter", "--yes")
    assert meter.receive().payload == b"held"
