"""Servers that stand still, or that take the end of a log with them."""

import pytest
from devices import HOUR, numbered
from packets import V3, Kind, Message, frame
from server import Cluster, wait_until

# A frozen server keeps its partitions and its clients' sessions, however long the test takes.
PATIENT = {"clustering.session.timeout": "5m", "clustering.replica.max.lag.time": "1h"}


@pytest.fixture
def settings():
    return PATIENT


@pytest.fixture
def cluster(new_server, connect):
    """Only `a` votes, and has the stream `mqtt` and MQTT's tables. So it serves its clients without the others."""
    cluster = Cluster(map(new_server, "abc"))
    for server in cluster:
        server.configure({"clustering.raft.voters": 1, "cursors.stream.partitions": 0})
    cluster.a.start()
    connect(cluster.a).disconnect()
    for stream in ["mqtt", "__mqtt", "__mqtt_retained"]:
        cluster.a.admin("streams", "alter", stream, "--replication-factor", "1")
    cluster.b.start()
    cluster.c.start()
    return cluster


def create_sensors(cluster, replicas, *flags):
    """Creates the stream `mqtt.sensors` on these servers. The first one leads."""
    cluster.a.admin("streams", "create", "mqtt.sensors", "--replication-factor", str(len(replicas)), *flags)
    cluster.a.admin("partitions", "assign", "mqtt.sensors", "0", *replicas, "--wait")
    wait_for_sensors(cluster, leader=replicas[0])


def wait_for_sensors(cluster, **fields):
    def matches():
        [partition] = cluster.a.shown("streams", "describe", "mqtt.sensors")["partitions"]
        return fields.items() <= partition.items()

    wait_until(matches, f"a partition with {fields}")


def payloads_before(device, marker):
    return list(iter(lambda: device.receive()[1], marker))


@pytest.mark.parametrize("settings", [{}])
def test_sessions_get_the_messages_that_replace_a_lost_end(cluster, connect, connect_bare):
    a, b, c = cluster
    create_sensors(cluster, "bc", "--min-isr", "1")
    absent, present = (connect(a, name, keep=HOUR).subscribe("sensors/#") for name in ["absent", "present"])
    a.fill("sensors/oslo", ["kept"], "mqtt.sensors")
    c.stop()
    wait_for_sensors(cluster, isr=["b"])
    # It withholds an ack, so it never sees the log while that is shorter than before.
    slow = connect_bare(a, "slow", receive_maximum=1)
    assert slow.subscribe({"sensors/#": 1}) == [1]
    a.fill("sensors/oslo", ["lost"] * 3, "mqtt.sensors")
    assert absent.payloads(4) == present.payloads(4) == ["kept", "lost", "lost", "lost"]
    withheld = slow.expect(Kind.PUBLISH)
    absent.disconnect()
    a.listed("absent", server=None)

    b.kill()
    c.start()
    # `streams describe` would wait for the dead leader.
    wait_until(lambda: not a.shown("partitions", "explain", "mqtt.sensors", "0")["leader"], "the loss of the leader")
    a.admin("partitions", "elect", "mqtt.sensors", "0", "c", "--yes")
    new = numbered(5)
    a.fill("sensors/oslo", [*new, "last"], "mqtt.sensors")
    assert [(it["offset"], it["value"]) for it in a.messages("mqtt.sensors")] == list(enumerate(["kept", *new, "last"]))

    assert payloads_before(present, "last") == new
    assert payloads_before(absent.resume(a), "last") == new
    slow.acknowledge(withheld)
    received = slow.receive_until(Message("sensors/oslo", b"last"))
    assert [it.payload.decode() for it in received if it.payload != b"lost"] == new


def test_damage_that_hides_the_end_of_an_epoch_makes_a_session_wait(cluster, connect):
    a, b, c = cluster
    create_sensors(cluster, "b")
    reader = connect(a, "reader", keep=HOUR).subscribe("sensors/#").disconnect()
    a.fill("sensors/oslo", ["to be damaged"], "mqtt.sensors")
    a.admin("partitions", "assign", "mqtt.sensors", "0", "c", "--wait")
    a.fill("sensors/oslo", ["intact"], "mqtt.sensors")
    c.stop()
    [log] = c.directory.glob("data/streams/*-mqtt.sensors/0/*.log")
    log.write_bytes(log.read_bytes().replace(b"to be damaged", b"is damaged..."))
    c.start()

    # `a` has followed the change of leader, and would need no search.
    reader.resume(b)
    wait_until(lambda: "damage hides" in (a.sessions()["reader"]["trouble"] or ""), "the cause of the wait")
    assert reader.messages.empty()
    a.admin("streams", "truncate", "mqtt.sensors", "--before", "1", "--yes")
    assert reader.payloads(1) == ["intact"]
    a.listed("reader", missed=1, trouble=None)
    assert b"missed messages or cannot read them: 1, such as `reader`" in a.admin("cluster", "attention")


def test_a_frozen_server_drops_the_messages_of_clients_that_have_moved_on(cluster, connect, connect_bare):
    # Once this has worked, `b` knows all streams.
    connect(cluster.b).publish("state/retained", "first", retain=True)
    left_behind = {name: connect_bare(cluster.b, name) for name in ["plain", "retained"]}
    with cluster.b.frozen():
        for name, old in left_behind.items():
            topic, retain = f"state/{name}", name == "retained"
            old.send(old.encode.publish(Message(topic, b"stale", 1, retain)))
            connect(cluster.a, name, keep=HOUR).publish(topic, "fresh", retain=retain)
    for old in left_behind.values():
        assert [packet.kind for packet in old.rest()] == [Kind.DISCONNECT]
    reader = connect(cluster.b).publish("other", "last")
    assert cluster.a.values("mqtt") == ["first", "fresh", "fresh", "last"]
    assert reader.subscribe("state/#").receive() == ("state/retained", "fresh")


def test_an_abandoned_connect_ends_before_it_can_evict_its_successor(cluster, new_device, open_bare):
    create_sensors(cluster, "ab", "--min-isr", "2")
    meter = new_device("meter", keep=HOUR).with_will("sensors/state", "offline").connect(cluster.a)
    with cluster.b.frozen():
        # Each CONNECT of this client now waits for the commit of its will.
        meter.vanish()
        wait_for_sensors(cluster, log_end=1)
        abandoned = open_bare(cluster.a, V3)
        abandoned.send(abandoned.encode.connect("meter", clean=False), frame(Kind.PINGREQ))
        # If the server kept trying, a CONNACK would tell the outcome.
        assert abandoned.vanish() == []
    meter.resume(cluster.a).publish("sensors/state", "online")
    assert cluster.a.values("mqtt.sensors") == ["offline", "online"]


def test_a_repeated_qos_2_message_stays_out_of_its_topics_new_stream(cluster, connect_bare):
    create_sensors(cluster, "ab", "--min-isr", "2", "--duplicate-window", "1h")
    message = Message("sensors/oslo", b"once", 2)
    first = connect_bare(cluster.a, "meter")
    with cluster.b.frozen():
        # The connection ends between the append and the commit, so the session does not know the outcome.
        first.send(first.encode.publish(message, 7))
        wait_for_sensors(cluster, log_end=1)
        second = connect_bare(cluster.a, "meter")
        assert [packet.kind for packet in first.rest()] == [Kind.DISCONNECT]
    cluster.a.create("mqtt.sensors.oslo")

    second.send(second.encode.publish(message, 7, duplicate=True))
    assert second.expect(Kind.PUBREC, 7).codes == second.release(7).codes == [0]
    second.publish(Message("sensors/oslo", b"next", 2))
    assert cluster.a.values("mqtt.sensors") == ["once"]
    assert cluster.a.values("mqtt.sensors.oslo") == ["next"]
