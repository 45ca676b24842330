"""Sends single requests of Kafka's protocol, with none of a client's checks and repetitions."""

import functools
import os
import socket
import struct
import zipfile
from pathlib import Path
from unittest import mock

from kafka.protocol import admin, consumer, metadata, producer, sasl
from kafka.protocol.api_message import ApiMessage
from kafka.record.default_records import DefaultRecordBatchBuilder
from server import DEADLINE

MODULES = [admin, consumer, metadata, producer, sasl]


@functools.cache
def message_class(name):
    return next((getattr(module, name) for module in MODULES if hasattr(module, name)), None) or class_from_jar(name)


def class_from_jar(name):
    """kafka-python lacks the messages of the newer groups. It makes a class from the schema in Kafka's library."""
    [jar] = Path(os.environ["KAFKA_JARS"]).glob("kafka-clients-*.jar")
    schema = zipfile.Path(jar, f"common/message/{name}.json").read_text()
    with mock.patch("importlib.resources.read_text", return_value=schema):
        return type(name, (ApiMessage,), {})


def structs(fields, values):
    """Turns the dictionaries in `values` into the structs of their fields."""
    built = dict(values)
    for name, value in values.items():
        if isinstance(value, list) and value and isinstance(value[0], dict):
            inner = fields[name].data_class
            built[name] = [inner(**structs(inner.fields, item)) for item in value]
    return built


class Connection:
    def __init__(self, address, source=""):
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), DEADLINE, (source, 0))
        self.responses = self.socket.makefile("rb")

    def close(self):
        self.responses.close()
        self.socket.close()

    def call(self, name, version, **values):
        request_class = message_class(f"{name}Request")
        request = request_class(version=version, **structs(request_class.fields, values))
        request.with_header()
        self.socket.sendall(request.encode(header=True, framed=True))
        size = self.responses.read(4)
        assert size, f"the connection was closed after {name} {values}"
        body = self.responses.read(*struct.unpack(">i", size))
        return message_class(f"{name}Response").decode(body, version=version, header=True)


def batch(records, codec=0, producer_id=-1, epoch=-1, sequence=-1, transactional=False):
    """Each record is a time, a key and a value."""
    builder = DefaultRecordBatchBuilder(2, codec, transactional, producer_id, epoch, sequence, 1 << 30)
    for number, (time, key, value) in enumerate(records):
        builder.append(number, time, key, value, [])
    return bytes(builder.build())
