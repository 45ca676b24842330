"""The part of the drill's application that uses Avro and the registry."""

import json
from contextlib import ExitStack, closing
from pathlib import Path

from clients import config, consumer
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from registries import record
from server import DEADLINE

from drill.clusters import Front

STREAM = "orders.invoices"
GROUP = "orders-invoices"
CONTEXT = SerializationContext(STREAM, MessageField.VALUE)


class Invoices:
    """A producer and a consumer behind the front. Each invoice has a new version of the schema."""

    def __init__(self, cleanup: ExitStack, front: Front, authority: Path) -> None:
        login = {"security_protocol": "SASL_SSL", "ssl_ca_location": str(authority), "sasl_mechanism": "SCRAM-SHA-512"}
        login |= {"sasl_username": "shop", "sasl_password": "shop-secret"}
        self.registry_settings = {
            "url": f"https://{front.registry.address}",
            "ssl.ca.location": str(authority),
            "basic.auth.user.info": "shop:shop-secret",
        }
        self.registry = SchemaRegistryClient(self.registry_settings)
        self.deserialize = AvroDeserializer(SchemaRegistryClient(self.registry_settings))
        self.producer = Producer(config(front, enable_idempotence=True, **login))
        self.consumer = cleanup.enter_context(closing(consumer(front, GROUP, **login)))
        self.consumer.assign([TopicPartition(STREAM, 0, 0)])
        self.sent: list[dict[str, int]] = []

    def exchange_one(self) -> None:
        """The consumer must get the new invoice, and nothing before it."""
        field = f"amount_{len(self.sent)}"
        serialize = AvroSerializer(self.registry, json.dumps(record("Invoice", **{field: ("int", 0)})))
        self.sent.append({field: 7})
        errors = []
        value = serialize(self.sent[-1], CONTEXT)
        self.producer.produce(STREAM, value, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush(DEADLINE)
        assert errors == [None], errors
        message = self.consumer.poll(DEADLINE)
        assert message is not None, "the consumer of invoices gets nothing"
        assert not message.error(), message.error()
        assert self.deserialize(message.value(), CONTEXT) == self.sent[-1]

    def decoded_by_new_client(self, values: list[bytes]) -> list[object]:
        """A new client has no schema in its cache, so the registry must know them all."""
        deserialize = AvroDeserializer(SchemaRegistryClient(self.registry_settings))
        return [deserialize(value, CONTEXT) for value in values]
