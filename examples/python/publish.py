"""Publishes three orders. The second has an amount that cannot be billed."""

import json

from addresses import KAFKA
from confluent_kafka import KafkaError, KafkaException, Message, Producer

ORDERS = [
    {"customer": "ada", "item": "tea", "cents": 450},
    {"customer": "bob", "item": "cake", "cents": -1},
    {"customer": "eve", "item": "coffee", "cents": 300},
]


def check_ack(error: KafkaError | None, _message: Message) -> None:
    if error:
        raise KafkaException(error)


def publish() -> None:
    settings = {
        "bootstrap.servers": KAFKA,
        # With idempotence, the client's retries store no order twice.
        "enable.idempotence": True,
        # This sends each key to the partition that Java and Node choose for it.
        "partitioner": "murmur2_random",
    }
    producer = Producer(settings)
    for order in ORDERS:
        key = str(order["customer"])
        producer.produce("shop-orders", json.dumps(order), key, on_delivery=check_ack)
    # The client sends in the background. This waits until the server has acked every order.
    producer.flush()
    print(f"published {len(ORDERS)} orders")
