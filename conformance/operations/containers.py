"""Runs the services of a Compose file without a container engine.

Compose's own parser reads the file. Each service then runs as plain processes in a network namespace of its own, with
the variables, the user and the command that its container would have. A bridge joins these namespaces with one that
stands for the host, where the published ports are forwarded. This needs root, `ip` and `docker-compose`.
"""

import asyncio
import json
import os
import re
import resource
import shutil
import subprocess
import sys
from pathlib import Path

from server import DEADLINE, run, wait_until

ROOT = Path(__file__).resolve().parents[2]
# A network for documentation. It exists only in the namespaces.
NETWORK = "192.0.2"
# The name of a container that has only clients.
APPLICATION = "application"


def instructions(dockerfile):
    """The words of each instruction in the last stage of a Dockerfile, by the instruction's name."""
    stage = re.split(r"^FROM ", dockerfile.read_text().replace("\\\n", " "), flags=re.MULTILINE)[-1]
    lines = [line.split() for line in stage.splitlines()[1:] if line and not line.startswith("#")]
    return {words[0]: words[1:] for words in lines}


class Namespace:
    """A network and mounts of their own, in which programs can be started."""

    def __init__(self, cleanup, hosts):
        self.cleanup = cleanup
        script = 'ip link set lo up && mount --bind "$0" /etc/hosts && echo ready && exec cat'
        command = ["unshare", "--net", "--mount", "sh", "-c", script, hosts]
        self.holder = cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert self.holder.stdout.readline() == b"ready\n"
        self.enter = [shutil.which("nsenter"), f"--target={self.holder.pid}", "--net", "--mount"]

    def run(self, *command, **options):
        return run(*self.enter, *command, **options).decode()

    def attempt(self, *command, **options):
        return subprocess.run([*self.enter, *command], capture_output=True, timeout=DEADLINE, check=False, **options)

    def start(self, *command, **options):
        process = self.cleanup.enter_context(subprocess.Popen([*self.enter, *command], **options))
        self.cleanup.callback(process.kill)
        return process


class Container:
    """The processes of one service."""

    def __init__(self, namespace, service, folder):
        self.namespace, self.service, self.process = namespace, service, None
        self.log = folder.with_suffix(".log")
        image = instructions(ROOT / "Dockerfile")
        self.entrypoint = json.loads(" ".join(image["ENTRYPOINT"]))
        self.environment = dict(word.split("=", 1) for word in image["ENV"]) | service["environment"]
        self.environment["PATH"] = "/mnt"
        # An engine allows far more open files than this process may have. Each of three listeners gets a sixth of them.
        _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.environment.setdefault("LIFTBRIDGE_LIMITS_CONNECTIONS", str(min(10_000, open_files // 6)))
        user, group = image["USER"][0].split(":")
        self.as_user = [f"--setuid={user}", f"--setgid={group}"]
        [volume] = service["volumes"]
        assert (volume["type"], volume["target"]) == ("volume", image["VOLUME"][0])
        folder.mkdir()
        os.chown(folder, int(user), int(group))
        # The user may not be able to reach the programs where they are.
        namespace.run("mount", "--bind", Path(os.environ["LIFTBRIDGE_PROGRAMS"]).resolve(), "/mnt")
        namespace.run("mount", "--types", "tmpfs", "tmpfs", Path(volume["target"]).parent)
        namespace.run("mount", "--bind", "--mkdir", folder, volume["target"])

    def start(self):
        command = [Path(self.entrypoint[0]).name, *self.entrypoint[1:], *(self.service["command"] or [])]
        with self.log.open("ab") as log:
            self.process = self.namespace.start(*self.as_user, *command, env=self.environment, stdout=log, stderr=log)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(DEADLINE) == 0

    def exec(self, *command):
        return self.namespace.run(*self.as_user, *command, env=self.environment)

    def is_healthy(self):
        assert self.process.poll() is None, self.log.read_text()
        kind, *command = self.service["healthcheck"]["test"]
        assert kind == "CMD"
        return self.namespace.attempt(*self.as_user, *command, env=self.environment).returncode == 0


def parse(file, folder):
    """The services of a Compose file. Its variables come from `.env` in `folder`."""
    command = ["docker-compose", "--file", ROOT / file, "--project-directory", folder, "config", "--format=json"]
    return json.loads(run(*command, env={"PATH": os.environ["PATH"]}))["services"]


class Project:
    """All services of a Compose file, the host, and a container of an application."""

    def __init__(self, services, folder, cleanup):
        addresses = {name: f"{NETWORK}.{number}" for number, name in enumerate([APPLICATION, *services], start=2)}
        # Only containers know the names of services.
        loopback = "127.0.0.1 localhost\n::1 localhost\n"
        (folder / "hosts").write_text(loopback)
        (folder / "container-hosts").write_text(loopback + "".join(f"{ip} {name}\n" for name, ip in addresses.items()))
        self.host = Namespace(cleanup, folder / "hosts")
        bridge = f"link add bridge0 type bridge\naddress add {NETWORK}.1/24 dev bridge0\nlink set bridge0 up\n"
        self.host.run("ip", "-batch", "-", input=bridge.encode())
        namespaces = {name: self.attach(address, folder / "container-hosts") for name, address in addresses.items()}
        self.application = namespaces[APPLICATION]
        self.containers = {name: Container(namespaces[name], it, folder / name) for name, it in services.items()}
        ports = [port | {"container": addresses[name]} for name, it in services.items() for port in it["ports"]]
        forwarder = self.host.start(
            sys.executable, __file__, json.dumps(ports), stdout=subprocess.PIPE, env={"PYTHONPATH": ":".join(sys.path)}
        )
        assert forwarder.stdout.readline() == b"ready\n"

    def attach(self, address, hosts):
        namespace = Namespace(self.host.cleanup, hosts)
        link = f"veth{address.rsplit('.', 1)[1]}"
        self.host.run("ip", "link", "add", link, "type", "veth", "peer", "eth0", "netns", str(namespace.holder.pid))
        self.host.run("ip", "link", "set", link, "master", "bridge0", "up")
        namespace.run("ip", "-batch", "-", input=f"address add {address}/24 dev eth0\nlink set eth0 up\n".encode())
        return namespace

    def up(self):
        """Like `docker compose up --wait`."""
        for container in self.containers.values():
            container.start()
        wait_until(lambda: all(container.is_healthy() for container in self.containers.values()), "healthy containers")

    def logged(self):
        return "".join(container.log.read_text() for container in self.containers.values())


async def forward(ports):
    """Publishes the ports as Docker's proxy does: it accepts a connection even while the container is down."""

    async def copy(reader, writer):
        try:
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        except OSError:
            pass
        writer.close()

    async def connect(port, from_client, to_client):
        try:
            from_server, to_server = await asyncio.open_connection(port["container"], port["target"])
        except OSError:
            to_client.close()
            return
        await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))

    for port in ports:
        await asyncio.start_server(lambda *ends, port=port: connect(port, *ends), port["host_ip"], port["published"])
    print("ready", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(forward(json.loads(sys.argv[1])))
