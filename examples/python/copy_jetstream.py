"""Copies a JetStream stream to another server: python copy_jetstream.py SOURCE_URL TARGET_URL STREAM

Stop the publishers first. An interrupted copy goes on where it has stopped.
"""

import asyncio
import sys

import nats
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig, DeliverPolicy

BATCH = 500
# Each copy says which message of the source it is.
ORIGIN = "Copied-From-Sequence"
# These headers were instructions for the source, and would make the target refuse the copy.
INSTRUCTIONS = ("Nats-Expected-", "Nats-Batch-", "Nats-Rollup", "Nats-TTL", "Nats-Msg-Id")


async def last_copied(target: JetStreamContext, stream: str) -> tuple[int, int]:
    """The sequence of the last copy, in the source and in the target."""
    last = (await target.stream_info(stream)).state.last_seq
    if last == 0:
        return 0, 0
    headers = (await target.get_msg(stream, last)).headers or {}
    if ORIGIN not in headers:
        sys.exit(f"the stream {stream} has other messages at the target already")
    return int(headers[ORIGIN]), last


async def copy(source: JetStreamContext, target: JetStreamContext, stream: str) -> None:
    await target.add_stream((await source.stream_info(stream)).config)
    copied, stored = await last_copied(target, stream)
    config = ConsumerConfig(
        ack_policy=AckPolicy.NONE,
        deliver_policy=DeliverPolicy.BY_START_SEQUENCE,
        opt_start_seq=copied + 1,
        inactive_threshold=60,
    )
    consumer = await source.add_consumer(stream, config)
    messages = await source.pull_subscribe_bind(consumer.name, stream)
    pending = consumer.num_pending or 0
    while pending:
        acks = []
        for message in await messages.fetch(min(BATCH, pending)):
            headers = {key: value for key, value in (message.headers or {}).items() if not key.startswith(INSTRUCTIONS)}
            # The expected sequence keeps the copies in their order, also if one of them is refused.
            headers |= {ORIGIN: str(message.metadata.sequence.stream), "Nats-Expected-Last-Sequence": str(stored)}
            acks.append(await target.publish_async(message.subject, message.data, headers=headers))
            stored += 1
            pending = message.metadata.num_pending
        await asyncio.wait_for(asyncio.gather(*acks), 60)
    await source.delete_consumer(stream, consumer.name)
    if removed := stored - (await target.stream_info(stream)).state.messages:
        sys.exit(f"max_bytes or max_age has removed {removed} of the {stored} copies at the target")
    print(f"the target has {stored} copies")


async def main(source_url: str, target_url: str, stream: str) -> None:
    async with await nats.connect(source_url) as source, await nats.connect(target_url) as target:
        await copy(source.jetstream(), target.jetstream(), stream)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    asyncio.run(main(*sys.argv[1:]))
