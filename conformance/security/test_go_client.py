"""The unchanged Go client under rules and quotas. The steps and their checks are in `conformance/go/security`."""

import json
import subprocess
from pathlib import Path

import pytest

from parts import Relay
from server import DEADLINE, run

ORDERS = {"name": "orders"}
# The keys of the Go server's documentation, in its layout.
GO_CONFIGURATION = """
tls:
  key: {certificates}/server.key
  cert: {certificates}/server.pem
  client.auth.enabled: true
  client.auth.ca: {certificates}/ca.pem
  client.authz.enabled: true
  client.authz.model: {files}/model.conf
  client.authz.policy: {files}/policy.csv
"""


@pytest.fixture
def go(go_program, certificates):
    """Runs a step, and returns what it has measured."""

    def step(name, server):
        first_line = run(go_program, name, server.grpc, cwd=certificates).splitlines()[0]
        return json.loads(first_line) if first_line.startswith(b"{") else None

    return step


@pytest.fixture
def server(start_server):
    return start_server(tls="mutual")


def allow_group(server):
    server.allow("read", name="ada", group={"name": "billing"})
    for name in ["ada", "bob"]:
        server.allow("read", name=name, stream=ORDERS)


def test_the_files_of_the_go_server_decide_each_call(go, new_server, certificates, tmp_path):
    configuration, files = tmp_path / "liftbridge.yaml", Path(__file__).parent / "go-server"
    configuration.write_text(GO_CONFIGURATION.format(certificates=certificates, files=files))
    server = new_server(base={"auth.superusers": "cert:ops"})
    server.start("--config", configuration)
    go("policy-file", server)
    server.audited(outcome="denied", user="client1", by="certificate", call="DeleteStream", on="stream:bar")


def test_publishes_to_a_forbidden_stream_do_not_end_the_call(go, server):
    server.allow("write", name="ada", stream=ORDERS)
    go("publish-in-turns", server)


def test_a_denied_subscribe_does_not_disturb_the_reader_of_a_group(go, server):
    allow_group(server)
    go("denied-subscribe", server)


def test_read_on_all_streams_gives_cursors_but_no_internal_stream(go, start_server):
    server = start_server({"activity.stream.enabled": "true", "audit.stream": "true"}, tls="mutual")
    server.allow("read", name="ada", stream={"prefix": ""})
    go("cursors", server)


def test_a_consumer_needs_the_rule_of_its_group(go, server):
    allow_group(server)
    go("group", server)


def test_basic_works_until_the_client_reconnects(go_program, new_server, cleanup):
    server = new_server()
    # A restart can outlast the client's five attempts to reconnect. A relay cuts the connection without that race.
    relay = Relay(cleanup, server.port)
    server.configure({"host": "127.0.0.1", "port": relay.port})
    server.start()
    server.create("orders")
    server.add_user("ada")
    server.allow("read,write", name="ada", stream=ORDERS)
    command = [go_program, "basic", f"127.0.0.1:{relay.port}"]
    client = cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    cleanup.callback(client.kill)
    assert client.stdout.readline() == b"cut\n"
    relay.cut()
    client.communicate(b"\n", DEADLINE)
    assert client.returncode == 0


def test_full_speed_gets_the_rate_of_the_quota(go, server, pytestconfig, record_property):
    quota = 2_000_000
    server.allow("write", name="ada", stream=ORDERS)
    server.limit("ada", "produce", quota)
    result = go("full-speed", server)
    record_property("the Go client under a quota of 2 MB/s", f"{result['rate'] / 1e6:.3f} MB/s")
    # The quota saves up one second. This bound holds however the machine stalls.
    assert result["bytes"] <= 1.02 * quota * (result["seconds"] + 1)
    if not pytestconfig.getoption("--ci"):
        assert result["rate"] == pytest.approx(quota, rel=0.1)


def test_too_many_subscriptions_do_not_look_like_a_readonly_stream(go, server):
    server.allow("read", name="ada", stream=ORDERS)
    server.limit("ada", "subscriptions", 2)
    go("subscription-room", server)


def test_a_consumer_over_its_fetch_quota_stays_in_its_group_and_commits(go, start_server):
    server = start_server({"groups.consumer.timeout": "3s"}, tls="mutual")
    allow_group(server)
    server.limit("ada", "fetch", 10_000)
    # The last message waits until 80,000 bytes are paid for, of which 10,000 were saved up.
    assert go("slow-group", server)["seconds"] > 6.5
