"""All clients of the drill together, and what must hold for them."""

import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from contextlib import ExitStack
from pathlib import Path

from brokers import java
from clients import read, values
from server import DEADLINE, run

from drill import invoices
from drill.application import LIBRARIES, PARTITIONS, READERS, Application, Client, Record
from drill.clusters import Front, Site

SUITE = Path(__file__).parents[1]


def repeated[T](items: Iterable[T]) -> set[T]:
    return {item for item, count in Counter(items).items() if count > 1}


def orders_in(site: Site) -> list[Record]:
    messages = [it for partition in range(PARTITIONS) for it in read(site, "orders", partition)]
    return [Record(it.partition(), it.offset(), it.value().decode()) for it in messages]


def results_in(site: Site) -> dict[str, list[str]]:
    """The committed results of each library's job."""
    results: dict[str, list[str]] = {library: [] for library in LIBRARIES}
    for partition in range(PARTITIONS):
        for message in read(site, "orders.results", partition, isolation_level="read_committed"):
            results[message.key().decode()].append(message.value().decode())
    return results


def wait_for_none(missing: Callable[[], list[str]]) -> None:
    """Unlike `wait_until`, it says what was still missing when it gives up."""
    deadline = time.monotonic() + DEADLINE
    while found := missing():
        assert time.monotonic() < deadline, "\n".join(found)
        time.sleep(0.2)


class Shop:
    """Starts the application in each library. Nothing ever starts one a second time."""

    def __init__(self, cleanup: ExitStack, directory: Path, front: Front) -> None:
        self.pause_file = directory / "pause"
        run("go", "build", "-o", directory / "franz", "./drill", cwd=SUITE / "go")
        programs = {
            "librdkafka": [sys.executable, SUITE / "drill/with_librdkafka.py"],
            "java": java(SUITE / "java/Drill.java", log="info"),
            "franz": [directory / "franz"],
        }
        arguments = [front.address, directory / "ca.pem", self.pause_file]
        self.applications = [Application(cleanup, directory, it, programs[it] + arguments) for it in LIBRARIES]
        self.invoices = invoices.Invoices(cleanup, front, directory / "ca.pem")
        # Java starts much sooner while the others do not load the machine yet.
        self.pause()
        self.resume()

    def clients(self, *roles: str) -> list[Client]:
        return [application.clients[role] for application in self.applications for role in roles]

    def sent(self) -> set[str]:
        return {value for producer in self.clients("producer") for value in producer.sent}

    def acknowledged(self) -> set[Record]:
        return {record for producer in self.clients("producer") for record in producer.records}

    def wait_for_clients(self, roles: list[str], lacks: Callable[[Client], Collection[object]]) -> None:
        def missing() -> list[str]:
            assert {it.name: it.failures for it in self.clients("producer", *READERS) if it.failures} == {}
            behind = [it for it in self.clients(*roles) if lacks(it)]
            return [f"{it.name} lacks {sorted(lacks(it))[:5]}. Its last error: {it.last_error}" for it in behind]

        wait_for_none(missing)

    def wait_for_progress(self) -> None:
        """Waits until each producer has written to each partition from now on, and each reader has come that far."""
        earlier = self.sent()

        def idle_partitions(client: Client) -> set[int]:
            return set(range(PARTITIONS)) - {it.partition for it in client.records if it.value not in earlier}

        self.wait_for_clients(["producer", *READERS], idle_partitions)

    def pause(self) -> None:
        """Returns when the producers send no more, and have all their acks."""
        self.pause_file.touch()
        self.wait_for_clients(["producer"], lambda it: [] if it.is_paused else ["its pause"])
        self.wait_for_clients(["producer"], lambda it: set(it.sent) - set(it.values()))

    def resume(self) -> None:
        self.pause_file.unlink()

    def check_readers(self, log: list[Record], may_repeat: set[str]) -> None:
        """No reader skips a record. None gets one again, unless its group had not committed it."""
        self.wait_for_clients(["assign", "classic", "consumer", "queue"], lambda it: set(log) - set(it.records))
        for client in self.clients("assign"):
            for partition in range(PARTITIONS):
                offsets = [it.offset for it in client.records if it.partition == partition]
                assert offsets == sorted(set(offsets)), client.name
        again = {it.name: set(it.got_after_commit) for it in self.clients("classic", "consumer")}
        again |= {it.name: repeated(it.records) for it in self.clients("queue")}
        wrong = [f"{name}: {it}" for name in again for it in sorted(again[name]) if it.value not in may_repeat]
        assert not wrong, "\n".join(["these came again:", *wrong])

    def check_results(self, site: Site, log: list[Record], may_repeat: set[str]) -> None:
        """Each job has one result for each input."""
        inputs = {it.value for it in log}

        def missing() -> list[str]:
            lacking = {library: inputs - set(results) for library, results in results_in(site).items()}
            return [f"{library} has no result for {sorted(it)}" for library, it in lacking.items() if it]

        wait_for_none(missing)
        for library, results in results_in(site).items():
            assert set(results) == inputs, library
            assert repeated(results) - may_repeat == set(), library

    def check_invoices(self, site: Site) -> None:
        assert self.invoices.decoded_by_new_client(values(site, invoices.STREAM)) == self.invoices.sent
