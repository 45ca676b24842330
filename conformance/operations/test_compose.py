"""The Compose files and the Dockerfile, without a container engine. `containers.py` says what stands in for one."""

import json
import os
import re
import sys
import tomllib
from dataclasses import dataclass
from pathlib import Path

import pytest
from containers import ROOT, Namespace, Project, instructions, parse
from server import run, wait_until

NATS_PUBLISHER = r"""
import socket, sys
host, port, login, subject, value = sys.argv[1:]
with socket.create_connection((host, int(port))) as connection, connection.makefile() as lines:
    lines.readline()
    connection.sendall(f"CONNECT {login}\r\nPUB {subject} {len(value)}\r\n{value}\r\nPING\r\n".encode())
    while (line := lines.readline().strip()) != "PONG":
        assert line and not line.startswith("-ERR"), line
"""


@dataclass
class Clients:
    """A client of each protocol, in one network and with the usual ports of `host`."""

    namespace: Namespace
    host: str
    password: str | None = None

    def admin(self, *arguments):
        login = {"LIFTBRIDGE_USER": "admin", "LIFTBRIDGE_PASSWORD": self.password} if self.password else {}
        program = Path(os.environ["LIFTBRIDGE_PROGRAMS"]).resolve() / "liftbridge-admin"
        flags = [f"--address={self.host}:9292", "--timeout=60s", "--plaintext-credentials"]
        return self.namespace.run(program, *flags, *arguments, env=login)

    def kcat(self, *arguments, **options):
        login = "security.protocol=sasl_plaintext sasl.mechanisms=SCRAM-SHA-256 sasl.username=admin"
        properties = [*login.split(), f"sasl.password={self.password}"] if self.password else []
        flags = [f"-b{self.host}:9092", *(f"-X{it}" for it in properties)]
        return self.namespace.run("kcat", *flags, *arguments, **options)

    def curl(self, path, *arguments):
        login = ["--user", f"admin:{self.password}"] if self.password else []
        return self.namespace.run("curl", "-sS", "--fail-with-body", *login, f"{self.host}:9293{path}", *arguments)

    def status(self, path, *arguments):
        """The status code of a request without a login."""
        options = ["-s", "-o", "/dev/null", "-w", "%{http_code}"]
        return int(self.namespace.run("curl", *options, f"{self.host}:9293{path}", *arguments))

    def nats(self, subject, value):
        login = json.dumps({"verbose": False} | ({"user": "admin", "pass": self.password} if self.password else {}))
        self.namespace.run(sys.executable, "-c", NATS_PUBLISHER, self.host, "4222", login, subject, value)

    def mqtt(self, topic, value):
        login = ["-u", "admin", "-P", self.password] if self.password else []
        self.namespace.run("mosquitto_pub", "-h", self.host, *login, "-q", "1", "-t", topic, "-m", value)

    def use_every_protocol(self, stream):
        """Each of three servers leads one of the partitions, so the clients must reach them all."""
        self.curl("/v1/streams", "--json", json.dumps({"name": stream, "partitions": 3}))
        for partition in "012":
            self.admin("publish", stream, f"--partition={partition}", f"grpc{partition}")
            self.kcat("-P", "-t", stream, "-p", partition, input=f"kafka{partition}".encode())
        self.curl(f"/v1/streams/{stream}/publish/raw", "--data-binary", "http")
        self.nats(stream, "nats")
        expected = sorted(["http", "nats", *(kind + partition for kind in ("grpc", "kafka") for partition in "012")])
        assert sorted(self.admin("subscribe", stream, "--values", "--follow", "--limit=8").split()) == expected
        assert sorted(self.kcat("-C", "-e", "-q", "-t", stream).split()) == expected
        assert self.curl(f"/v1/streams/{stream}/messages").count('"value"') == len(expected)
        self.mqtt("greetings", stream)
        assert self.admin("subscribe", "mqtt", "--values").split()[-1] == stream
        assert "<html" in self.curl("/console/")
        assert json.loads(self.curl("/console/api/cluster"))["servers"]


@pytest.fixture
def new_project(tmp_path, cleanup):
    if os.geteuid() != 0:
        pytest.skip("needs root, for network namespaces")

    def new_project(file):
        services = parse(file, tmp_path)
        assert {port["host_ip"] for service in services.values() for port in service["ports"]} == {"127.0.0.1"}
        project = Project(services, tmp_path, cleanup)
        cleanup.callback(lambda: print(project.logged()))
        project.up()
        return project

    return new_project


def test_one_server_serves_the_host_and_other_containers_and_keeps_its_data(new_project):
    project = new_project("compose.yaml")
    on_host, in_container = Clients(project.host, "127.0.0.1"), Clients(project.application, "liftbridge")
    on_host.use_every_protocol("from-host")
    in_container.use_every_protocol("from-container")
    assert len(Clients(project.host, "localhost").admin("subscribe", "from-host", "--values").split()) == 8
    # A web page can point its own name to the published port.
    assert on_host.status("/v1/streams", "--header", "Host: evil.example") == 403
    assert "WARN" not in project.logged()

    server = project.containers["liftbridge"]
    server.stop()
    project.up()
    assert len(server.exec("liftbridge-admin", "subscribe", "from-host", "--values").split()) == 8


def test_three_servers_need_a_login_and_serve_both_networks_through_a_failure(new_project, tmp_path):
    [make_secrets] = re.findall(r"^#   (printf .*)", (ROOT / "compose.cluster.yaml").read_text(), re.MULTILINE)
    assert make_secrets in (ROOT / "docs/docker.md").read_text()
    run("sh", "-c", make_secrets, cwd=tmp_path)
    [password] = re.findall(r"LIFTBRIDGE_PASSWORD=(.*)", (tmp_path / ".env").read_text())
    project = new_project("compose.cluster.yaml")
    on_host = Clients(project.host, "127.0.0.1", password)
    in_container = Clients(project.application, "liftbridge-a", password)
    for clients, stream in [(on_host, "from-host"), (in_container, "from-container")]:
        assert [clients.status(path) for path in ("/v1/streams", "/console/api/cluster")] == [401, 401]
        clients.use_every_protocol(stream)

    def members(clients):
        return json.loads(clients.admin("cluster", "members", "--format=json"))

    assert [it["address"] for it in members(on_host)] == [f"127.0.0.1:{port}" for port in (9292, 9392, 9492)]
    assert [it["address"] for it in members(in_container)] == [f"liftbridge-{name}:9292" for name in "abc"]
    wait_until(lambda: [it["vote"] for it in members(on_host)] == ["voter"] * 3, "three voters")

    failing = project.containers["liftbridge-b"]
    failing.process.kill()
    for clients in (on_host, in_container):
        for partition in "012":
            clients.admin("publish", "from-host", f"--partition={partition}", "after-the-failure")
    failing.start()
    wait_until(failing.is_healthy, "the restart")
    values = failing.exec("liftbridge-admin", "--plaintext-credentials", "subscribe", "from-host", "--values")
    assert len(values.split()) == 14
    assert password not in project.logged()


def test_the_image_from_a_clone_starts_like_that_of_a_release():
    from_clone, of_release = instructions(ROOT / "Dockerfile"), instructions(ROOT / "ops/Dockerfile")
    for image in (from_clone, of_release):
        del image["COPY"]
        # Only one of the images has other programs.
        image["ENV"] = [variable.split(":/")[0] for variable in image["ENV"]]
    assert from_clone == of_release
    toolchain = tomllib.loads((ROOT / "rust-toolchain.toml").read_text())["toolchain"]["channel"]
    assert re.findall(r"(?:rust:|RUSTUP_TOOLCHAIN=)([\d.]+)", (ROOT / "Dockerfile").read_text()) == [toolchain] * 2
