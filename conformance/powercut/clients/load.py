"""Runs the clients in threads, and checks all promises after a cut."""

import threading
import time
from collections import Counter

from confluent_kafka import KafkaException
from installation import Installation
from verdict import Fault
from waiting import wait_at_most

from . import reading
from .base import Client, Context, Patience
from .bucket import BucketUser
from .cursors import CursorSetter
from .kafka_groups import GroupCommitter
from .kafka_messages import Follower, IdempotentProducer
from .kafka_transactions import TransactionalProducer
from .mqtt import MqttPublisher
from .nats import NatsPublisher
from .operations import Operator, Truncator
from .publishers import GrpcPublisher, HttpPublisher
from .queues import QueueUser
from .recreation import Recreator

CLIENTS: dict[str, type[Client]] = {
    "kafka": IdempotentProducer,
    "follower": Follower,
    "transactions": TransactionalProducer,
    "group": GroupCommitter,
    "http": HttpPublisher,
    "grpc": GrpcPublisher,
    "mqtt": MqttPublisher,
    "nats": NatsPublisher,
    "bucket": BucketUser,
    "queue": QueueUser,
    "cursors": CursorSetter,
    "recreator": Recreator,
    "truncator": Truncator,
    "operator": Operator,
}
OPEN_REQUEST_SECONDS_MAX = 90


class Load:
    def __init__(self, installation: Installation, names: list[str], totals: Counter[str], patience: Patience) -> None:
        self.context = Context(installation, totals, patience)
        self.streams = list(dict.fromkeys(stream for name in names for stream in CLIENTS[name].streams))
        for stream in self.streams:
            flags = stream.flags(len(installation.machines), installation.has_archive)
            self.context.must_admin("streams", "create", stream.name, "--if-not-exists", *flags)
        self.clients = {name: CLIENTS[name](self.context) for name in names}
        self.in_a_step: set[str] = set()
        self.errors: list[Exception] = []
        self.threads = [threading.Thread(target=self._repeat, args=[name], daemon=True) for name in self.clients]
        for thread in self.threads:
            thread.start()

    def resume(self, pause_seconds: float, may_delete: bool) -> None:
        self.context.pause_seconds = pause_seconds
        # A deletion removes the journal's files. So the server uses them again mostly when nothing is deleted.
        self.context.may_delete = may_delete
        self.context.is_running.set()

    def rest(self) -> None:
        """Lets no client begin a step. Requests that are open go on across the cut."""
        self.context.is_running.clear()

    def wait_for_acks(self, seconds_max: float) -> None:
        goals = {name: client.success_count + client.successes_needed for name, client in self.clients.items()}

        def laggards() -> list[str]:
            self._raise_errors()
            return [name for name, client in self.clients.items() if client.success_count < goals[name]]

        if not wait_at_most(seconds_max, lambda: not laggards()):
            raise TimeoutError(f"these clients get no acks: {laggards()}")

    def check(self) -> None:
        # A client would wait in vain for a stream that is gone.
        if faults := list(reading.missing_streams(self.context, self.streams)):
            raise Fault("\n".join(faults))
        has_settled = wait_at_most(OPEN_REQUEST_SECONDS_MAX, lambda: not self._waiting_clients())
        waiting = [] if has_settled else self._waiting_clients()
        faults = self._faults()
        # A leader may need a moment to learn what is committed. No message is sent again, so waiting hides no loss.
        for _ in range(self.context.patience.attempt_count - 1):
            if faults:
                print(f"    not yet: {faults[0]}", flush=True)
                self.context.totals["checks that had to be repeated"] += 1
                time.sleep(2)
                faults = self._faults()
        if waiting:
            faults.append(f"{OPEN_REQUEST_SECONDS_MAX} s after the start, these clients still wait: {waiting}")
        if faults:
            raise Fault("\n".join(faults))

    def stop(self) -> None:
        """Ends the threads. Unlike `close`, this needs no server that answers."""
        self.context.is_closed = True
        for thread in self.threads:
            thread.join(5)

    def close(self) -> None:
        self.stop()
        for client in self.clients.values():
            client.close()

    def _repeat(self, name: str) -> None:
        while not self.context.is_closed:
            # This comes before the look at `is_running`, so that a check cannot miss a step that is beginning.
            self.in_a_step.add(name)
            try:
                if self.context.is_running.is_set():
                    self.clients[name].step()
            except KafkaException:
                time.sleep(0.1)
            except Exception as error:  # noqa: BLE001
                self.errors.append(error)
            self.in_a_step.discard(name)
            self.context.is_running.wait(0.2)

    def _waiting_clients(self) -> list[str]:
        return [name for name, client in self.clients.items() if name in self.in_a_step or client.has_open_requests()]

    def _raise_errors(self) -> None:
        if self.errors:
            raise self.errors[0]

    def _faults(self) -> list[str]:
        self._raise_errors()
        for client in self.clients.values():
            client.prepare_check()
        promised = self.context.ledger.copy()
        logs = reading.read(self.context, reading.partitions_of(self.streams))
        faults = list(reading.differences(self.context, self.streams, promised, logs))
        for client in self.clients.values():
            faults.extend(client.check(logs))
        return faults
