"""Measures key-value buckets on one nats-server and one Liftbridge in turns.

python versus_buckets.py PEER_FOLDER LIFTBRIDGE_FOLDER ROUNDS

The first folder has `nats-server` and `nats`. The second has a release build of `liftbridged`.
"""

import json
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from versus import DEFAULT, OURS, commands, free_address

KEY_COUNT = 1_000_000
OVERWRITE_COUNT = 10_000_000
MEBIBYTE = 1024 * 1024
BUCKET = "benchbucket"
# Long enough for Liftbridge to clean an idle log, and for Go to return memory.
REST_SECONDS = 15


class Server:
    def __init__(self, side: str, programs: Path, nats_program: Path, folder: Path) -> None:
        self.address = free_address()
        self.nats_program = nats_program
        self.folder = folder
        [self.command] = commands(side, programs, folder, [self.address])
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def nats(self, *arguments: str) -> str:
        command: list[str | Path] = [self.nats_program, "--no-context", "--server", self.address, *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=1800).stdout

    def bench(self, *arguments: str, count: int) -> float:
        """The messages per second of all clients together."""
        output = self.nats("bench", *arguments, "--size", "256B", "--no-progress", "--msgs", str(count))
        rates = re.findall(r"aggregated stats: ([\d,]+) msgs/sec", output) or re.findall(r"([\d,]+) msgs/sec", output)
        return float(rates[0].replace(",", ""))

    def try_call(self, call: str, request: dict[str, str]) -> bool:
        """Asks without the `nats` command, whose own start takes longer than that of a server."""
        host, port = self.address.split(":")
        body = json.dumps(request)
        try:
            with socket.create_connection((host, int(port)), timeout=10) as connection, connection.makefile() as lines:
                connection.sendall(
                    b'CONNECT {"verbose":false,"headers":true,"no_responders":true}\r\nSUB inbox 1\r\n'
                    + f"PUB $JS.API.{call} inbox {len(body)}\r\n{body}\r\n".encode()
                )
                answer = next((line for line in lines if line.startswith(("{", "NATS/"))), "")
        except OSError:
            return False
        return answer.startswith("{") and "error" not in json.loads(answer)

    def wait_for(self, call: str, request: dict[str, str]) -> None:
        deadline = time.monotonic() + 120
        while not self.try_call(call, request):
            assert time.monotonic() < deadline, f"{self.command[0]} does not answer `{call}`"
            time.sleep(0.002)

    def fill_new_bucket(self, key_count: int) -> None:
        """`nats bench kv put` creates the bucket. Its keys are the numbers from 0."""
        self.wait_for("INFO", {})
        self.try_call(f"STREAM.DELETE.KV_{BUCKET}", {})
        self.bench("kv", "put", "--clients", str(min(key_count, 100)), count=key_count)

    def overwrite(self, key_count: int, put_count: int) -> float:
        subjects = [f"$KV.{BUCKET}", "--multisubject", "--multisubjectmax", str(key_count)]
        return self.bench("js", "pub", "async", *subjects, "--stream", f"KV_{BUCKET}", count=put_count)

    def restart_seconds(self) -> float:
        """From a start after a kill until the first get is answered."""
        self.kill()
        began = time.monotonic()
        self.start()
        self.wait_for(f"STREAM.MSG.GET.KV_{BUCKET}", {"last_by_subj": f"$KV.{BUCKET}.>"})
        return time.monotonic() - began

    def memory_mebibytes(self) -> float:
        [kibibytes] = re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())
        return int(kibibytes) / 1024

    def log_mebibytes(self) -> float:
        files = [*self.folder.glob("*/streams/**/*.log"), *self.folder.glob("*/jetstream/**/*.blk")]
        return sum(file.stat().st_blocks * 512 for file in files) / MEBIBYTE


def compare(servers: list[Server], rounds: int, name: str, measure: Callable[[Server], float]) -> None:
    results = [[measure(server) for server in servers] for _ in range(rounds)]
    ratios = sorted(ours / theirs for ours, theirs in results)
    ours, theirs = (statistics.median(figures) for figures in zip(*results, strict=True))
    spread = f"{ratios[0]:.2f} to {ratios[-1]:.2f}"
    print(f"{name}: {ours:,.3f} and {theirs:,.3f}, ratio {statistics.median(ratios):.2f} ({spread})", flush=True)


def measure_all(servers: list[Server], rounds: int) -> None:
    for server in servers:
        server.fill_new_bucket(key_count=10)
    compare(servers, rounds, "seconds to start with a new bucket", Server.restart_seconds)
    put = ["kv", "put", "--clients", "100"]
    compare(servers, rounds, "puts a second by 100 clients", lambda server: server.bench(*put, count=100_000))

    for server in servers:
        server.fill_new_bucket(KEY_COUNT)
    for clients, count in [(1, 20_000), (20, 100_000)]:
        get = ["kv", "get", "--clients", str(clients), "--randomize", str(KEY_COUNT - 1)]
        name = f"gets a second among a million keys by {clients}"
        compare(servers, rounds, name, lambda server, get=get, count=count: server.bench(*get, count=count))
    compare(servers, 1, "MiB of memory after the gets", Server.memory_mebibytes)
    time.sleep(REST_SECONDS)
    compare(servers, 1, "MiB of memory at rest", Server.memory_mebibytes)
    compare(servers, 1, "seconds to start with a million keys", Server.restart_seconds)

    for server in servers:
        server.fill_new_bucket(key_count=1)
    compare(servers, 1, "overwrites of ten keys a second", lambda server: server.overwrite(10, OVERWRITE_COUNT))
    time.sleep(REST_SECONDS)
    compare(servers, 1, "MiB of log after ten million overwrites", Server.log_mebibytes)
    compare(servers, rounds, "seconds to start after them", Server.restart_seconds)


def main(peer_folder: str, own_folder: str, rounds: str) -> None:
    with ExitStack() as stack:
        servers = []
        for side, programs in [(OURS, own_folder), (DEFAULT, peer_folder)]:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            servers.append(Server(side, Path(programs), Path(peer_folder) / "nats", folder))
            stack.callback(servers[-1].kill)
        print(f"Each line has the figure of {OURS}, and that of {DEFAULT}.")
        measure_all(servers, int(rounds))


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
