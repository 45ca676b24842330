"""Reads the streams back through Kafka's protocol, and compares them with the ledger."""

import time
from collections.abc import Iterator, Sequence

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from verdict import Fault

from .base import Context
from .ledger import Logs, Partition, Record, duplicates, losses
from .streams import Stream

READER = {
    "group.id": "check",
    "enable.auto.commit": False,
    "enable.partition.eof": True,
    "auto.offset.reset": "earliest",
    "check.crcs": True,
    "fetch.wait.max.ms": 20,
}


def partitions_of(streams: Sequence[Stream]) -> list[Partition]:
    return [Partition(stream.name, number) for stream in streams for number in range(stream.partition_count)]


def read(context: Context, partitions: Sequence[Partition]) -> Logs:
    logs: Logs = {partition: {} for partition in partitions}
    unfinished = set(partitions)
    errors = set()
    reader = Consumer(context.kafka_settings(READER))
    reader.assign([TopicPartition(*partition, OFFSET_BEGINNING) for partition in partitions])
    deadline = time.monotonic() + context.patience.read_seconds
    while unfinished and time.monotonic() < deadline:
        for message in reader.consume(2000, 0.1):
            partition = Partition(message.topic(), message.partition())
            error = message.error()
            if not error:
                logs[partition][message.offset()] = Record.of(message.value() or b"", message.key())
            elif error.code() == KafkaError._PARTITION_EOF:
                unfinished.discard(partition)
            else:
                errors.add(f"{partition}: {error.str()}")
    reader.close()
    if unfinished:
        examples = f"such as {min(unfinished)}: {sorted(errors)[:2]}"
        raise Fault(f"{len(unfinished)} partitions cannot be read to their end, {examples}")
    return logs


def missing_streams(context: Context, streams: Sequence[Stream]) -> Iterator[str]:
    for stream in streams:
        if context.request("GET", f"/v1/streams/{stream.name}").status_code == 404:
            yield f"the stream `{stream.name}` is gone"


def differences(context: Context, streams: Sequence[Stream], promised: Logs, logs: Logs) -> Iterator[str]:
    ledger = context.ledger
    for stream in streams:
        for partition in partitions_of([stream]):
            found = logs[partition]
            wanted = promised.get(partition, {})
            start = ledger.truncated_before.get(stream.name, 0)
            if stream.has_retention:
                # It is asked after the reading, because retention may have overtaken the reader.
                start = _log_start(context, partition, end=max([*found, *wanted], default=-1) + 1)
            faults = list(losses(stream, wanted, found, start))
            if stream.name not in ledger.may_repeat:
                faults.extend(duplicates(found))
            yield from (f"{partition}: {fault}" for fault in faults)
            if not faults:
                # What a consumer has read must stay too.
                ledger.promise_all(partition, found)


def _log_start(context: Context, partition: Partition, end: int) -> int:
    parameters = {"partition": partition.number, "from": "earliest", "limit": 1}
    # The server that is asked may not know the new leader yet.
    for _ in range(10):
        answer = context.request("GET", f"/v1/streams/{partition.stream}/messages", params=parameters)
        if answer.status_code == 200:
            return min((int(message["offset"]) for message in answer.json()["messages"]), default=end)
        time.sleep(1)
    raise Fault(f"{partition} answers a read with {answer.status_code}: {answer.text[:200]}")
