"""The stream decides the retained value of a topic."""

import pytest
from packets import V5, Kind, Message

MARKER = Message("marker", b"marker", 1)


def retained_values(client, name):
    """Subscribes, and returns what comes before a later message."""
    client.subscribe({name: 1, MARKER.topic: 1})
    client.publish(MARKER)
    return {message.topic: message.payload for message in client.receive_until(MARKER)}


def last_in_log(server):
    return {it["key"]: it["value"].encode() for it in server.messages("mqtt") if it["key"] != MARKER.topic}


def send_retained(client, topics, payload, qos=1):
    packets = [client.encode.publish(Message(topic, payload, qos, retain=True), n) for n, topic in enumerate(topics, 1)]
    client.send(*packets)


def test_writers_on_several_servers_leave_the_last_value_of_the_log(cluster, connect_bare):
    writers = [connect_bare(server, f"writer-{number}") for number, server in enumerate(cluster)]
    for topic in (f"mode/{number}" for number in range(100)):
        for number, writer in enumerate(writers):
            send_retained(writer, [topic], b"w%d" % number)
        for writer in writers:
            writer.expect(Kind.PUBACK)
    assert retained_values(connect_bare(cluster.a, "later"), "mode/#") == last_in_log(cluster.a)


def test_the_values_are_those_of_the_log_after_a_kill_in_a_burst(server, connect_bare):
    topics = [f"state/{number}" for number in range(500)]
    for round_number in range(3):
        writer = connect_bare(server, "writer")
        for value in range(4):
            send_retained(writer, topics, b"v%d.%d" % (round_number, value))
        for _ in range(300):
            writer.expect(Kind.PUBACK)
        server.crash_and_start()
        assert retained_values(connect_bare(server, f"later-{round_number}"), "state/#") == last_in_log(server)


def test_no_value_goes_back_while_a_subscriber_takes_retained_messages(server, connect_bare):
    device = connect_bare(server, "device")
    device.publish(*[Message(f"plant/a{number}", b"x" * 500, 1, retain=True) for number in range(300)])
    device.publish(Message("plant/valve", b"0", 1, retain=True))
    panel = connect_bare(server, "panel", receive_maximum=1)
    panel.subscribe({"plant/#": 1})
    for value in b"1", b"2", b"3":
        device.publish(Message("plant/valve", value, 1, retain=True))
    device.publish(Message("plant/end", b"marker", 1))
    values = [it.payload for it in panel.receive_until(MARKER) if it.topic == "plant/valve"]
    assert values in ([b"0", b"1", b"2", b"3"], [b"1", b"2", b"3"])


def test_a_further_filter_gets_the_newest_value_at_once(server, connect_bare):
    device, home = connect_bare(server, "device"), connect_bare(server, "home")
    home.subscribe({"other": 0})
    for topic in (f"state/{number}" for number in range(100)):
        device.publish(Message(topic, b"old", 1, retain=True), Message(topic, b"new", 1, retain=True))
        home.subscribe({topic: 0})
        assert home.receive() == Message(topic, b"new", 0, retain=True)


def test_a_burst_before_a_disconnect_is_stored_although_the_client_returns_at_once(server, open_bare, connect_bare):
    tool = open_bare(server, V5)
    tool.connect(tool.encode.connect("tool", will=Message("status", b"offline", 1)))
    send_retained(tool, [f"config/{number}" for number in range(5000)], b"v1", qos=0)
    tool.send(tool.encode.disconnect())
    connect_bare(server, "tool")
    assert last_in_log(server) == {f"config/{number}": b"v1" for number in range(5000)}


def test_each_subscribe_gets_the_retained_message(server, connect_bare):
    client = connect_bare(server, "client")
    client.publish(Message("t", b"kept", 1, retain=True))
    client.send(client.encode.subscribe({"t": 0}), client.encode.subscribe({"t": 0}), client.encode.unsubscribe(["t"]))
    client.expect(Kind.UNSUBACK)
    assert [packet.message.payload for packet in client.unread if packet.kind == Kind.PUBLISH] == [b"kept"] * 2


@pytest.mark.parametrize("is_connected", [True, False], ids=["connected", "away"])
def test_a_value_that_is_replaced_before_its_ack_is_not_delivered_twice(server, connect_bare, is_connected):
    device = connect_bare(server, "device")
    device.publish(Message("t", b"old", 2, retain=True))
    panel = connect_bare(server, "panel")
    panel.subscribe({"t": 2, MARKER.topic: 1})
    panel.expect(Kind.PUBLISH)
    if not is_connected:
        panel.vanish()
    device.publish(Message("t", b"newer", 2, retain=True), Message("t", b"newest", 2, retain=True))
    if is_connected:
        for _ in range(2):
            panel.expect(Kind.PUBLISH)
        panel.vanish()
    device.publish(MARKER)
    payloads = [it.payload for it in connect_bare(server, "panel").receive_until(MARKER)]
    assert payloads in ([b"old", b"newer", b"newest"], [b"newer", b"newest"])


@pytest.mark.parametrize("command", [["truncate", "--before", "end"], ["delete"]], ids=lambda it: it[0])
def test_a_value_outlives_its_messages_and_no_other_protocol_sets_one(server, connect_bare, command):
    server.admin("streams", "create", "mqtt.t")
    connect_bare(server, "device").publish(Message("t", b"kept", 1, retain=True))
    headers = ["--header", "MQTT-Retain=1", "--header", "MQTT-Client=device"]
    server.admin("publish", "mqtt.t", "forged", "--key", "t", *headers)
    server.admin("streams", *command, "mqtt.t", "--yes")
    server.crash_and_start()
    assert retained_values(connect_bare(server, "later"), "t") == {"t": b"kept"}
