"""nats-py publishes and reads through failures. test_cluster.py describes the arguments and the output."""

import asyncio
import itertools
import sys
from collections.abc import Awaitable, Callable
from functools import partial

import nats
from nats.aio.msg import Msg
from nats.js import JetStreamContext
from nats.js.api import ConsumerConfig

STREAM = "ORDERS"
SUBJECT = "orders.python"
# The seconds for one attempt, and for an ack.
PATIENCE = 3
PAUSE = 0.05
FAILURES = (nats.errors.Error, OSError)

report = partial(print, flush=True)


async def complain(error: Exception) -> None:
    print(repr(error), file=sys.stderr)


async def persist[T](call: Callable[[], Awaitable[T]]) -> T:
    """Repeats a call until it succeeds."""
    while True:
        try:
            return await call()
        except FAILURES as error:
            await complain(error)
            await asyncio.sleep(PAUSE)


async def acknowledge(message: Msg, event: str) -> None:
    """Tries once. If the ack does not count, the message comes again."""
    try:
        await message.ack_sync(PATIENCE)
    except FAILURES as error:
        await complain(error)
    else:
        report(event, message.data.decode())


async def publish(js: JetStreamContext) -> None:
    ended = asyncio.create_task(asyncio.to_thread(sys.stdin.read))
    for number in itertools.count():
        name = f"python-{number}"
        report("sending", name)
        ack = await persist(partial(js.publish, SUBJECT, name.encode(), headers={"Nats-Msg-Id": name}))
        report("stored", name, ack.seq)
        await asyncio.sleep(PAUSE)
        if ended.done():
            report("finished", name)
            return


async def pull(js: JetStreamContext) -> None:
    async def fetch() -> list[Msg]:
        # An inbox that is used again could hold a delivery from before the last ack.
        subscription = await js.pull_subscribe_bind("python-pull", STREAM)
        try:
            return await subscription.fetch(10, timeout=PATIENCE)
        finally:
            await subscription.unsubscribe()

    config = ConsumerConfig(durable_name="python-pull", filter_subject=SUBJECT, ack_wait=PATIENCE)
    await persist(lambda: js.add_consumer(STREAM, config))
    while True:
        messages = await persist(fetch)
        for message in messages:
            report("pulled", message.data.decode())
        await asyncio.gather(*(acknowledge(message, "pull-confirmed") for message in messages))


async def receive_pushes(js: JetStreamContext) -> None:
    async def handle(message: Msg) -> None:
        report("pushed", message.data.decode())
        await acknowledge(message, "push-confirmed")

    config = ConsumerConfig(durable_name="python-push", filter_subject=SUBJECT, ack_wait=PATIENCE)
    config = config.evolve(deliver_subject="deliveries.python", max_ack_pending=20)
    await persist(lambda: js.add_consumer(STREAM, config))
    await js.subscribe_bind(STREAM, config, "python-push", handle, manual_ack=True)


async def read_in_order(js: JetStreamContext) -> None:
    async def handle(message: Msg) -> None:
        report("ordered", message.data.decode())

    options = {"stream": STREAM, "cb": handle, "ordered_consumer": True, "idle_heartbeat": PATIENCE / 2}
    await persist(lambda: js.subscribe("orders.*", **options))


async def main() -> None:
    options = {"dont_randomize": True, "max_reconnect_attempts": -1, "reconnect_time_wait": PAUSE}
    connection = await nats.connect(sys.argv[1].split(","), error_cb=complain, **options)
    js = connection.jetstream(timeout=PATIENCE)
    await asyncio.gather(publish(js), pull(js), receive_pushes(js), read_in_order(js))


asyncio.run(main())
