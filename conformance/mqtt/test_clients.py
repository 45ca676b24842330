"""The usual clients of MQTT, and Mosquitto as a bridge."""

import getpass
from pathlib import Path
from types import SimpleNamespace

import pytest
from devices import HOUR, VERSIONS, numbered
from server import reserve_port, run

HERE = Path(__file__).parent


def url_of(server, scheme):
    return f"ws://{server.http}/mqtt" if scheme == "ws" else f"tcp://{server.mqtt}"


def test_first_steps(server, background):
    archive = ["mosquitto_sub", *server.flags, "-t", "sensors/#", "-q", "1", "-c", "-i", "archive", "-v"]
    run(*archive, "-E")
    run("mosquitto_pub", *server.flags, "-t", "sensors/oslo", "-q", "1", "-m", '{"temp":3.5}')
    assert run(*archive, "-C", "1") == b'sensors/oslo {"temp":3.5}\n'
    assert run("kcat", "-b", server.kafka, "-C", "-t", "mqtt", "-e", "-K", " ") == b'sensors/oslo {"temp":3.5}\n'

    device = background("mosquitto_sub", *server.flags, "-t", "cmd/#", "-v", "-d", ready="SUBACK")
    server.admin("streams", "create", "mqtt.cmd")
    server.admin("publish", "mqtt.cmd", "reboot", "--key", "cmd/oslo")
    device.wait_for("cmd/oslo reboot")
    server.listed("archive", filters=["sensors/#"])
    assert b"sensors/#" in server.admin("mqtt", "sessions")


def test_mosquitto_rr(server, connect, background):
    service = connect(server).subscribe("clock/ask")
    flags = ["-t", "clock/ask", "-e", "clock/answer", "-m", "time?", "-D", "publish", "correlation-data", "7"]
    caller = background("mosquitto_rr", *server.flags, *flags, "-F", "%D: %p", "-d", ready="SUBACK")
    request = service.message().properties
    service.publish(request.ResponseTopic, "noon", CorrelationData=request.CorrelationData)
    caller.wait_for("7: noon")


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("transport", ["tcp", "websockets"])
def test_paho_python(server, connect, transport, version):
    reader, writer = (connect(server, version=version, transport=transport) for _ in range(2))
    reader.subscribe("sensors/+", 2)
    payloads = [b"", b"small", bytes(range(256)) * 1000]
    for qos in range(3):
        writer.publish("sensors/tromsø *.>%", *payloads, qos=qos)
        for payload in payloads:
            message = reader.message()
            assert (message.topic, message.payload, message.qos) == ("sensors/tromsø *.>%", payload, qos)


@pytest.mark.parametrize("version", ["4", "5"])
@pytest.mark.parametrize("scheme", ["tcp", "ws"])
def test_mqtt_js(server, scheme, version):
    assert run("node", HERE / "node/exchange.cjs", url_of(server, scheme), version) == b"done\n"


@pytest.mark.parametrize("scheme", ["tcp", "ws"])
def test_paho_go(server, scheme):
    run("go", "run", ".", url_of(server, scheme), cwd=HERE / "go")
    assert server.values("mqtt") == numbered(200) * 3


def test_a_mosquitto_bridge_delivers_its_backlog(server, connect, background, cleanup, tmp_path):
    edge = SimpleNamespace(mqtt_port=cleanup.enter_context(reserve_port()).getsockname()[1])
    lines = [
        f"user {getpass.getuser()}",
        f"listener {edge.mqtt_port} 127.0.0.1",
        "allow_anonymous true",
        "log_type all",
        "connection centre",
        f"address {server.mqtt}",
        "restart_timeout 1",
        "topic sensors/# out 1",
        "topic cmd/# in 1",
    ]
    (tmp_path / "edge.conf").write_text("\n".join(lines) + "\n")
    background("mosquitto", "-c", tmp_path / "edge.conf", ready="Received SUBACK")
    device = connect(edge).subscribe("cmd/#")
    reader = connect(server, "reader", keep=HOUR).subscribe("sensors/#").disconnect()

    server.kill()
    device.publish("sensors/oslo", *numbered(500))
    server.start()
    assert reader.resume(server).payloads(500) == numbered(500)
    reader.publish("cmd/oslo", "reboot")
    assert device.receive() == ("cmd/oslo", "reboot")
