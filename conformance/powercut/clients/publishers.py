"""Publishers of single messages through HTTP and gRPC."""

import random
import re
import time

from .base import Client, Context
from .ledger import Partition, Record
from .streams import GRPC, HTTP, PAUSED


class HttpPublisher(Client):
    streams = (HTTP, PAUSED)
    success = "HTTP acks"
    successes_needed = 20

    def step(self) -> None:
        stream = random.choice([HTTP, HTTP, PAUSED]).name
        value = self.context.new_value()
        offset = self.context.post(stream, value)
        if offset is not None:
            self.context.ledger.promise(Partition(stream, 0), offset, Record.of(value))
            self.count_success()
        self.context.pause(2)


class GrpcPublisher(Client):
    streams = (GRPC,)
    success = "gRPC acks"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        # `liftbridge-admin` may send a message again after a connection has ended.
        context.ledger.may_repeat.add(GRPC.name)

    def step(self) -> None:
        value = f"{next(self.context.numbers)}|through gRPC"
        result = self.context.admin("publish", GRPC.name, value, "--ack", "all", seconds=2)
        if stored := re.search(r"at offset (\d+)", result.stdout):
            self.context.ledger.promise(Partition(GRPC.name, 0), int(stored[1]), Record.of(value.encode()))
            self.count_success()
        # Each step starts a program.
        time.sleep(0.2)
