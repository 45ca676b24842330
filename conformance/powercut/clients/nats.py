"""nats-py publishes through the built-in endpoint, and asks for an ack.

It repeats a message without an ack under the same id, also after a cut. So the server must remember the ids too.
"""

import asyncio
import json
import random
import time
from contextlib import suppress
from typing import Any

from nats.aio.client import Client as Connection
from nats.errors import Error as NatsError

from .base import Client, Context
from .ledger import Partition, Record
from .streams import NATS

ACK_SECONDS_MAX = 2
# A stream remembers an id for two minutes.
REPEAT_SECONDS_MAX = 60


class NatsPublisher(Client):
    streams = (NATS,)
    success = "NATS acks"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.loop = asyncio.new_event_loop()
        self.connection = Connection()
        self._take_next_value()

    def step(self) -> None:
        if time.monotonic() > self.repeat_until:
            self._take_next_value()
        reply = self.loop.run_until_complete(self._request())
        if "offset" not in reply:
            time.sleep(0.1)
            return
        self.context.ledger.promise(Partition(NATS.name, reply["partition"]), reply["offset"], Record.of(self.value))
        self.count_success()
        self._take_next_value()
        self.context.pause(2)

    def close(self) -> None:
        self.loop.run_until_complete(self._disconnect())
        self.loop.close()

    def _take_next_value(self) -> None:
        self.value = self.context.new_value()
        self.repeat_until = time.monotonic() + REPEAT_SECONDS_MAX

    async def _request(self) -> Any:
        headers = {"Liftbridge-Ack": "all", "Nats-Msg-Id": Record.of(self.value).label}
        try:
            if not self.connection.is_connected:
                await self._connect()
            reply = await self.connection.request(NATS.name, self.value, ACK_SECONDS_MAX, headers=headers)
        except (NatsError, OSError):
            await self._disconnect()
            return {}
        return json.loads(reply.data)

    async def _connect(self) -> None:
        async def ignore(_error: Exception) -> None:
            """Without this, the library prints a traceback for each cut."""

        self.connection = Connection()
        address = f"nats://{random.choice(self.context.machines).nats}"
        await self.connection.connect(
            address, allow_reconnect=False, max_reconnect_attempts=1, reconnect_time_wait=0, error_cb=ignore
        )

    async def _disconnect(self) -> None:
        if self.connection.is_connected:
            with suppress(NatsError, OSError):
                await self.connection.close()
