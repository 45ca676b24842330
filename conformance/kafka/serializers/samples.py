"""Schemas, and random messages for them."""

import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool
from registries import DRAFT_7, closed, record
from server import run

STRING = {"type": "string"}
SCHEMAS = {
    "AVRO": record(
        "shop.Order",
        id="int",
        weight="double",
        paid="boolean",
        labels={"type": "map", "values": "string"},
        items={"type": "array", "items": record("Item", title="string")},
    ),
    "JSON": DRAFT_7
    | {"title": "Order"}
    | closed(
        id={"type": "integer"},
        weight={"type": "number"},
        paid={"type": "boolean"},
        labels={"type": "object", "additionalProperties": STRING},
        items={"type": "array", "items": closed(title=STRING)},
    ),
}

LABELS = "map<string, string> labels = 1;"
# These two are the same on the wire. A reader that takes one for the other shows it only by the name of the field.
PAID = "message Paid { int64 paid = 1; }"
REFUNDED = "message Refunded { int64 refunded = 1; }"
PROTOS = {
    "no-map": f"message Order {{ string id = 1; {PAID} {REFUNDED} }}",
    "map-before": f"message Order {{ {LABELS} {PAID} {REFUNDED} }}",
    "map-after": f"message Order {{ {PAID} {REFUNDED} {LABELS} }}",
    "map-between": f"message Order {{ {PAID} {LABELS} {REFUNDED} }}",
    "deep-maps": f"""message Note {{ string text = 1; }}
        message Order {{
          map<string, Event> events = 1;
          enum State {{ OPEN = 0; }}
          message Event {{ {LABELS} map<string, Paid> parts = 2; {PAID} {REFUNDED} }}
        }}""",
    "imported-map": 'import "IMPORTED"; message Parcel { Order order = 1; Order.Refunded refund = 2; }',
}
SAMPLES = [*SCHEMAS, *PROTOS]
HEAD = 'syntax = "proto3"; package shop; '


@dataclass
class Sample:
    kind: str
    schema: str
    messages: list[dict[str, Any]]
    files: bytes = b""
    imported: str | None = None

    def schema_with(self, imported_name: str) -> str:
        return self.schema.replace("IMPORTED", imported_name)

    def files_with(self, imported_name: str, language: str) -> bytes:
        """Serializers take the name of an imported file for its subject. With a new name, that subject is empty."""
        files = descriptor_pb2.FileDescriptorSet.FromString(self.files)
        if self.imported:
            files.file[0].name = files.file[1].dependency[0] = imported_name
        # The generated code of these has a JSON name only where the text gives one.
        if language in ("python", "java"):
            for file in files.file:
                _drop_json_names(file.message_type)
        return bytes(files.SerializeToString())


def generate(name: str, random: Random) -> Sample:
    """A sample of Protobuf has one message of each type in its file."""
    if name in SCHEMAS:
        orders = [{"name": "shop.Order", "content": _order(random)} for _ in range(5)]
        return Sample(name, json.dumps(SCHEMAS[name]), orders)
    schema, imported = HEAD + PROTOS[name], HEAD + PROTOS["map-before"]
    files, pool = _compiled(schema, imported), descriptor_pool.DescriptorPool()
    for file in files.file:
        pool.Add(file)
    types = _with_nested(pool.FindFileByName("order.proto").message_types_by_name.values())
    messages = [{"name": it.full_name, "content": _message(it, random)} for it in types]
    return Sample("PROTOBUF", schema, messages, files.SerializeToString(), imported if len(files.file) > 1 else None)


@cache
def _compiled(schema: str, imported: str) -> Any:
    with TemporaryDirectory() as directory:
        Path(directory, "order.proto").write_text(schema)
        Path(directory, "IMPORTED").write_text(imported)
        flags = ["-I.", "--include_imports", "--descriptor_set_out=files"]
        run(sys.executable, "-m", "grpc_tools.protoc", *flags, "order.proto", cwd=directory)
        return descriptor_pb2.FileDescriptorSet.FromString(Path(directory, "files").read_bytes())


def _drop_json_names(types: Any) -> None:
    for it in types:
        for field in it.field:
            field.ClearField("json_name")
        _drop_json_names(it.nested_type)


def _with_nested(types: Any) -> Iterator[Any]:
    for it in types:
        if not it.GetOptions().map_entry:
            yield it
            yield from _with_nested(it.nested_types)


def _text(random: Random) -> str:
    return "".join(random.choices('abcXYZ09 "\\\nüß漢🙂', k=random.randint(1, 12)))


def _order(random: Random) -> dict[str, Any]:
    """Node.js derives a schema from each value. So all have the same keys, and a fraction that fits a float."""
    return {
        "id": random.randrange(-(2**31), 2**31),
        "weight": random.randrange(-999, 999, 2) / 8,
        "paid": random.random() < 0.5,
        "labels": {"sender": _text(random), "note": _text(random)},
        "items": [{"title": _text(random)} for _ in range(random.randint(1, 4))],
    }


def _message(descriptor: Any, random: Random) -> dict[str, Any]:
    return {field.name: _field(field, random) for field in descriptor.fields}


def _field(field: Any, random: Random) -> Any:
    """Never the default, which JSON would leave out."""
    inner = field.message_type
    if inner and inner.GetOptions().map_entry:
        return {_text(random): _field(inner.fields_by_name["value"], random) for _ in range(random.randint(1, 3))}
    if inner:
        return _message(inner, random)
    return _text(random) if field.type == field.TYPE_STRING else str(random.randrange(-(2**63), 2**63) or 1)
