"""Starts a server, and reads its streams back through gRPC."""

import json
import os
import re
import socket
import subprocess
import time
from pathlib import Path

import httpx

# The longest wait for one event, in seconds. Only a failing test waits so long.
DEADLINE = 300
MIB = 1024 * 1024
# The most memory that a large body or a slow reader may cost the server.
GROWTH_MAX = 64 * MIB


def run(*command, **options):
    """Runs a program that must succeed, and returns its output."""
    result = subprocess.run(command, capture_output=True, **{"timeout": DEADLINE, **options})
    assert result.returncode == 0, (result.stdout[-4000:] + result.stderr[-4000:]).decode(errors="replace")
    return result.stdout


def node(script, *arguments, data=None):
    """Runs a script of `node/`, which gets `data` as JSON on its standard input."""
    return run("node", Path(__file__).parent / "node" / script, *arguments, input=json.dumps(data).encode())


def wait_until(condition, what):
    """Returns the first true result of `condition`."""
    end = time.monotonic() + DEADLINE
    while not (result := condition()):
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.02)
    return result


def reserve_port():
    """Returns a socket that holds a free port. It does not listen, so the server can bind the same port.

    The system gives the port to no other program, even while the server restarts.
    """
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder


class Server:
    """A `liftbridged` whose addresses and data stay the same over restarts."""

    def __init__(self, directory, settings):
        self.programs = Path(os.environ["LIFTBRIDGE_PROGRAMS"])
        self.directory = directory
        self.log = directory / "server.log"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("LIFTBRIDGE_")}
        self.settings = settings
        self.ports = []
        self.grpc, self.http = self.reserve_address(), self.reserve_address()
        self.url = f"http://{self.http}"
        self.process = None

    def configure(self, settings):
        """Adds settings by their names in the manual, for the next start."""
        self.settings |= {"LIFTBRIDGE_" + key.upper().replace(".", "_"): str(value) for key, value in settings.items()}

    def reserve_address(self):
        self.ports.append(reserve_port())
        return f"127.0.0.1:{self.ports[-1].getsockname()[1]}"

    def command(self, *flags):
        """The command line that starts this server."""
        addresses = ["--listen", self.grpc, "--http-listen", self.http]
        return [self.programs / "liftbridged", *addresses, "--data-dir", self.directory / "data", *flags]

    def start(self):
        command = self.command()
        with self.log.open("ab") as log:
            start = log.tell()
            self.process = subprocess.Popen(command, env=self.environment | self.settings, stdout=log, stderr=log)

        def ready():
            assert self.process.poll() is None, "the server ended before it was ready"
            return b"liftbridged ready:" in self.log.read_bytes()[start:]

        wait_until(ready, "the start of the server")

    def stop(self):
        self.process.terminate()
        assert self.process.wait(DEADLINE) == 0

    def kill(self):
        self.process.kill()
        self.process.wait()

    def close(self):
        if self.process:
            self.kill()
        for holder in self.ports:
            holder.close()

    def admin(self, *arguments):
        command = [self.programs / "liftbridge-admin", "--address", self.grpc, "--timeout", f"{DEADLINE}s"]
        return run(*command, *arguments, env=self.environment)

    def shown(self, *arguments):
        """The result of a command of `liftbridge-admin`."""
        return json.loads(self.admin(*arguments, "--format", "json"))

    def create(self, stream):
        self.admin("streams", "create", "--name", stream)

    def messages(self, stream="weather", *flags):
        """All messages of the stream, as the gRPC API delivers them."""
        return [json.loads(line) for line in self.admin("subscribe", stream, "--format", "json", *flags).splitlines()]

    def values(self, stream="weather"):
        return [message["value"] for message in self.messages(stream)]

    def rows(self, stream="weather"):
        return [json.loads(value) for value in self.values(stream)]

    def wait_for(self, count):
        """Waits until the stream `weather` has at least so many messages."""
        self.admin("subscribe", "weather", "--follow", "--limit", str(count), "--values")

    def publish(self, body, content_type, **parameters):
        """Publishes a body that must be accepted to the stream `weather`, and returns the answer."""
        url = f"{self.url}/v1/streams/weather/publish"
        headers = {"Content-Type": content_type}
        answer = httpx.post(url, content=body, headers=headers, params=parameters, timeout=DEADLINE)
        assert answer.status_code == 200, answer.text
        return answer.json()

    def memory(self):
        """The resident bytes of the server now."""
        return self._status_bytes("VmRSS")

    def memory_peak(self):
        """The most resident bytes since the start of the server."""
        return self._status_bytes("VmHWM")

    def _status_bytes(self, name):
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(rf"{name}:\s*(\d+) kB", status)[1]) * 1024
