"""The application of the failover drill with librdkafka. `application.py` describes its arguments, roles and output."""

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer, TopicPartition

PARTITIONS = 3
STEP = 0.5


def say(*words: object) -> None:
    # One write keeps the lines of the threads apart.
    os.write(sys.stdout.fileno(), f"{' '.join(map(str, words))}\n".encode())


def config(role: str) -> dict[str, object]:
    return {
        "bootstrap.servers": sys.argv[1],
        "client.id": f"librdkafka-{role}",
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": sys.argv[2],
        "sasl.mechanism": "PLAIN",
        "sasl.username": "shop",
        "sasl.password": "shop-secret",
        "reconnect.backoff.max.ms": 1000,
    }


def new_consumer(role: str) -> Consumer:
    own = {"group.id": f"orders-librdkafka-{role}", "enable.auto.commit": False}
    if role == "consumer":
        own |= {"group.protocol": "consumer"}
    else:
        own |= {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
    return Consumer(config(role) | own)


def without_errors(role: str, polled: Iterable[Message]) -> list[Message]:
    messages = []
    for message in polled:
        if message.error():
            say(role, "ended" if message.error().fatal() else "error", message.error())
        else:
            messages.append(message)
    return messages


def poll(role: str, consumer: Consumer) -> list[Message]:
    return without_errors(role, consumer.consume(500, STEP))


def show(role: str, messages: list[Message]) -> None:
    for message in messages:
        say(role, "got", message.partition(), message.offset(), message.value().decode())


def positions_behind(messages: list[Message]) -> list[TopicPartition]:
    last = {it.partition(): it for it in messages}.values()
    return [TopicPartition("orders", it.partition(), it.offset() + 1) for it in last]


def produce(role: str) -> None:
    def report(error: KafkaError | None, message: Message) -> None:
        if error:
            say(role, "failed", message.value().decode(), error)
        else:
            say(role, "acked", message.partition(), message.offset(), message.value().decode())

    producer = Producer(config(role) | {"enable.idempotence": True})
    numbers = itertools.count()
    while True:
        time.sleep(STEP)
        producer.poll(0)
        if Path(sys.argv[3]).exists():
            say(role, "paused")
        else:
            number = next(numbers)
            value = f"librdkafka-{number}"
            say(role, "sent", value)
            producer.produce("orders", value, partition=number % PARTITIONS, on_delivery=report)


def copy(role: str) -> None:
    consumer = new_consumer(role)
    consumer.subscribe(["orders"])
    while True:
        producer = Producer(config(role) | {"transactional.id": "orders-librdkafka", "transaction.timeout.ms": 10_000})
        try:
            producer.init_transactions()
            for position in consumer.committed(consumer.assignment()):
                consumer.seek(position)
            while True:
                copy_once(role, consumer, producer)
        except KafkaException as error:
            say(role, "reopened", error)
            time.sleep(STEP)


def copy_once(role: str, consumer: Consumer, producer: Producer) -> None:
    messages = poll(role, consumer)
    if not messages:
        return
    producer.begin_transaction()
    for message in messages:
        producer.produce("orders.results", message.value(), key="librdkafka", partition=message.partition())
    producer.send_offsets_to_transaction(positions_behind(messages), consumer.consumer_group_metadata())
    producer.commit_transaction()
    show(role, messages)


def read_assigned(role: str) -> None:
    consumer = new_consumer(role)
    consumer.assign([TopicPartition("orders", partition, 0) for partition in range(PARTITIONS)])
    while True:
        show(role, poll(role, consumer))


def read_in_group(role: str) -> None:
    consumer = new_consumer(role)
    consumer.subscribe(["orders"])
    while True:
        messages = poll(role, consumer)
        if not messages:
            continue
        show(role, messages)
        try:
            for position in consumer.commit(offsets=positions_behind(messages), asynchronous=False):
                if not position.error:
                    say(role, "committed", position.partition, position.offset)
        except KafkaException as error:
            say(role, "error", error)


def work(role: str) -> None:
    consumer = ShareConsumer(config(role) | {"group.id": "orders-librdkafka-queue"})
    consumer.subscribe(["orders"])
    while True:
        show(role, without_errors(role, consumer.poll(STEP)))
        time.sleep(STEP)
        consumer.commit_sync()


ROLES: dict[str, Callable[[str], None]] = {
    "producer": produce,
    "job": copy,
    "assign": read_assigned,
    "classic": read_in_group,
    "consumer": read_in_group,
    "queue": work,
}

if __name__ == "__main__":
    threading.excepthook = lambda it: say(it.thread.name, "ended", repr(it.exc_value))
    for name, run in ROLES.items():
        threading.Thread(target=run, name=name, args=[name]).start()
