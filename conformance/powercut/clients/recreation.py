"""Creates and deletes one stream again and again. No cut may undo either, or mix the messages of two lives."""

import random
import time
from collections.abc import Iterator
from enum import StrEnum

from . import reading
from .base import Client, Context
from .ledger import Logs, Partition, Record, Records

NAME = "reborn"
PATH = f"/v1/streams/{NAME}"


class State(StrEnum):
    CREATED = "created"
    DELETED = "deleted"
    IN_DOUBT = "in doubt"


STATUS = {State.CREATED: 200, State.DELETED: 404}


class Recreator(Client):
    success = "acks for the recreated stream"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.state = State.DELETED
        self.life = 0
        self.acknowledged: Records = {}

    def step(self) -> None:
        if self.state is State.DELETED:
            self._create()
        elif self.state is State.IN_DOUBT or (self.context.may_delete and random.random() < 0.2):
            self._delete()
        else:
            self._publish()

    def check(self, logs: Logs) -> Iterator[str]:
        if self.state is State.IN_DOUBT:
            return
        status = self.context.request("GET", PATH).status_code
        if status != STATUS[self.state]:
            yield f"a stream that was {self.state} has the status {status}"
        elif self.state is State.CREATED:
            [found] = reading.read(self.context, [Partition(NAME, 0)]).values()
            if not self.acknowledged.items() <= found.items():
                yield "a stream that was created again has lost acknowledged messages"
            if not all(record.label.startswith(self._prefix()) for record in found.values()):
                yield "a stream that was created again has messages of its earlier life"

    def _prefix(self) -> str:
        return f"life{self.life}-"

    def _create(self) -> None:
        self.life += 1
        self.acknowledged = {}
        self.state = State.IN_DOUBT
        if self.context.request("POST", "/v1/streams", json={"name": NAME}).status_code == 201:
            self.state = State.CREATED
            self.context.totals["streams created again"] += 1
            self.count_success()

    def _delete(self) -> None:
        self.state = State.IN_DOUBT
        if self.context.request("DELETE", PATH).status_code in (204, 404):
            self.state = State.DELETED
            self.count_success()
        time.sleep(0.05)

    def _publish(self) -> None:
        value = self.context.new_value(prefix=self._prefix())
        offset = self.context.post(NAME, value)
        if offset is not None:
            self.acknowledged[offset] = Record.of(value)
            self.count_success()
        self.context.pause(2)
        time.sleep(random.choice([0, 0.4]))
