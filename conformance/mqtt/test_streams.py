"""Topics as streams: their homes, the other protocols, schemas, retention and backups."""

import asyncio
import json
import time

import httpx
import nats
import pytest
from devices import BAD_PAYLOAD, HOUR, V3, numbered
from server import DEADLINE, PLAIN_HTTP, run, wait_until


@pytest.mark.parametrize("settings", [{"mqtt.stream": "iot"}])
def test_the_longest_name_is_the_home(server, connect):
    homes = {"a/b/c": "iot.a.b", "a/x": "iot.a", "x": "iot"}
    server.create("iot.a")
    server.create("iot.a.b")
    device = connect(server).subscribe("#")
    for topic in homes:
        assert device.publish(topic, "value").receive() == (topic, "value")
    for topic, home in homes.items():
        assert [message["key"] for message in server.messages(home)] == [topic]


def test_subscribers_follow_new_streams_and_partitions(server, connect):
    present = connect(server).subscribe("sensors/#")
    absent = connect(server, "absent", keep=HOUR).subscribe("sensors/#").disconnect()
    changes = [
        ["alter", "mqtt", "--partitions", "3"],
        ["create", "mqtt.sensors", "--partitions", "2"],
        ["alter", "mqtt.sensors", "--partitions", "4"],
    ]
    for step, change in enumerate(changes):
        server.admin("streams", *change)
        numbers = numbered(30 * step, 30 * step + 30)
        for number in numbers:
            present.publish(f"sensors/{number}", number)
        assert sorted(present.payloads(30), key=int) == numbers
    assert sorted(absent.resume(server).payloads(90), key=int) == numbered(90)
    assert all(partition["log_end"] for partition in server.shown("streams", "describe", "mqtt.sensors")["partitions"])


def test_subscribers_follow_a_stream_that_is_made_anew(server, connect):
    server.create("mqtt.sensors")
    present = connect(server).publish("sensors/oslo", *numbered(5)).subscribe("sensors/#")
    absent = connect(server, "absent", keep=HOUR).subscribe("sensors/#").disconnect()
    server.admin("streams", "delete", "mqtt.sensors", "--yes")
    server.create("mqtt.sensors")
    present.publish("sensors/oslo", "first")
    assert present.payloads(1) == absent.resume(server).payloads(1) == ["first"]


def test_kafka(server, connect):
    server.create("mqtt.cmd")
    device = connect(server, "meter").subscribe("#", 2)
    kcat = ["kcat", "-b", server.kafka]
    lines = b"sensors/oslo not-below-the-stream\ncmd/+ no-topic\ncmd/oslo reboot\n"
    run(*kcat, "-P", "-t", "mqtt.cmd", "-K", " ", "-H", "by=ops", "-z", "lz4", input=lines)
    message = device.message()
    assert (message.topic, message.payload, message.qos) == ("cmd/oslo", b"reboot", 1)
    assert ("by", "ops") in message.properties.UserProperty

    pairs = [("tag", "b"), ("tag", "a"), ("MQTT-User", "root")]
    device.publish("sensors/oslo", "3.5", ContentType="text/plain", UserProperty=pairs)
    assert device.message().properties.UserProperty == pairs
    key, value, headers = run(*kcat, "-C", "-t", "mqtt", "-e", "-f", "%k|%s|%h").decode().split("|")
    assert (key, value) == ("sensors/oslo", "3.5")
    assert "tag=b,tag=a,MQTT-Property-MQTT-User=root" in headers
    assert {"MQTT-QoS=1", "MQTT-Client=meter", "MQTT-Content-Type=text/plain"} <= set(headers.split(","))


def test_http(server, connect):
    device = connect(server).subscribe("cmd/#").publish("sensors/oslo", "3.5")
    url = f"{server.url}/v1/streams/mqtt"
    [message] = httpx.get(f"{url}/messages", **PLAIN_HTTP).json()["messages"]
    assert (message["key"], message["value"]) == ("sensors/oslo", "3.5")
    command = {"to": "cmd/oslo", "do": "reboot"}
    headers = {"X-Liftbridge-Key-Field": "to"}
    httpx.post(f"{url}/publish", json=command, headers=headers, **PLAIN_HTTP).raise_for_status()
    topic, payload = device.receive()
    assert (topic, json.loads(payload)) == ("cmd/oslo", command)


def test_nats(server, connect):
    server.admin("streams", "create", "mqtt.cmd", "--subject", "cmd.>")
    server.admin("streams", "create", "copies", "--subject", "sensors.>")
    device = connect(server).subscribe("cmd/#")

    async def exchange():
        async with await nats.connect(f"nats://{server.nats}") as client:
            subscription = await client.subscribe("sensors.>")
            await client.publish("cmd.oslo", b"reboot")
            assert await asyncio.to_thread(device.receive) == ("cmd/oslo", "reboot")
            device.publish("sensors/v1.2/new york", "3.5")
            return await subscription.next_msg(DEADLINE)

    message = asyncio.run(exchange())
    assert (message.subject, message.data) == ("sensors.v1//2.new%20york", b"3.5")
    assert server.values("copies") == []


def test_a_schema_refuses_a_message(server, connect, tmp_path):
    (tmp_path / "reading.json").write_text(json.dumps({"type": "object", "required": ["temp"]}))
    server.admin("schemas", "put", "mqtt.sensors-value", tmp_path / "reading.json")
    server.admin("streams", "create", "mqtt.sensors", "--schema-check", "plain")
    device = connect(server).publish("sensors/oslo", '{"temp":1}', retain=True)
    assert device.try_publish("sensors/oslo", "{}", retain=True) == BAD_PAYLOAD
    assert "temp" in device.properties.ReasonString
    device.publish("sensors/oslo", '{"temp":2}')
    old = connect(server, version=V3)
    old.send("sensors/oslo", "{}")
    old.closed()
    assert server.rows("mqtt.sensors") == [{"temp": 1}, {"temp": 2}]
    assert device.subscribe("sensors/#").payloads(1) == ['{"temp":1}']

    assert device.publish("sensors/oslo", "", retain=True).payloads(1) == [""]
    newcomer = connect(server).subscribe("sensors/#")
    assert newcomer.publish("sensors/bergen", '{"temp":3}').receive() == ("sensors/bergen", '{"temp":3}')


def test_what_retention_removes_counts_as_missed(server, connect):
    server.admin("streams", "create", "mqtt.sensors", "--segment-max-bytes", "4KiB", "--cleaner-interval", "1s")
    reader = connect(server, "reader", keep=HOUR).subscribe("sensors/#").disconnect()
    writer = connect(server).publish("sensors/unit", "celsius", retain=True)
    for number in numbered(1, 50):
        writer.publish("sensors/oslo", number.ljust(1000))
    server.admin("streams", "alter", "mqtt.sensors", "--retention-max-messages", "10")
    wait_until(lambda: len(server.values("mqtt.sensors")) < 20, "retention")
    kept = server.values("mqtt.sensors")

    assert reader.resume(server).payloads(len(kept)) == kept
    reader.disconnect()
    server.listed("reader", missed=50 - len(kept))
    assert writer.subscribe("sensors/unit").payloads(1) == ["celsius"]


def test_a_truncated_message_is_not_delivered(server, connect):
    reader = connect(server, "reader", keep=HOUR).subscribe("sensors/#").disconnect()
    present = connect(server).subscribe("sensors/#").publish("sensors/oslo", "removed", "kept")
    assert present.payloads(2) == ["removed", "kept"]
    server.admin("streams", "truncate", "mqtt", "--partition", "0", "--before", "1", "--yes")
    assert reader.resume(server).payloads(1) == ["kept"]


@pytest.fixture
def store(tmp_path):
    return tmp_path / "store"


@pytest.fixture
def old(new_server, store):
    """A running server that can make backups."""
    server = new_server("old")
    server.use_store(store)
    server.start()
    return server


@pytest.fixture
def new(new_server, store):
    """The server that restores them. It is not started yet."""
    server = new_server("new")
    server.use_store(store)
    return server


def test_a_backup_has_sessions_and_retained_messages(old, new, store, connect):
    reader = connect(old, "reader", keep=HOUR).subscribe("sensors/#")
    assert reader.publish("sensors/oslo", "handled").payloads(1) == ["handled"]
    reader.disconnect()
    old.listed("reader", server=None)
    connect(old).publish("sensors/oslo", "waiting").publish("config/unit", "celsius", retain=True)
    connect(old).publish("config/brief", "expires before the restore", retain=True, MessageExpiryInterval=3)
    expires_at = time.monotonic() + 3
    old.admin("backup", "create", "monday")
    old.kill()

    new.start()
    time.sleep(max(0, expires_at - time.monotonic()))
    new.admin("restore", "--from", store, "--backup", "monday", "--yes")
    assert reader.resume(new).publish("sensors/oslo", "new").payloads(2) == ["waiting", "new"]
    assert connect(new).subscribe("config/#").receive() == ("config/unit", "celsius")


def test_a_session_that_is_not_in_the_backup_skips_restored_messages(old, new, store, connect):
    old.create("mqtt.cmd")
    connect(old).publish("cmd/oslo", *numbered(3))
    old.admin("backup", "create", "monday")
    old.kill()

    new.start()
    present, absent = (connect(new, name, keep=HOUR).subscribe("cmd/#") for name in ["present", "absent"])
    absent.disconnect()
    new.admin("restore", "--from", store, "--backup", "monday", "--streams", "mqtt.cmd", "--yes")
    present.publish("cmd/oslo", "new")
    assert new.values("mqtt.cmd") == [*numbered(3), "new"]
    assert present.payloads(1) == absent.resume(new).payloads(1) == ["new"]


def test_a_restore_in_two_steps_repeats_unacknowledged_messages(old, new, store, connect):
    old.create("mqtt.cmd")
    reader = connect(old, "reader", keep=HOUR, manual_ack=True).subscribe("#")
    assert reader.publish("cmd/oslo", "open").payloads(1) == ["open"]
    reader.disconnect()
    old.listed("reader", server=None)
    old.admin("backup", "create", "monday")
    old.kill()

    new.start()
    for stream in ["mqtt", "mqtt.cmd"]:
        new.admin("restore", "--from", store, "--backup", "monday", "--streams", stream, "--yes")
    assert reader.resume(new).publish("cmd/oslo", "new").payloads(1) == ["open"]
