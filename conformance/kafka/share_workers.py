"""The same share consumer in two real clients. At the value `bad` it throws, closes and starts again.

Each function runs it until partition 0 has no lag, and returns the values that it has processed in each poll.
"""

import time
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from brokers import background, java
from clients import config
from confluent_kafka import ShareConsumer
from server import DEADLINE, wait_until
from share_requests import ShareGroup

BAD = b"bad"


class BadRecord(Exception):
    pass


def has_no_lag(group: ShareGroup) -> bool:
    _, lag = group.offsets(0)[0]
    return lag == 0


def by_python(group: ShareGroup, ack_mode: str) -> list[list[bytes]]:
    settings = config(group.broker, group_id=group.name, share_acknowledgement_mode=ack_mode)
    deadline = time.monotonic() + DEADLINE
    polls: list[list[bytes]] = []
    while True:
        with suppress(BadRecord), ShareConsumer(settings) as consumer:
            consumer.subscribe([group.name])
            while (records := list(consumer.poll(0.2))) or not has_no_lag(group):
                assert time.monotonic() < deadline, f"the group stands at {group.offsets()}"
                polls.append([])
                for record in records:
                    assert not record.error()
                    if record.value() == BAD:
                        raise BadRecord
                    polls[-1].append(record.value())
                    if ack_mode == "explicit":
                        consumer.acknowledge(record)
            return [values for values in polls if values]


def by_java(group: ShareGroup, ack_mode: str) -> list[list[bytes]]:
    source = Path(__file__).parent / "java/RestartedShareWorker.java"
    with TemporaryDirectory() as directory, ExitStack() as cleanup:
        log = Path(directory) / "log"
        worker = background(cleanup, java(source, group.broker.address, group.name, group.name, ack_mode), log)
        wait_until(lambda: worker.poll() is not None or has_no_lag(group), "a lag of 0")
        assert worker.poll() is None, log.read_text()
        return [line.split()[1:] for line in log.read_bytes().splitlines() if line.startswith(b"processed ")]
