"""Kafka's idempotent producer, which makes most of the load, and a consumer that reads along."""

import logging
import random
from collections.abc import Iterator

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from . import streams
from .base import Client, Context
from .ledger import Logs, Partition, Record

BUSY_STREAMS = [
    streams.ROLLING,
    streams.RETAINED,
    streams.COMPACTED,
    streams.SECRET,
    streams.SECRET_RETAINED,
    streams.SECRET_COMPACTED,
    streams.TIERED,
    streams.TRUNCATED,
    streams.CHANGED,
    streams.MOVED,
]
# `WIDE` is here more often, because it has many partitions.
DRAWN_STREAMS = [streams.WIDE] * 6 + BUSY_STREAMS
OPEN_MESSAGES_MAX = 400


def promise(context: Context, message: Message) -> None:
    # The ack of a repeated batch may lack the offset.
    if message.offset() is not None and message.offset() >= 0:
        partition = Partition(message.topic(), message.partition())
        context.ledger.promise(partition, message.offset(), Record.of(message.value(), message.key()))


class IdempotentProducer(Client):
    """It never gives a message up, so it repeats the open ones after a cut. None may be stored twice."""

    streams = (streams.WIDE, streams.RARE, streams.LARGE, *BUSY_STREAMS)
    success = "Kafka acks"
    successes_needed = 200

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.fatal_error: KafkaException | None = None
        logger = logging.getLogger("producer")
        logger.setLevel(logging.DEBUG)
        logger.handlers = [logging.FileHandler(context.installation.directory / "producer.log")]
        logger.handlers[0].setFormatter(logging.Formatter("%(asctime)s %(message)s"))
        logger.filters = [self._watch_for_new_epoch]
        settings = {"enable.idempotence": True, "linger.ms": 1, "message.timeout.ms": 0}
        self.producer = Producer(context.kafka_settings(settings | {"debug": "eos", "log_level": 7, "logger": logger}))

    def step(self) -> None:
        if len(self.producer) < OPEN_MESSAGES_MAX:
            for stream in random.choices(DRAWN_STREAMS, k=random.choice([1, 4, 16])):
                self._produce(stream.name, random.randrange(stream.partition_count))
            if random.random() < 0.01:
                self._produce(streams.RARE.name, random.randrange(streams.RARE.partition_count))
            if random.random() < 0.05:
                self._produce(streams.LARGE.name, 0, size=random.choice([100, 20_000, 200_000, 400_000]))
        self.context.pause()
        self._take_acks(seconds=0)

    def has_open_requests(self) -> bool:
        self._take_acks(seconds=0.05)
        return len(self.producer) > 0 and not self.fatal_error

    def check(self, logs: Logs) -> Iterator[str]:
        # It gives up when the server has forgotten what it acknowledged.
        if self.fatal_error:
            yield f"the idempotent producer fails: {self.fatal_error}"

    def _produce(self, stream: str, partition: int, size: int | None = None) -> None:
        key = f"key-{random.randrange(25)}"
        self.producer.produce(stream, self.context.new_value(size), key, partition, on_delivery=self._note_ack)

    def _take_acks(self, seconds: float) -> None:
        try:
            self.producer.poll(seconds)
        except KafkaException as error:
            self.fatal_error = error

    def _note_ack(self, error: KafkaError | None, message: Message) -> None:
        if not error:
            promise(self.context, message)
            self.count_success()

    def _watch_for_new_epoch(self, line: logging.LogRecord) -> bool:
        """With a new epoch, librdkafka sends again what may be stored. No server can recognise that."""
        if "bumped epoch" in line.getMessage():
            self.context.ledger.may_repeat.update(stream.name for stream in self.streams)
            self.context.totals["new epochs of the idempotent producer"] += 1
        return True


class Follower(Client):
    """A message that a consumer has seen must survive, even if its producer got no ack."""

    streams = (streams.ROLLING, streams.SECRET, streams.WIDE, streams.HTTP)
    success = "messages seen live"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        settings = {"group.id": "follower", "enable.auto.commit": False, "fetch.wait.max.ms": 20}
        self.consumer = Consumer(context.kafka_settings(settings))
        self.consumer.assign([TopicPartition(stream.name, 0, OFFSET_BEGINNING) for stream in self.streams])

    def step(self) -> None:
        for message in self.consumer.consume(200, 0.05):
            if not message.error():
                promise(self.context, message)
                self.count_success()

    def close(self) -> None:
        self.consumer.close()
