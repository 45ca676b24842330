"""Runs `nats bench` against nats-server and Liftbridge in turns, and prints the ratios of their rates.

python versus.py PEER_FOLDER LIFTBRIDGE_FOLDER REPLICAS ROUNDS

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
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

OURS = "Liftbridge"
DEFAULT = "nats-server"
SYNCING = "nats-server that syncs"
MESSAGES = 200_000
# Enough for about a second where each message waits for its own sync.
SYNCED_MESSAGES = 2000


def free_address() -> str:
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{holder.getsockname()[1]}"


def commands(side: str, programs: Path, folder: Path, clients: list[str]) -> list[list[str | Path]]:
    """The command of each server. It serves NATS clients at its address in `clients`."""
    peers = [free_address() for _ in clients]
    all_commands: list[list[str | Path]] = []
    for number, (client, peer) in enumerate(zip(clients, peers, strict=True)):
        file = folder / f"{number}.conf"
        data = folder / str(number)
        if side == OURS:
            text = f"listen: {free_address()}\nhttp.listen: {free_address()}\ndata.dir: {data}\n"
            text += f"nats.embedded: true\nnats.listen: {client}\nclustering.server.id: s{number}\n"
            if len(clients) > 1:
                text += f"clustering.listen: {peer}\n" + (f"clustering.join: {peers[0]}\n" if number else "")
        else:
            sync = ", sync_interval: always" if side == SYNCING else ""
            text = f'server_name: s{number}\nlisten: "{client}"\njetstream {{ store_dir: "{data}"{sync} }}\n'
            if len(clients) > 1:
                text += f'cluster {{ name: c, listen: "{peer}", routes: {[f"nats://{it}" for it in peers]} }}\n'
        file.write_text(text)
        all_commands.append([programs / ("liftbridged" if side == OURS else "nats-server"), "--config", file])
    return all_commands


def measure(side: str, nats_program: Path, clients: list[str]) -> dict[str, float]:
    """The messages per second in each case, on a new stream with a replica on each server."""

    def nats(address: str, *arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        command: list[str | Path] = [nats_program, "--no-context", "--server", address, *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=check, timeout=120)

    def bench(address: str, *arguments: str, count: int) -> float:
        output = nats(address, "bench", "js", *arguments, "--size", "256B", "--no-progress", "--msgs", str(count))
        return float(re.findall(r"([\d,]+) msgs/sec", output.stdout)[0].replace(",", ""))

    add = ["stream", "add", "benchstream", "--subjects", "bench", "--replicas", str(len(clients)), "--defaults"]
    deadline = time.monotonic() + 60
    while nats(clients[0], *add, check=False).returncode:
        assert time.monotonic() < deadline, f"{side} does not create the stream"
        time.sleep(0.2)
    # Both sides are faster at the leader, so chance must not decide which server the client gets.
    info = json.loads(nats(clients[0], "stream", "info", "benchstream", "--json").stdout)
    leader_number = int(info["cluster"]["leader"].removeprefix("s")) if len(clients) > 1 else 0
    leader = clients[leader_number]

    count = SYNCED_MESSAGES if side == SYNCING and len(clients) == 1 else MESSAGES
    rates = {"publish asynchronously": bench(leader, "pub", "async", "bench", count=count)}
    if side != SYNCING:
        rates["pull with acks"] = bench(leader, "consume", count=MESSAGES)
        rates["read in order"] = bench(leader, "ordered", count=MESSAGES)
    if side != SYNCING and len(clients) > 1:
        follower = clients[leader_number - 1]
        rates["publish asynchronously at a follower"] = bench(follower, "pub", "async", "bench", count=MESSAGES)
    if side != DEFAULT:
        rates["publish one by one"] = bench(leader, "pub", "sync", "bench", count=SYNCED_MESSAGES)
    nats(leader, "stream", "rm", "benchstream", "--force")
    return rates


def main(peer_folder: str, own_folder: str, replicas: str, rounds: str) -> None:
    rates: defaultdict[tuple[str, str], list[float]] = defaultdict(list)
    with ExitStack() as stack:
        addresses = {side: [free_address() for _ in range(int(replicas))] for side in [OURS, DEFAULT, SYNCING]}
        for side, clients in addresses.items():
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            for command in commands(side, Path(own_folder if side == OURS else peer_folder), folder, clients):
                server = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                stack.enter_context(server)
                stack.callback(server.kill)
        for _ in range(int(rounds)):
            for side, clients in addresses.items():
                for case, rate in measure(side, Path(peer_folder) / "nats", clients).items():
                    rates[case, side].append(rate)
    for (case, side), theirs in rates.items():
        if side != OURS:
            ours = rates[case, OURS]
            ratios = sorted(one / other for one, other in zip(ours, theirs, strict=True))
            print(
                f"{case}, against {side}: {statistics.median(ours):,.0f} and {statistics.median(theirs):,.0f} a second,"
                f" ratio {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f})"
            )


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    main(*sys.argv[1:])
