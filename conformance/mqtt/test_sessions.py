"""Sessions, wills, retained messages and expiry on one server."""

import time

import pytest
from devices import HOUR, SHUTTING_DOWN, VERSIONS, numbered
from packets import NO_LOCAL, V5, Kind, Message
from server import wait_until


@pytest.mark.parametrize("version", VERSIONS)
def test_a_session_survives_a_kill(server, connect, version):
    writer = connect(server).publish("sensors/oslo", "before the subscription")
    reader = connect(server, "reader", version, keep=HOUR).subscribe("sensors/#").disconnect()
    writer.publish("sensors/oslo", "not kept", qos=0).publish("sensors/oslo", *numbered(300))
    server.crash_and_start()
    assert reader.resume(server).payloads(300) == numbered(300)
    assert reader.disconnect().resume(server).publish("sensors/oslo", "new").payloads(1) == ["new"]


def test_a_stop_repeats_only_messages_without_an_ack(server, connect):
    reader = connect(server, "reader", keep=HOUR, manual_ack=True).subscribe("sensors/#")
    reader.publish("sensors/oslo", "handled", "open")
    handled, still_open = reader.message(), reader.message()
    reader.client.ack(handled.mid, 1)
    reader.publish("other", "behind the ack")
    server.stop()
    assert reader.closed() == SHUTTING_DOWN
    server.start()
    repeated = reader.resume(server).message()
    assert (repeated.payload, repeated.mid, repeated.dup) == (b"open", still_open.mid, True)


def test_a_stalled_subscriber_delays_no_other(server, connect):
    stalled, quick = (connect(server).subscribe("sensors/#") for _ in range(2))
    stalled.client.loop_stop()
    values = [number.ljust(4000) for number in numbered(5000)]
    server.fill("sensors/oslo", values)
    assert quick.payloads(len(values)) == values
    stalled.client.loop_start()
    assert stalled.payloads(len(values)) == values


def test_a_retained_message_is_repeated_even_if_no_filter_can_have_so_many_levels(server, connect, connect_bare):
    topic = "/".join("a" * 65)
    connect(server).publish(topic, "deep", retain=True)
    first = connect_bare(server, "reader")
    assert first.subscribe({"#": 1, topic: 1}) == [1, 0x8F]
    first.expect(Kind.PUBLISH)
    first.vanish()
    assert connect_bare(server, "reader").receive().payload == b"deep"


def test_a_backlog_survives_a_repeated_subscribe_with_qos_0(server, connect, connect_bare):
    connect(server, "reader", keep=HOUR).subscribe("sensors/#").disconnect()
    server.fill("sensors/oslo", [*numbered(5), "last"])
    reader = connect_bare(server, "reader", receive_maximum=1)
    assert reader.subscribe({"sensors/#": 0}) == [0]
    assert [it.payload.decode() for it in reader.receive_until(Message("sensors/oslo", b"last"))] == numbered(5)


def test_a_filter_with_no_local_does_not_keep_the_will_of_its_client(server, connect, open_bare, connect_bare):
    watcher = connect(server).subscribe("state/#")
    meter = open_bare(server, V5)
    will = Message("state/meter", b"offline", 1)
    meter.connect(meter.encode.connect("meter", will=will, properties=[("session_expiry", HOUR)]))
    meter.subscribe({"state/#": 1 | NO_LOCAL, "state/+": 0})
    meter.vanish()
    assert watcher.payloads(1) == ["offline"]
    watcher.publish("state/pump", "of another client")
    assert connect_bare(server, "meter").receive().payload == b"of another client"


def test_list_and_kick(server, connect, new_device):
    watcher = connect(server, "watcher").subscribe("state/#")
    absent = connect(server, "absent", keep=HOUR).subscribe("sensors/#").disconnect()
    meter = new_device("meter", keep=HOUR).with_will("state/meter", "offline").connect(server).subscribe("cmd/#")
    meter.publish("sensors/oslo", *numbered(5))
    row = server.listed("absent", user=None, server=None, filters=["sensors/#"], lag=5, missed=0, trouble=None)
    assert 0 < row["expires_in_seconds"] <= HOUR
    assert server.listed("meter", filter_count=1, expires_in_seconds=None)["server"]
    assert list(server.sessions("--find", "ete")) == ["meter"]

    for name in ["meter", "absent"]:
        server.admin("mqtt", "kick", name, "--yes")
    meter.closed()
    assert watcher.receive() == ("state/meter", "offline")
    assert not meter.connect(server).session_present
    assert not absent.connect(server).session_present
    assert server.try_admin("mqtt", "kick", "nobody", "--yes").returncode == 1


@pytest.mark.parametrize("version", VERSIONS)
def test_only_a_lost_connection_publishes_the_will(server, connect, new_device, version):
    watcher = connect(server).subscribe("state/#")
    new_device("polite", version).with_will("state/polite", "offline").connect(server).disconnect()
    new_device("lost", version).with_will("state/lost", "offline", retain=True).connect(server).vanish()
    assert watcher.receive() == ("state/lost", "offline")
    assert connect(server).subscribe("state/#").message().retain
    assert server.values("mqtt") == ["offline"]


def test_a_will_never_follows_the_return(server, new_device):
    for _ in range(10):
        meter = new_device("meter", keep=HOUR).with_will("state/meter", "offline").connect(server)
        meter.publish("state/meter", "online").vanish()
    new_device("meter", keep=HOUR).connect(server)
    assert server.values("mqtt") == ["online", "offline"] * 10


def test_a_will_for_a_read_only_stream_makes_way_for_its_client(server, new_device):
    meter = new_device("meter", keep=HOUR).with_will("state/meter", "offline").connect(server)
    server.admin("streams", "set-readonly", "mqtt")
    meter.vanish()
    server.listed("meter", server=None)
    assert not server.metric("liftbridge_mqtt_wills_refused_total")
    assert meter.try_connect(server) == 0 and meter.session_present
    assert server.metric("liftbridge_mqtt_wills_refused_total") == 1
    server.admin("streams", "set-readonly", "mqtt", "--off")
    meter.publish("state/meter", "online")
    assert server.values("mqtt") == ["online"]


def test_a_will_waits_for_its_delay_or_the_end_of_the_session(server, connect, new_device):
    watcher = connect(server).subscribe("state/#")
    start = time.monotonic()
    for name, keep, delay in [("returns", HOUR, HOUR), ("delayed", HOUR, 1), ("expires", 1, HOUR)]:
        new_device(name, keep=keep).with_will(f"state/{name}", name, WillDelayInterval=delay).connect(server).vanish()
    # A clean start ends the session, which would publish a will that the return has left in place.
    connect(server, "returns", keep=HOUR).disconnect()
    connect(server, "returns")
    wills = [watcher.message(), watcher.message()]
    assert {will.payload for will in wills} == {b"delayed", b"expires"}
    assert wills[0].timestamp - start >= 1


def test_a_restart_publishes_the_wills(server, connect, new_device):
    watcher = connect(server, "watcher", keep=HOUR).subscribe("state/#")
    new_device("meter").with_will("state/meter", "offline").connect(server)
    server.crash_and_start()
    assert watcher.resume(server).receive() == ("state/meter", "offline")


def test_retained_messages_survive_a_kill(server, connect):
    writer = connect(server)
    expected = {f"config/{number}": number.ljust(8000) for number in numbered(300)}
    writer.publish("config/0", "replaced", retain=True).publish("config/deleted", "old", "", retain=True)
    for topic, payload in expected.items():
        writer.publish(topic, payload, retain=True)
    writer.publish("config/0", "not retained").publish("other", "no match", retain=True)
    server.crash_and_start()

    reader = connect(server).subscribe("config/+")
    messages = [reader.message() for _ in expected]
    assert {message.topic: message.payload.decode() for message in messages if message.retain} == expected
    live = reader.publish("config/0", "live", retain=True).message()
    assert (live.payload, live.retain) == (b"live", False)


def test_an_expired_message_stays_in_the_stream(server, connect):
    reader = connect(server, "reader", keep=HOUR).subscribe("news/#").disconnect()
    writer = connect(server).publish("news/a", "brief", retain=True, MessageExpiryInterval=1)
    writer.publish("news/b", "lasting", retain=True, MessageExpiryInterval=HOUR)
    # Only the clock tells that the message has expired.
    time.sleep(2)
    for device in [reader.resume(server), connect(server).subscribe("news/#")]:
        message = device.message()
        assert message.payload == b"lasting"
        assert 0 < message.properties.MessageExpiryInterval < HOUR
    assert server.values("mqtt") == ["brief", "lasting"]


@pytest.mark.parametrize("settings", [{"mqtt.session.expiry.max": "1s"}])
def test_the_server_limits_the_absence(server, connect):
    devices = [connect(server, f"version {version}", version, keep=HOUR) for version in VERSIONS]
    assert devices[-1].properties.SessionExpiryInterval == 1
    wait_until(lambda: len(server.sessions()) == len(devices), "the sessions")
    for device in devices:
        device.subscribe("news/#").disconnect()
    wait_until(lambda: not server.sessions(), "the end of the sessions")
    assert not any(device.connect(server).session_present for device in devices)
