"""Writes a payment as Avro, with its schema in the registry, and reads it back."""

from addresses import HTTP, KAFKA
from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

STREAM = "shop-payments"
SCHEMA = """{
    "type": "record",
    "name": "Payment",
    "fields": [{"name": "customer", "type": "string"}, {"name": "cents", "type": "long"}]
}"""


def write(value: bytes) -> TopicPartition:
    acks: list[Message] = []
    producer = Producer({"bootstrap.servers": KAFKA, "enable.idempotence": True})
    producer.produce(STREAM, value, on_delivery=lambda _error, ack: acks.append(ack))
    producer.flush()
    ack = acks[0]
    if ack.error():
        raise KafkaException(ack.error())
    return TopicPartition(STREAM, ack.partition(), ack.offset())


def read(position: TopicPartition) -> Message:
    # The client requires a group id, although this reader joins no group.
    settings = {"bootstrap.servers": KAFKA, "group.id": "shop-paying", "enable.auto.commit": False}
    with Consumer(settings) as consumer:
        consumer.assign([position])
        message = consumer.poll(60)
    if message is None:
        raise TimeoutError("the payment did not arrive")
    if message.error():
        raise KafkaException(message.error())
    return message


def pay() -> None:
    context = SerializationContext(STREAM, MessageField.VALUE)
    with SchemaRegistryClient({"url": HTTP}) as registry:
        # The serializer registers the schema under the subject shop-payments-value.
        encode = AvroSerializer(registry, SCHEMA)
        position = write(encode({"customer": "ada", "cents": 450}, context))
        # A reader needs no copy of the schema, because each value begins with the schema's id.
        decode = AvroDeserializer(registry)
        payment = decode(read(position).value(), context)
    print(f"decoded a payment of {payment['cents']} cents by {payment['customer']}")
