"""Schemas of an order in all three types, Confluent's Python serializers for them, and a registry's REST API."""

import json
import sys
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

import httpx
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.type import money_pb2
from server import PLAIN_HTTP, run

PROTOS = Path(__file__).parent / "schemas"
TYPES = ["AVRO", "PROTOBUF", "JSON"]
ORDER = {"id": 7, "address": {"city": "Zürich", "zip": "8001"}}
DRAFT_7 = {"$schema": "http://json-schema.org/draft-07/schema#"}


def record(name, **fields):
    """An Avro record. Each field is a type, or a pair of a type and a default."""

    def field(name, kind):
        return {"name": name} | ({"type": kind[0], "default": kind[1]} if isinstance(kind, tuple) else {"type": kind})

    return {"type": "record", "name": name, "fields": [field(*it) for it in fields.items()]}


def closed(**properties):
    """A JSON Schema of an object that has exactly these properties."""
    return {"type": "object", "properties": properties, "required": list(properties), "additionalProperties": False}


ADDRESSES = {
    "AVRO": json.dumps(record("shop.Address", city="string", zip="string")),
    "PROTOBUF": (PROTOS / "address.proto").read_text(),
    "JSON": json.dumps(DRAFT_7 | closed(city={"type": "string"}, zip={"type": "string"})),
}
# The name by which an order refers to the address. It is also the address's subject.
REFERENCES = {"AVRO": "shop.Address", "PROTOBUF": "address.proto", "JSON": "address.json"}
ORDERS = {
    "AVRO": json.dumps(record("shop.Order", id="int", address="shop.Address")),
    "PROTOBUF": (PROTOS / "order.proto").read_text(),
    "JSON": json.dumps(DRAFT_7 | {"title": "Order"} | closed(id={"type": "integer"}, address={"$ref": "address.json"})),
}
# An order in Avro without a reference.
WHOLE_ORDER = record("shop.Order", id="int", address=json.loads(ADDRESSES["AVRO"]))


def body(schema, kind="AVRO", **more):
    return {"schema": schema if isinstance(schema, str) else json.dumps(schema), "schemaType": kind, **more}


def references(kind):
    return [{"name": REFERENCES[kind], "subject": REFERENCES[kind], "version": 1}]


class Registry:
    """The REST API. `options` are for httpx."""

    def __init__(self, cleanup, url, **options):
        self.url, self.http = url, cleanup.enter_context(httpx.Client(base_url=url, **PLAIN_HTTP | options))

    def call(self, method, path, content=None):
        answer = self.http.request(method, path, json=content)
        assert answer.status_code == 200, f"{method} {path}: {answer.text}"
        return answer.json()

    def get(self, path):
        return self.call("GET", path)

    def error(self, method, path, content=None):
        """The code with which a call fails. Its first three digits must be the status."""
        answer = self.http.request(method, path, json=content)
        assert answer.status_code >= 400, f"{method} {path}: {answer.text}"
        error = answer.json()
        assert str(error["error_code"]).startswith(str(answer.status_code)) and error["message"], answer.text
        return error["error_code"]

    def register(self, subject, schema, kind="AVRO", **more):
        return self.call("POST", f"/subjects/{quote(subject, safe='')}/versions", body(schema, kind, **more))["id"]

    def register_order(self, kind, subject="orders-value"):
        self.register(REFERENCES[kind], ADDRESSES[kind], kind)
        return self.register(subject, ORDERS[kind], kind, references=references(kind))


@cache
def pool():
    """The files of `schemas`, as protoc compiles them."""
    google = Path(money_pb2.__file__).parents[2]
    with TemporaryDirectory() as directory:
        compiled = Path(directory) / "files"
        flags = [f"-I{PROTOS}", f"-I{google}", "--include_imports", f"--descriptor_set_out={compiled}"]
        run(sys.executable, "-m", "grpc_tools.protoc", *flags, *PROTOS.glob("*.proto"))
        files = descriptor_pb2.FileDescriptorSet.FromString(compiled.read_bytes()).file
    found = descriptor_pool.DescriptorPool()
    for file in files:
        # protoc's generated code has a JSON name only where the text gives one.
        for message in file.message_type:
            _drop_usual_json_names(message)
        found.Add(file)
    return found


def _drop_usual_json_names(message):
    for field in message.field:
        first, *others = field.name.split("_")
        if field.json_name == first + "".join(it.capitalize() for it in others):
            field.ClearField("json_name")
    for nested in message.nested_type:
        _drop_usual_json_names(nested)


def message_class(name):
    return message_factory.GetMessageClass(pool().FindMessageTypeByName(name))


def python_client(url):
    """A new client, whose caches are empty."""
    return SchemaRegistryClient({"url": url})


def serializer(url, kind, topic="orders", message="shop.Order", **options):
    """Returns a function that makes the arguments of `Producer.produce` from a value. `_` stands for a dot."""
    client, conf = python_client(url), {name.replace("_", "."): value for name, value in options.items()}
    schema = Schema(ORDERS[kind], kind, [SchemaReference(**it) for it in references(kind)])
    if kind == "PROTOBUF":
        serialize = ProtobufSerializer(message_class(message), client, conf)
    elif kind == "AVRO":
        serialize = AvroSerializer(client, schema, conf=conf)
    else:
        serialize = JSONSerializer(schema, client, conf=conf)

    def arguments(value):
        context = SerializationContext(topic, MessageField.VALUE, [])
        value = json_format.ParseDict(value, message_class(message)()) if kind == "PROTOBUF" else value
        return {"value": serialize(value, context), "headers": context.headers}

    return arguments


def deserialized(url, kind, messages, message="shop.Order"):
    """The values of Kafka's messages, by the schemas that they name."""
    client = python_client(url)
    if kind == "PROTOBUF":
        deserialize = ProtobufDeserializer(message_class(message), schema_registry_client=client)
    elif kind == "AVRO":
        deserialize = AvroDeserializer(client)
    else:
        deserialize = JSONDeserializer(None, schema_registry_client=client)
    contexts = [SerializationContext(it.topic(), MessageField.VALUE, it.headers()) for it in messages]
    found = [deserialize(it.value(), context) for it, context in zip(messages, contexts, strict=True)]
    return [json_format.MessageToDict(it) for it in found] if kind == "PROTOBUF" else found


def framed(schema_id, payload):
    return b"\0" + schema_id.to_bytes(4, "big") + payload


def create_checked(server, stream="orders", check="full", *flags):
    server.admin("streams", "create", stream, "--schema-check", check, *flags)


def decoded(server, stream="orders", **options):
    """The items of a read with `values=decoded`."""
    url, accept = f"{server.url}/v1/streams/{stream}/messages?values=decoded", {"Accept": "application/x-ndjson"}
    answer = httpx.get(url, headers=accept, **PLAIN_HTTP | options).raise_for_status()
    return [json.loads(line) for line in answer.content.splitlines()]


def curl(url, content, *flags):
    """Posts a body, and returns the status and the answer."""
    output = run("curl", "--silent", "--write-out", "%{http_code}", "--data-binary", "@-", *flags, url, input=content)
    return int(output[-3:]), json.loads(output[:-3])
