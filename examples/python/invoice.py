"""Writes exactly one invoice for each order, in a transaction."""

import json

from addresses import KAFKA
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

PRODUCER = {
    "bootstrap.servers": KAFKA,
    # Each running copy of this program needs its own id, and keeps it across restarts.
    "transactional.id": "shop-invoicing-1",
    "partitioner": "murmur2_random",
    # Without this, version 2.16 of the client can hang after all servers have been down.
    "metadata.recovery.strategy": "none",
}
CONSUMER = {
    "bootstrap.servers": KAFKA,
    "group.id": "shop-invoicing",
    "auto.offset.reset": "earliest",
    "isolation.level": "read_committed",
    "enable.auto.commit": False,
}


def invoice(limit: float) -> None:
    producer = Producer(PRODUCER)
    # This aborts any transaction that an earlier run has left open.
    producer.init_transactions()
    with Consumer(CONSUMER) as consumer:
        consumer.subscribe(["shop-orders"])
        invoiced = 0
        while invoiced < limit:
            message = consumer.poll(1)
            if message is None:
                continue
            if message.error():
                raise KafkaException(message.error())
            order = json.loads(message.value())
            value = json.dumps({"customer": order["customer"], "cents": order["cents"]})
            position = TopicPartition(message.topic(), message.partition(), message.offset() + 1)

            # The invoice and the group's position are committed together or not at all.
            # An error ends the program, and the next run continues after the last commit.
            producer.begin_transaction()
            producer.produce("shop-invoices", value, message.key())
            producer.send_offsets_to_transaction([position], consumer.consumer_group_metadata())
            producer.commit_transaction()
            print(f"invoiced {order['customer']}")
            invoiced += 1
