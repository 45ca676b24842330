"""What all clients share."""

import itertools
import random
import subprocess
import threading
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import httpx
from installation import Installation

from .ledger import Ledger, Logs
from .streams import Stream


class Patience(NamedTuple):
    # How often a check is tried before its fault counts.
    attempt_count: int
    # How long a reader waits for the end of the partitions.
    read_seconds: float


class Context:
    """The ways to the servers, and the state of the load."""

    def __init__(self, installation: Installation, totals: Counter[str], patience: Patience) -> None:
        self.patience = patience
        self.installation = installation
        self.machines = installation.machines
        self.totals = totals
        self.ledger = Ledger()
        self.numbers = itertools.count()
        self.is_running = threading.Event()
        self.is_closed = False
        # These two change before each cut.
        self.pause_seconds = 0.01
        self.may_delete = False

    def new_value(self, size: int | None = None, prefix: str = "") -> bytes:
        size = size or random.choice([10, 100, 100, 700, 1500])
        # Zeros look like space that was never written.
        filling = bytes(size) if random.random() < 0.2 else random.randbytes(size)
        return f"{prefix}{next(self.numbers)}|".encode() + filling

    def pause(self, factor: int = 1) -> None:
        time.sleep(factor * self.pause_seconds)

    def request(self, method: str, path: str, **options: Any) -> httpx.Response:
        """Asks a random server. Without an answer, the status is 0."""
        try:
            return random.choice(self.machines).web.request(method, path, **options)
        except httpx.TransportError as error:
            return httpx.Response(0, text=repr(error))

    def post(self, stream: str, value: bytes) -> int | None:
        """Publishes to a stream with one partition, and returns the offset if the message was acknowledged."""
        path = f"/v1/streams/{stream}/publish/raw"
        answer = self.request("POST", path, content=value, headers={"Content-Type": "text/plain"})
        return answer.json()["partitions"][0]["first"] if answer.status_code == 200 else None

    def admin(self, *arguments: str, seconds: int = 3) -> subprocess.CompletedProcess[str]:
        return random.choice(self.machines).try_admin("--timeout", f"{seconds}s", *arguments)

    def must_admin(self, *arguments: str) -> None:
        """Repeats a command that a server may refuse while it finds its leaders."""
        for _ in range(20):
            result = self.admin(*arguments, seconds=30)
            if result.returncode == 0:
                return
            time.sleep(1)
        raise RuntimeError(f"`liftbridge-admin {' '.join(arguments)}` fails: {result.stderr}")

    def kafka_settings(self, more: dict[str, Any]) -> dict[str, Any]:
        return {
            "bootstrap.servers": ",".join(machine.kafka for machine in self.machines),
            "log_level": 0,
            "reconnect.backoff.ms": 50,
            "reconnect.backoff.max.ms": 200,
            "retry.backoff.ms": 50,
            "retry.backoff.max.ms": 200,
            # With the default, librdkafka can hang when all servers are down.
            "metadata.recovery.strategy": "none",
            **more,
        }


class Client(ABC):
    """Has a thread that repeats `step`. No step runs during a check."""

    # They are created before the client, and each check compares them with the ledger.
    streams: Sequence[Stream] = ()
    # The name of its successes in the totals.
    success: str
    # The first cut waits until the client has had so many more. So no check passes for lack of promises.
    successes_needed = 1

    def __init__(self, context: Context) -> None:
        self.context = context
        self.success_count = 0

    @abstractmethod
    def step(self) -> None:
        """Makes a request, and notes what its answer promises. A request that fails promises nothing."""

    def count_success(self) -> None:
        self.success_count += 1
        self.context.totals[self.success] += 1

    def has_open_requests(self) -> bool:
        return False

    def prepare_check(self) -> None:
        """Runs before the streams are read."""

    def check(self, logs: Logs) -> Iterable[str]:
        """Returns the broken promises that the ledger does not cover."""
        return ()

    def close(self) -> None:
        """Ends the connections that would outlive the servers."""
