"""What programs need that were written against Mosquitto."""

import getpass
from types import SimpleNamespace

import pytest
from packets import V3, V5, Kind, Message
from server import reserve_port, wait_until


def ids_of(message):
    return [value for name, value in message.properties if name == "subscription_id"]


@pytest.fixture
def start_bridge(server, background, cleanup, tmp_path):
    """Starts a Mosquitto with a bridge to the server that has its defaults, and these further lines."""

    def start(*settings):
        edge = SimpleNamespace(mqtt_port=cleanup.enter_context(reserve_port()).getsockname()[1])
        lines = [f"user {getpass.getuser()}", f"listener {edge.mqtt_port} 127.0.0.1", "allow_anonymous true"]
        lines += ["log_type all", "connection centre", f"address {server.mqtt}", *settings]
        (tmp_path / "edge.conf").write_text("\n".join(lines) + "\n")
        background("mosquitto", "-c", tmp_path / "edge.conf", ready="Received SUBACK")
        return edge

    return start


def test_a_bridge_gets_no_echo_and_keeps_retained_messages(server, connect, start_bridge):
    centre = connect(server).subscribe("site/#", 2)
    edge = start_bridge("topic site/# both 2")
    local = connect(edge).subscribe("site/#", 2)
    connect(edge).publish("site/door", "open", qos=2)
    assert centre.receive() == ("site/door", "open")
    centre.publish("site/config", "v2", qos=2, retain=True)
    assert [local.receive(), local.receive()] == [("site/door", "open"), ("site/config", "v2")]
    assert connect(edge).subscribe("site/config").message().retain


def test_a_bridge_connects_although_the_rules_deny_its_status(server, connect, start_bridge):
    server.admin("acl", "add", "anonymous", "--allow", "read,write", "--subject", "site.>")
    server.admin("acl", "add", "anonymous", "--allow", "all", "--cluster")
    server.admin("acl", "mode", "enforce")
    centre = connect(server).subscribe("site/#")
    connect(start_bridge("topic site/# both 1")).publish("site/door", "open")
    assert centre.receive() == ("site/door", "open")
    assert "the status of a bridge is dropped" in server.logged()


@pytest.mark.parametrize(
    ("settings", "copies"), [({}, [[1], [2]]), ({"mqtt.overlaps": "once"}, [[1, 2]])], ids=["each-id", "once"]
)
def test_each_subscription_id_gets_a_copy_as_node_red_needs(server, connect, connect_bare, copies):
    red = connect_bare(server, "node-red")
    for number, name in enumerate(["home/door", "home/#"], 1):
        red.subscribe({name: 1}, [("subscription_id", number)])
    connect(server).publish("home/door", "open").publish("home/end", "marker")
    assert [ids_of(message) for message in red.receive_until(Message("home/end", b"marker"))] == copies


def test_home_assistant_gets_the_states_of_600_devices(server, open_bare):
    topics = [f"zigbee2mqtt/device {number}{last}" for number in range(600) for last in ("", "/availability")]
    home = open_bare(server, V3)
    home.connect(home.encode.connect("home-assistant"))
    home.publish(*[Message(topic, b"on", 1, retain=True) for topic in topics])
    assert home.subscribe(dict.fromkeys(topics, 0)) == [0] * len(topics)
    assert [home.receive().topic for _ in topics] == topics


@pytest.mark.parametrize("name", ["metrics/#", "$share/telegraf/metrics/#"])
def test_telegraf_gets_1000_messages_before_its_first_ack(server, connect_bare, name):
    telegraf = connect_bare(server, "telegraf")
    telegraf.subscribe({name: 1})
    server.fill("metrics/cpu", range(1001))
    assert len({telegraf.expect(Kind.PUBLISH).id for _ in range(1000)}) == 1000
    telegraf.ping()
    assert not telegraf.unread


@pytest.mark.parametrize("settings", [{"mqtt.filters.max": 2, "mqtt.filters.shared.max": 0}])
def test_a_refused_filter_is_counted_and_the_log_names_the_setting(server, connect_bare):
    assert connect_bare(server, "d").subscribe({"a": 0, "b": 0, "c": 0}) == [0, 0, 0x97]
    assert connect_bare(server, "e").subscribe({"$share/g/a": 0}) == [0x97]
    assert server.metric('liftbridge_mqtt_filters_refused_total{reason="limit"}') == 2
    wait_until(lambda: "raise `mqtt.filters.max`" in server.logged(), "the name of the setting")


def test_only_the_server_publishes_below_sys(server, connect):
    client = connect(server)
    assert client.try_publish("$SYS/broker/uptime", "1") == 0x87
    client.publish("$delayed/5/jobs", "x")
    wait_until(lambda: "`$delayed/` delays nothing" in server.logged(), "a hint")


def test_the_topics_of_sparkplug_can_have_a_stream(server, connect):
    server.admin("streams", "create", "mqtt.spBv1.0")
    host = connect(server).subscribe("spBv1.0/+/NBIRTH/+")
    host.publish("spBv1.0/plant/NBIRTH/edge", "born")
    assert host.receive() == ("spBv1.0/plant/NBIRTH/edge", "born")
    assert [it["key"] for it in server.messages("mqtt.spBv1.0")] == ["spBv1.0/plant/NBIRTH/edge"]


def test_a_user_property_delays_a_message_for_queues(server, connect):
    worker = connect(server).subscribe("$share/workers/jobs")
    worker.publish("jobs", "later", UserProperty=("Liftbridge-Delay", "1h")).publish("jobs", "now")
    assert worker.receive() == ("jobs", "now")
    assert worker.try_publish("jobs", "never", UserProperty=("Liftbridge-Deliver-At", "soon")) >= 0x80


def test_a_rule_can_name_the_client_id(server, open_bare):
    server.admin("acl", "add", "anonymous", "--allow", "read", "--subject", "cmd.{client}")
    server.admin("acl", "add", "anonymous", "--allow", "all", "--cluster")
    server.admin("acl", "mode", "enforce")
    device = open_bare(server, V5)
    device.connect(device.encode.connect("oslo"))
    assert device.subscribe({"cmd/oslo": 0, "cmd/bergen": 0, "cmd/+": 0}) == [0, 0x87, 0x87]
