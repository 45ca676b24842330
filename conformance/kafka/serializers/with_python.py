"""Does the tasks that `__init__.py` describes with Confluent's Python serializers."""

import json
import sys
from collections.abc import Callable
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

SETTINGS = {"register": "auto.register.schemas", "normalize": "normalize.schemas", "latest": "use.latest.version"}


class Task:
    def __init__(self, task: dict[str, Any], client: SchemaRegistryClient) -> None:
        self.task, self.client = task, client
        self.context = SerializationContext(task["topic"], MessageField.VALUE)
        self.pool = descriptor_pool.DescriptorPool()
        for file in descriptor_pb2.FileDescriptorSet.FromString(bytes.fromhex(task["files"])).file:
            self.pool.Add(file)

    def message_class(self, name: str) -> Any:
        return message_factory.GetMessageClass(self.pool.FindMessageTypeByName(name))

    def write(self, name: str, content: Any) -> str:
        conf = {setting: self.task[key] for key, setting in SETTINGS.items()}
        if self.task["kind"] == "AVRO":
            serialize = AvroSerializer(self.client, self.task["schema"], conf=conf)
        elif self.task["kind"] == "JSON":
            serialize = JSONSerializer(self.task["schema"], self.client, conf=conf)
        else:
            content = json_format.ParseDict(content, self.message_class(name)())
            serialize = ProtobufSerializer(type(content), self.client, conf)
        return bytes(serialize(content, self.context)).hex()

    def read(self, name: str, content: str) -> Any:
        arguments = bytes.fromhex(content), self.context
        if self.task["kind"] == "AVRO":
            return AvroDeserializer(self.client)(*arguments)
        if self.task["kind"] == "JSON":
            return JSONDeserializer(None, schema_registry_client=self.client)(*arguments)
        # Unlike the others, this reader is told the type. It only checks that the indexes lead to some message.
        deserialize = ProtobufDeserializer(self.message_class(name), schema_registry_client=self.client)
        return json_format.MessageToDict(deserialize(*arguments))


def outcome(action: Callable[..., Any], message: dict[str, Any]) -> dict[str, Any]:
    try:
        return {"content": action(**message)}
    except Exception as error:  # noqa: BLE001 - The test judges each error.
        return {"error": f"{type(error).__name__}: {error}"}


if __name__ == "__main__":
    for task in map(json.loads, sys.stdin):
        # With a directory, a new client does not spend its time on loading all public certificates.
        with SchemaRegistryClient({"url": task["url"], "ssl.ca.location": "."}) as client:
            action = getattr(Task(task, client), task["action"])
            print(json.dumps([outcome(action, it) for it in task["messages"]]), flush=True)
