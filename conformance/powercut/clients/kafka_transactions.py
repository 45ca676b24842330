"""A transactional producer. A transaction must be there whole or not at all, together with its group's offset."""

import queue
import random
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import StrEnum

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from .base import Client, Context
from .kafka_groups import NO_OFFSET, committed_offset
from .kafka_messages import promise
from .ledger import Logs, Partition, Record
from .reading import partitions_of
from .streams import TRANSACTIONS, TRANSACTIONS_COMPACTED

# A transaction has one message in each of these. Compaction may remove the last one, so only the others are counted.
COUNTED = partitions_of([TRANSACTIONS])
COMPACTED = Partition(TRANSACTIONS_COMPACTED.name, 0)
CALL_SECONDS = 5
RETRY_COUNT = 7


class State(StrEnum):
    OPEN = "open"
    ABORTED = "aborted"
    IN_DOUBT = "in doubt"
    COMMITTED = "committed"


ALLOWED_MESSAGE_COUNTS = {
    State.OPEN: [0],
    State.ABORTED: [0],
    State.IN_DOUBT: [0, len(COUNTED)],
    State.COMMITTED: [len(COUNTED)],
}


class TransactionalProducer(Client):
    streams = (TRANSACTIONS, TRANSACTIONS_COMPACTED)
    success = "committed transactions"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.group = Consumer(context.kafka_settings({"group.id": "transactional"}))
        self.states: dict[int, State] = {}
        # The last one is in use. The others stay, because a thread may still hang in one of their calls.
        self.producers: list[Producer] = []

    def step(self) -> None:
        if not self.producers:
            self._replace_producer()
            return
        try:
            self._transact(self.producers[-1], next(self.context.numbers))
        except KafkaException as error:
            self.context.totals[f"transactions that ended with {error.args[0].name()}"] += 1
            self._replace_producer()
        self.context.pause()

    def check(self, logs: Logs) -> Iterator[str]:
        counts = Counter(_transaction_of(record) for partition in COUNTED for record in logs[partition].values())
        for number, state in list(self.states.items()):
            if counts[number] not in ALLOWED_MESSAGE_COUNTS[state]:
                yield f"a transaction that is {state} has {counts[number]} of its {len(COUNTED)} messages"
                break
        if strays := [record.label for record in logs[COMPACTED].values() if _transaction_of(record) not in counts]:
            yield f"{COMPACTED} has `{strays[0]}` of a transaction that was not committed"
        last = max(counts, default=NO_OFFSET)
        stored = committed_offset(self.group, TRANSACTIONS.name, 0)
        if stored != last:
            yield f"the last committed transaction is {last}, and its group is at {stored}"

    def close(self) -> None:
        self.group.close()

    def _transact(self, producer: Producer, number: int) -> None:
        written: list[Message] = []

        def note_ack(error: KafkaError | None, message: Message) -> None:
            if not error:
                written.append(message)

        self.states[number] = State.OPEN
        producer.begin_transaction()
        for partition in *COUNTED, COMPACTED:
            value = self.context.new_value(prefix=f"{number}-")
            key = f"key-{random.randrange(10)}"
            producer.produce(partition.stream, value, key, partition.number, on_delivery=note_ack)
        offsets = [TopicPartition(TRANSACTIONS.name, 0, number)]
        _call_patiently(producer.send_offsets_to_transaction, offsets, self.group.consumer_group_metadata())
        if random.random() < 0.25:
            # Without this, the abort would drop the messages before they reach a log.
            producer.flush(10)
            _call_patiently(producer.abort_transaction)
            self.states[number] = State.ABORTED
            return
        self.states[number] = State.IN_DOUBT
        _call_patiently(producer.commit_transaction)
        self.states[number] = State.COMMITTED
        for message in written:
            promise(self.context, message)
        self.count_success()

    def _replace_producer(self) -> None:
        """A new producer with the same id ends the transaction that is open."""
        settings = {"transactional.id": "job", "linger.ms": 1, "transaction.timeout.ms": 300_000}
        while not self.context.is_closed:
            self.producers.append(Producer(self.context.kafka_settings(settings)))
            with suppress(KafkaException):
                _call_patiently(self.producers[-1].init_transactions)
                return


def _transaction_of(record: Record) -> int:
    return int(record.label.partition("-")[0])


def _call_patiently(call: Callable[..., object], *arguments: object) -> None:
    for _ in range(RETRY_COUNT):
        try:
            return _call_with_deadline(call, *arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
    return _call_with_deadline(call, *arguments)


def _call_with_deadline(call: Callable[..., object], *arguments: object) -> None:
    """If its coordinator leaves the metadata, librdkafka can stay in a call for ever, with no request under way."""
    outcome: queue.Queue[Exception | None] = queue.Queue()

    def work() -> None:
        try:
            call(*arguments, CALL_SECONDS)
            outcome.put(None)
        except Exception as error:  # noqa: BLE001
            outcome.put(error)

    threading.Thread(target=work, daemon=True).start()
    try:
        error = outcome.get(timeout=CALL_SECONDS + 3)
    except queue.Empty:
        error = KafkaException(KafkaError(KafkaError._TIMED_OUT))
    if error:
        raise error
