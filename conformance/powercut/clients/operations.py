"""Operators who change the streams under the other clients."""

import random
import time
from collections.abc import Iterator

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from .base import Client, Context
from .ledger import Logs, Partition
from .streams import CHANGED, COMPACTED, MOVED, PAUSED, ROLLING, TRANSACTIONS, TRUNCATED

TRUNCATED_PARTITION = Partition(TRUNCATED.name, 0)


class Truncator(Client):
    """Removes the beginning of a partition. A cut must not bring it back."""

    streams = (TRUNCATED,)
    success = "truncations"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.admin = AdminClient(context.kafka_settings({}))
        self.requested_start = 0
        self.acknowledged_start = 0

    def step(self) -> None:
        time.sleep(0.5)
        start = self.context.ledger.last_offset(TRUNCATED_PARTITION) - random.randrange(30)
        if start <= self.requested_start or not self.context.is_running.is_set():
            return
        self.requested_start = start
        self.context.ledger.truncated_before[TRUNCATED.name] = start
        [outcome] = self.admin.delete_records([TopicPartition(*TRUNCATED_PARTITION, start)], request_timeout=5).values()
        outcome.result()
        self.acknowledged_start = start
        self.count_success()

    def check(self, logs: Logs) -> Iterator[str]:
        first = min(logs[TRUNCATED_PARTITION], default=self.acknowledged_start)
        if first < self.acknowledged_start:
            yield f"{TRUNCATED_PARTITION}: offset {first} is back after a truncation before {self.acknowledged_start}"


class Operator(Client):
    """Its commands rewrite or move files that hold acknowledged messages. The ledger shows if one is lost."""

    streams = (CHANGED, PAUSED, MOVED, ROLLING, TRANSACTIONS, COMPACTED)
    success = "commands of the operator"

    def step(self) -> None:
        time.sleep(0.3)
        actions = [self._toggle_encryption, self._change_key]
        if self.context.may_delete:
            actions += [self._pause]
        if len(self.context.machines) > 1:
            actions += [self._move_only_replica, self._move_only_replica, self._move_leader]
        random.choice(actions)()

    def prepare_check(self) -> None:
        # A publish resumes the stream, so that it can be read.
        self.context.post(PAUSED.name, self.context.new_value())

    def _toggle_encryption(self) -> None:
        self._run("streams", "alter", CHANGED.name, "--encryption", random.choice(["true", "false"]))

    def _change_key(self) -> None:
        self.context.installation.add_key()
        self._run("keys", "rotate")
        self._run("keys", "rewrap")

    def _pause(self) -> None:
        self._run("streams", "pause", PAUSED.name)

    def _move_only_replica(self) -> None:
        partition = random.randrange(MOVED.partition_count)
        self._run("partitions", "assign", MOVED.name, str(partition), random.choice(self.context.machines).name)

    def _move_leader(self) -> None:
        stream = random.choice([ROLLING, TRANSACTIONS, COMPACTED])
        self._run("partitions", "prefer", stream.name, "0", random.choice(self.context.machines).name)

    def _run(self, *arguments: str) -> None:
        if self.context.admin(*arguments).returncode == 0:
            self.context.totals[f"times `{arguments[0]} {arguments[1]}`"] += 1
            self.count_success()
