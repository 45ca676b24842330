"""Does what `conformance/go/reporter` does, with the unchanged gufo_liftbridge."""

import asyncio
import json
import sys

from gufo.liftbridge.client import LiftbridgeClient
from gufo.liftbridge.types import AckPolicy, StartPosition


async def read(client: LiftbridgeClient, stream: str) -> None:
    async for message in client.subscribe(stream, partition=0, start_position=StartPosition.EARLIEST):
        if message.value == b"third" and message.headers.get("Liftbridge-Retry-Tries") == b"3":
            print("billed", flush=True)
            continue
        report = {"stream": stream, "partition": 0, "offset": message.offset, "error": "bank is down"}
        value = json.dumps(report).encode()
        await client.publish(value, stream="billing.failed", partition=0, ack_policy=AckPolicy.ALL)


async def main() -> None:
    async with LiftbridgeClient(sys.argv[1:]) as client:
        await asyncio.gather(read(client, "orders"), read(client, "billing.retry"))


asyncio.run(main())
