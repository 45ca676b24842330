"""A Kafka group that commits ever higher offsets. It must never be behind its last acknowledged commit."""

import time
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaException, TopicPartition
from verdict import Fault

from .base import Client, Context
from .ledger import Logs
from .streams import WIDE

NO_OFFSET = -1
# librdkafka repeats a commit that is open during a cut. With one partition, that would hide the loss of the one before.
PARTITION_COUNT = 2


def committed_offset(group: Consumer, stream: str, partition: int) -> int:
    for _ in range(60):
        try:
            [position] = group.committed([TopicPartition(stream, partition)], 60)
            return max(NO_OFFSET, int(position.offset))
        except KafkaException as error:
            reason = error
            time.sleep(0.5)
    raise Fault(f"the servers do not tell the offset of a group: {reason}")


class GroupCommitter(Client):
    streams = (WIDE,)
    success = "commits of a group"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.group = Consumer(context.kafka_settings({"group.id": "plain"}))
        # The offsets by their partitions.
        self.acknowledged: dict[int, int] = {}

    def step(self) -> None:
        partition = self.success_count % PARTITION_COUNT
        offset = next(self.context.numbers)
        [result] = self.group.commit(offsets=[TopicPartition(WIDE.name, partition, offset)], asynchronous=False)
        if not result.error:
            self.acknowledged[partition] = offset
            self.count_success()
        self.context.pause(3)

    def check(self, logs: Logs) -> Iterator[str]:
        for partition, offset in list(self.acknowledged.items()):
            stored = committed_offset(self.group, WIDE.name, partition)
            if stored < offset:
                yield f"a group has committed offset {offset}, and is at {stored}"

    def close(self) -> None:
        self.group.close()
