"""Runs the application of the drill, and collects what its clients report.

It is written once for each library: `with_librdkafka.py`, `java/Drill.java` and `go/drill`. The arguments are
ADDRESS CA_FILE PAUSE_FILE. Each role has its own client, and the group `orders-LIBRARY-ROLE` if it needs one.

    producer            sends LIBRARY-0, LIBRARY-1 and so on to `orders`, idempotently, unless PAUSE_FILE exists
    job                 copies `orders` to `orders.results` in transactions, with the key LIBRARY
    assign              reads `orders` without a group
    classic, consumer   read it in a group of that protocol, and commit after each poll
    queue               works on it in a share group

Each line of the output has a role, and then one of these events:

    sent VALUE
    paused                        the producer has seen PAUSE_FILE
    acked PARTITION OFFSET VALUE
    failed VALUE WHY
    got PARTITION OFFSET VALUE    a job says so after its commit
    committed PARTITION OFFSET
    error WHY                     the client goes on
    reopened WHY                  a job has replaced its producer
    ended WHY                     the client would need a restart
"""

import subprocess
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from server import Argument

PARTITIONS = 3
LIBRARIES = ["librdkafka", "java", "franz"]
READERS = ["assign", "classic", "consumer", "job", "queue"]


class Record(NamedTuple):
    partition: int
    offset: int
    value: str


@dataclass
class Client:
    """What one role of one library has reported so far."""

    name: str
    sent: list[str] = field(default_factory=list)
    # Those that it got, or for a producer those that were acknowledged.
    records: list[Record] = field(default_factory=list)
    committed: dict[int, int] = field(default_factory=dict)
    got_after_commit: list[Record] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    last_error: str = ""
    is_paused: bool = False

    def note(self, event: str, words: list[str]) -> None:
        match event:
            case "sent":
                self.sent.append(words[0])
                self.is_paused = False
            case "paused":
                self.is_paused = True
            case "got" | "acked":
                record = Record(int(words[0]), int(words[1]), words[2])
                self.records.append(record)
                if record.offset < self.committed.get(record.partition, 0):
                    self.got_after_commit.append(record)
            case "committed":
                self.committed[int(words[0])] = int(words[1])
            case "error" | "reopened":
                self.last_error = " ".join(words)
            case _:
                self.failures.append(" ".join([event, *words]))

    def values(self) -> list[str]:
        return [it.value for it in self.records]


class Application:
    """`LIBRARY.events` in the directory has its output with times, and `LIBRARY.log` what the library has logged."""

    def __init__(self, cleanup: ExitStack, directory: Path, library: str, command: Sequence[Argument]) -> None:
        self.clients = {role: Client(f"{library} {role}") for role in ["producer", *READERS]}
        with (directory / f"{library}.log").open("w") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        listener = threading.Thread(target=self._listen, args=[directory / f"{library}.events"])
        listener.start()
        cleanup.callback(listener.join)
        cleanup.callback(self.process.kill)

    def _listen(self, path: Path) -> None:
        with self.process, path.open("w", buffering=1) as events:
            for line in self.process.stdout:
                events.write(f"{datetime.now(UTC):%T.%f} {line}")
                role, event, *words = line.split()
                self.clients[role].note(event, words)
        for client in self.clients.values():
            client.failures.append(f"the program has ended with {self.process.returncode}")
