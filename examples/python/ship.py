"""Reads the orders in a consumer group."""

import json

from addresses import KAFKA
from confluent_kafka import Consumer, KafkaException


def ship(limit: float) -> None:
    settings = {
        "bootstrap.servers": KAFKA,
        "group.id": "shop-shipping",
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,
    }
    with Consumer(settings) as consumer:
        consumer.subscribe(["shop-orders"])
        shipped = 0
        while shipped < limit:
            message = consumer.poll(1)
            if message is None:
                continue
            if message.error():
                raise KafkaException(message.error())
            order = json.loads(message.value())
            print(f"shipped {order['item']} to {order['customer']}")
            # The client commits only what is marked as done, so a crash skips no order.
            consumer.store_offsets(message)
            shipped += 1
