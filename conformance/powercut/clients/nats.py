"""nats-py publishes through the built-in endpoint, and asks for an ack.

It repeats a message without an ack under the same id, also after a cut. So the server must remember the ids too.
"""

import time

from .base import Client, Context
from .ledger import Partition, Record
from .nats_connection import NatsConnection
from .streams import NATS

# A stream remembers an id for two minutes.
REPEAT_SECONDS_MAX = 60


class NatsPublisher(Client):
    streams = (NATS,)
    success = "NATS acks"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.connection = NatsConnection(context)
        self._take_next_value()

    def step(self) -> None:
        if time.monotonic() > self.repeat_until:
            self._take_next_value()
        headers = {"Liftbridge-Ack": "all", "Nats-Msg-Id": Record.of(self.value).label}
        reply = self.connection.request(NATS.name, self.value, headers)
        if "offset" not in reply:
            time.sleep(0.1)
            return
        self.context.ledger.promise(Partition(NATS.name, reply["partition"]), reply["offset"], Record.of(self.value))
        self.count_success()
        self._take_next_value()
        self.context.pause(2)

    def close(self) -> None:
        self.connection.close()

    def _take_next_value(self) -> None:
        self.value = self.context.new_value()
        self.repeat_until = time.monotonic() + REPEAT_SECONDS_MAX
