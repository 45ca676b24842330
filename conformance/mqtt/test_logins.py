"""TLS, the ways to log in, and rules."""

import subprocess

import httpx
import pytest
from certificates import write_certificates
from devices import BAD_LOGIN, HOUR, NOT_AUTHORIZED, UNSPECIFIED, V3, V5, VERSIONS
from packets import Kind, Message
from server import DEADLINE, PLAIN_HTTP, run, wait_until

ROOT, ADA, BOB = ((name, f"{name}-secret") for name in ["root", "ada", "bob"])
ENFORCING = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": ":".join(ROOT)}
OWN_TOPICS = ["everybody", "--allow", "read,write", "--subject", "sensors.{user}.>"]


@pytest.fixture
def server(new_server, tmp_path):
    """Ada and Bob may each use the topics below `sensors/NAME`."""
    server = new_server()
    server.configure(ENFORCING)
    server.start()
    server.environment |= {"LIFTBRIDGE_USER": ROOT[0], "LIFTBRIDGE_PASSWORD": ROOT[1]}
    for name, password in [ADA, BOB]:
        (tmp_path / name).write_text(password)
        server.admin("users", "add", name, "--new-password-file", tmp_path / name)
    server.admin("acl", "add", *OWN_TOPICS)
    return server


@pytest.fixture
def with_tls(new_server, tmp_path):
    """A server with a certificate. It is not started yet."""
    write_certificates(tmp_path, ["server", "ada"])
    server = new_server()
    server.configure({"tls.cert": tmp_path / "server.pem", "tls.key": tmp_path / "server.key"})
    return server


def can_publish(server, topic, *flags):
    command = ["mosquitto_pub", *server.flags, "-t", topic, "-q", "1", "-m", "hello", *flags]
    return subprocess.run(command, timeout=DEADLINE, check=False).returncode == 0


@pytest.mark.parametrize("transport", ["tcp", "websockets"])
def test_tls(with_tls, new_device, tmp_path, transport):
    with_tls.configure({"http.tls": "server"})
    with_tls.start()
    reader = new_device(transport=transport)
    reader.client.tls_set(tmp_path / "ca.pem")
    reader.connect(with_tls).subscribe("#")
    assert not can_publish(with_tls, "plain")
    assert can_publish(with_tls, "encrypted", "--cafile", tmp_path / "ca.pem")
    assert reader.receive() == ("encrypted", "hello")


def test_tls_can_be_off_for_mqtt_alone(with_tls):
    with_tls.configure({"mqtt.tls": "false"})
    with_tls.start()
    assert can_publish(with_tls, "plain")


def test_a_certificate_names_the_user(with_tls, tmp_path):
    with_tls.configure(ENFORCING | {"tls.client.auth.enabled": "true", "tls.client.auth.ca": tmp_path / "ca.pem"})
    with_tls.start()
    run(with_tls.programs / "liftbridge-admin", "--local", with_tls.directory / "data", "acl", "add", *OWN_TOPICS)
    trust = ["--cafile", tmp_path / "ca.pem"]
    ada = [*trust, "--cert", tmp_path / "ada.pem", "--key", tmp_path / "ada.key"]
    assert can_publish(with_tls, "sensors/ada/temp", *ada)
    assert not can_publish(with_tls, "sensors/bob/temp", *ada)
    assert not can_publish(with_tls, "sensors/ada/temp", *trust)


@pytest.mark.parametrize(("version", "transport"), [(V3, "tcp"), (V5, "tcp"), (V5, "websockets")])
def test_passwords_and_tokens(server, new_device, connect, tmp_path, version, transport):
    token = server.admin("--user", "ada", "--password-file", tmp_path / "ada", "login").decode().strip()
    options = {"version": version, "transport": transport}
    for login in [ADA, ("ada", token)]:
        connect(server, login=login, **options).publish("sensors/ada/temp", "3.5")
    assert [message["headers"]["MQTT-User"] for message in server.messages("mqtt")] == ["ada", "ada"]
    for login in [("ada", "wrong-secret"), ("nobody", ADA[1]), ("ada", token[:-8])]:
        assert new_device(login=login, **options).try_connect(server) == BAD_LOGIN
    assert token not in server.logged()


@pytest.mark.parametrize("version", VERSIONS)
def test_each_user_has_its_own_topics(server, connect, new_device, version):
    ada = connect(server, version=version, login=ADA).subscribe("sensors/ada/#")
    for foreign in ["sensors/bob/#", "$share/workers/sensors/bob/#"]:
        assert ada.try_subscribe(foreign) == (NOT_AUTHORIZED if version == V5 else UNSPECIFIED)
    assert ada.publish("sensors/ada/temp", "own").payloads(1) == ["own"]
    if version == V5:
        assert ada.try_publish("sensors/bob/temp", "foreign") == NOT_AUTHORIZED
        assert ada.properties.ReasonString
    else:
        ada.send("sensors/bob/temp", "foreign")
        ada.closed()
    with_foreign_will = new_device(version=version, login=ADA).with_will("sensors/bob/state", "offline")
    assert with_foreign_will.try_connect(server) == NOT_AUTHORIZED
    assert server.values("mqtt") == ["own"]


def test_a_wide_filter_gets_no_denied_topic(server, connect):
    server.admin("acl", "add", "ada", "--deny", "read", "--subject", "sensors.ada.private")
    root = connect(server, login=ROOT).publish("sensors/ada/private", "retained", retain=True)
    ada = connect(server, login=ADA)
    # The server may refuse the filters, or withhold the messages.
    for wide in ["#", "sensors/ada/#"]:
        ada.try_subscribe(wide)
    ada.subscribe("sensors/ada/temp")
    for topic in ["sensors/ada/private", "sensors/bob/temp", "sensors/ada/temp"]:
        root.publish(topic, "live")
    assert ada.receive() == ("sensors/ada/temp", "live")


@pytest.mark.parametrize("settings", [{"mqtt.refused": "drop"}])
def test_a_refused_message_can_be_dropped(server, connect):
    connect(server, version=V3, login=ADA).publish("sensors/bob/temp", "foreign").publish("sensors/ada/temp", "own")
    assert server.values("mqtt") == ["own"]


def test_a_revocation_withholds_messages(server, connect):
    rule = ["ada", "--allow", "read,write", "--subject", "news.>"]
    server.admin("acl", "add", *rule)
    present, absent = (
        connect(server, name, keep=HOUR, login=ADA).subscribe("news/+").subscribe("sensors/ada/+")
        for name in ["present", "absent"]
    )
    present.publish("news/today", "before")
    assert present.payloads(1) == absent.payloads(1) == ["before"]
    absent.disconnect()

    server.admin("acl", "remove", *rule)
    assert present.try_publish("news/today", "refused") == NOT_AUTHORIZED
    connect(server, login=ROOT).publish("news/today", "withheld").publish("sensors/ada/temp", "own")
    assert present.payloads(1) == absent.resume(server).payloads(1) == ["own"]
    present.disconnect()
    server.listed("present", missed=1)
    assert "liftbridge_mqtt_missed_total 2" in httpx.get(f"{server.url}/metrics", auth=ROOT, **PLAIN_HTTP).text
    assert "its user may not read the subject" in server.logged()


def test_a_member_without_its_right_waits_and_says_why(server, connect):
    worker = connect(server, "worker", keep=HOUR, login=ADA).subscribe("$share/workers/sensors/ada/+").disconnect()
    rule = ["ada", "--deny", "read", "--subject", "sensors.ada.secret"]
    server.admin("acl", "add", *rule)
    connect(server, login=ROOT).publish("sensors/ada/secret", "held")
    worker.resume(server)
    assert "may not read" in wait_until(lambda: server.sessions()["worker"]["trouble"], "the cause of the wait")
    assert worker.messages.empty()
    server.admin("acl", "remove", *rule)
    assert worker.payloads(1) == ["held"]
    server.listed("worker", missed=0, trouble=None)


def test_a_stored_qos_2_message_keeps_its_receipt_after_a_revocation(server, connect_bare):
    message = Message("sensors/ada/temp", b"once", 2)
    first = connect_bare(server, "meter", ADA)
    first.send(first.encode.publish(message, 7))
    assert first.expect(Kind.PUBREC, 7).codes == [0]
    first.vanish()
    server.admin("acl", "add", "ada", "--deny", "write", "--subject", "sensors.ada.temp")

    second = connect_bare(server, "meter", ADA)
    second.send(second.encode.publish(message, 7, duplicate=True))
    assert second.expect(Kind.PUBREC, 7).codes == second.release(7).codes == [0]
    # After the release, the same packet is a new message.
    second.send(second.encode.publish(message, 7))
    assert second.expect(Kind.PUBREC, 7).codes == [NOT_AUTHORIZED]
    assert server.values("mqtt") == ["once"]


def test_a_removed_user_is_disconnected(server, connect):
    ada = connect(server, login=ADA)
    server.admin("users", "remove", "ada")
    assert ada.closed() == NOT_AUTHORIZED


def test_users_do_not_share_client_ids(server, connect, tmp_path):
    ada = connect(server, "meter", keep=HOUR, login=ADA).subscribe("sensors/ada/+")
    bob = connect(server, "meter", keep=HOUR, login=BOB)
    assert not bob.session_present
    wait_until(lambda: server.shown("mqtt", "sessions")["count"] == 2, "both sessions")

    as_bob = ["--user", "bob", "--password-file", tmp_path / "bob"]
    assert server.try_admin(*as_bob, "mqtt", "kick", "meter", "--of", "ada", "--yes").returncode == 1
    assert "sensors/ada" not in server.try_admin(*as_bob, "mqtt", "sessions").stdout
    server.admin("mqtt", "kick", "meter", "--of", "bob", "--yes")
    bob.closed()
    assert ada.publish("sensors/ada/temp", "3.5").payloads(1) == ["3.5"]
