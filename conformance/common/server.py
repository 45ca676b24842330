"""Starts the servers and clusters of all suites, and talks to them as their users do."""

import json
import os
import re
import select
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import IO, Any, Self

import httpx

# The longest wait for one event, in seconds. Only a failing test waits so long.
DEADLINE = 300
MIB = 1024 * 1024
# The most memory that a large body or a slow reader may cost the server.
GROWTH_MAX = 64 * MIB
# For `clustering.secret`.
SECRET = "a sentence that only these servers know"
READY = "liftbridged ready:"
# Even without TLS, httpx would load all trusted authorities for each request, which costs more than the request.
PLAIN_HTTP: dict[str, Any] = {"timeout": DEADLINE, "verify": False}

Argument = str | Path
# By their names in the manual.
Settings = dict[str, object]


def run(*command: Argument, **options: Any) -> bytes:
    """Runs a program that must succeed, and returns its output."""
    result = subprocess.run(command, capture_output=True, check=False, **{"timeout": DEADLINE, **options})
    assert result.returncode == 0, (result.stdout[-4000:] + result.stderr[-4000:]).decode(errors="replace")
    return bytes(result.stdout)


def wait_until[T](condition: Callable[[], T], what: str) -> T:
    """Returns the first true result of `condition`."""
    start = time.monotonic()
    while not (result := condition()):
        waited = time.monotonic() - start
        assert waited < DEADLINE, f"waited in vain for {what}"
        # Many conditions start a program. In a long wait, they would keep a processor busy.
        time.sleep(min(max(waited / 10, 0.02), 0.1))
    return result


def launch(command: Sequence[Argument], log: Path, ready: str, **options: Any) -> subprocess.Popen[bytes]:
    """Starts a program, and returns when it has written the text `ready` to its log."""
    with log.open("ab") as output:
        start = output.tell()
        process = subprocess.Popen(command, stdout=output, stderr=output, **options)

    def is_ready() -> bool:
        assert process.poll() is None, f"{command[0]} has ended: {log.read_text(errors='replace')[-4000:]}"
        return ready.encode() in log.read_bytes()[start:]

    try:
        wait_until(is_ready, f"the start of {command[0]}")
    except BaseException:
        process.kill()
        raise
    return process


def reserve_port() -> socket.socket:
    """Returns a socket that holds a free port. It does not listen, so the server can bind the same port.

    The system gives the port to no other program, even while the server restarts.
    """
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return holder


class Server:
    """A `liftbridged` whose addresses and data stay the same over restarts. `programs` may change between starts."""

    def __init__(self, directory: Path, settings: Settings) -> None:
        directory.mkdir(exist_ok=True)
        self.programs = Path(os.environ["LIFTBRIDGE_PROGRAMS"])
        self.directory = directory
        self.log = directory / "server.log"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("LIFTBRIDGE_")}
        # The settings as environment variables.
        self.settings: dict[str, str] = {}
        self.configure(settings)
        self.ports: list[socket.socket] = []
        self.grpc, self.http = self.reserve_address(), self.reserve_address()
        self.url = f"http://{self.http}"
        self.process: subprocess.Popen[bytes] | None = None

    def configure(self, settings: Settings) -> None:
        """Adds settings for the next start."""
        self.settings |= {"LIFTBRIDGE_" + key.upper().replace(".", "_"): str(value) for key, value in settings.items()}

    def reserve_address(self) -> str:
        self.ports.append(reserve_port())
        return f"127.0.0.1:{self.ports[-1].getsockname()[1]}"

    def command(self, *flags: Argument) -> list[Argument]:
        """The command line that starts this server."""
        addresses = ["--listen", self.grpc, "--http-listen", self.http]
        return [self.programs / "liftbridged", *addresses, "--data-dir", self.directory / "data", *flags]

    def start(self, *flags: Argument) -> None:
        self.process = launch(self.command(*flags), self.log, READY, env=self.environment | self.settings)

    def start_with(self, *flags: Argument, stderr: IO[bytes] | int | None = None) -> None:
        """Like `start`, but the log gets standard error alone, unless `stderr` takes it."""
        with self.log.open("ab") as log:
            command, environment = self.command(*flags), self.environment | self.settings
            self.process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=stderr or log)
        assert self.process.stdout
        with self.process.stdout as output:
            assert select.select([output], [], [], DEADLINE)[0], "waited in vain for the start of the server"
            assert output.readline().startswith(READY.encode())

    def try_start(self, *flags: Argument) -> subprocess.CompletedProcess[str]:
        """Runs a `liftbridged` that is expected to end by itself."""
        return _try_run(self.command(*flags), self.environment | self.settings)

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(DEADLINE) == 0

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def close(self) -> None:
        if self.process:
            self.kill()
        for holder in self.ports:
            holder.close()

    def logged(self) -> str:
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def admin(self, *arguments: Argument) -> bytes:
        flags = ["--address", self.grpc, "--timeout", f"{DEADLINE}s"]
        return run(self.programs / "liftbridge-admin", *flags, *arguments, env=self.environment)

    def try_admin(self, *arguments: Argument) -> subprocess.CompletedProcess[str]:
        """Runs `liftbridge-admin`, which may fail."""
        return _try_run([self.programs / "liftbridge-admin", "--address", self.grpc, *arguments], self.environment)

    def shown(self, *arguments: Argument) -> Any:
        """The result of a command of `liftbridge-admin`."""
        return json.loads(self.admin(*arguments, "--format", "json"))

    def create(self, stream: str) -> None:
        self.admin("streams", "create", "--name", stream)

    def messages(self, stream: str = "weather", *flags: str) -> list[Any]:
        """All messages of the stream, as the gRPC API delivers them."""
        return [json.loads(line) for line in self.admin("subscribe", stream, "--format", "json", *flags).splitlines()]

    def values(self, stream: str = "weather") -> list[str]:
        return [message["value"] for message in self.messages(stream)]

    def rows(self, stream: str = "weather") -> list[Any]:
        return [json.loads(value) for value in self.values(stream)]

    def wait_for(self, count: int) -> None:
        """Waits until the stream `weather` has at least so many messages."""
        self.admin("subscribe", "weather", "--follow", "--limit", str(count), "--values")

    def publish(self, body: bytes, content_type: str, **parameters: str) -> Any:
        """Publishes a body that must be accepted to the stream `weather`, and returns the answer."""
        url = f"{self.url}/v1/streams/weather/publish"
        headers = {"Content-Type": content_type}
        answer = httpx.post(url, content=body, headers=headers, params=parameters, **PLAIN_HTTP)
        assert answer.status_code == 200, answer.text
        return answer.json()

    def metrics(self) -> str:
        return str(httpx.get(f"{self.url}/metrics", **PLAIN_HTTP).raise_for_status().text)

    def metric(self, series: str) -> float | None:
        """The value of a series, which is written as on the page. None if it is not there."""
        found = re.search(rf"^{re.escape(series)} (\S+)$", self.metrics(), re.MULTILINE)
        return float(found[1]) if found else None

    def memory(self) -> int:
        """The resident bytes of the server now."""
        return self._status_bytes("VmRSS")

    def memory_peak(self) -> int:
        """The most resident bytes since the start of the server."""
        return self._status_bytes("VmHWM")

    def _status_bytes(self, name: str) -> int:
        [kib] = re.findall(rf"{name}:\s*(\d+) kB", Path(f"/proc/{self.process.pid}/status").read_text())
        return int(kib) * 1024


class Cluster:
    """Makes three servers that are not started yet members of one cluster, with the ids a, b and c."""

    def __init__(self, servers: Iterable[Server]) -> None:
        self.servers = dict(zip("abc", servers, strict=True))
        self.a, self.b, self.c = self.servers.values()
        peers = {name: server.reserve_address() for name, server in self.servers.items()}
        for name, server in self.servers.items():
            server.configure({"clustering.server.id": name, "clustering.listen": peers[name]})
            if server is not self.a:
                server.configure({"clustering.join": peers["a"]})

    def __iter__(self) -> Iterator[Server]:
        return iter(self.servers.values())

    def start(self) -> Self:
        for server in self:
            server.start()
        self.wait_until_whole()
        return self

    def wait_until_whole(self) -> None:
        """Waits until all servers vote and all replicas are in sync."""

        def is_whole() -> bool:
            voters = [member for member in self.a.shown("cluster", "members") if member["vote"] == "voter"]
            return len(voters) == len(self.servers) and self.a.try_admin("cluster", "health").returncode == 0

        wait_until(is_whole, "a whole cluster")


def _try_run(command: Sequence[Argument], environment: dict[str, str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, env=environment, timeout=DEADLINE, check=False)
