"""A connection of nats-py to the built-in endpoint of a random server, for a client without its own event loop."""

import asyncio
import json
import random
from contextlib import suppress
from typing import Any

from nats.aio.client import Client as Connection
from nats.errors import Error as NatsError

from .base import Context

ANSWER_SECONDS_MAX = 2


class NatsConnection:
    def __init__(self, context: Context) -> None:
        self.context = context
        self.loop = asyncio.new_event_loop()
        self.connection = Connection()

    def request(self, subject: str, body: bytes, headers: dict[str, str] | None = None) -> Any:
        """Returns the answer, or `{}` if there is none."""
        return self.loop.run_until_complete(self._request(subject, body, headers))

    def close(self) -> None:
        self.loop.run_until_complete(self._disconnect())
        self.loop.close()

    async def _request(self, subject: str, body: bytes, headers: dict[str, str] | None) -> Any:
        try:
            if not self.connection.is_connected:
                await self._connect()
            reply = await self.connection.request(subject, body, ANSWER_SECONDS_MAX, headers=headers)
        except NatsError, OSError:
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
