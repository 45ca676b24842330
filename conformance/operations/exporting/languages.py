"""Writes types as schemas, and encodes their values with libraries other than the server's."""

import json
from base64 import b64encode
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date
from importlib.resources import files
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import fastavro
from google.protobuf import descriptor_pb2, json_format, message_factory
from grpc_tools import protoc

from .model import SYMBOLS, Type, Value

AVRO_TIMES = {
    "date": {"type": "int", "logicalType": "date"},
    "time": {"type": "long", "logicalType": "time-micros"},
    "timestamp": {"type": "long", "logicalType": "timestamp-micros"},
    "local": {"type": "long", "logicalType": "local-timestamp-micros"},
}
PROTOBUF_NAMES = {
    "boolean": "bool",
    "int": "int32",
    "long": "int64",
    "enum": "Color",
    "timestamp": "google.protobuf.Timestamp",
}
JSON_SCALARS = {
    "boolean": {"type": "boolean"},
    "long": {"type": "integer"},
    "double": {"type": "number"},
    "string": {"type": "string"},
    "date": {"type": "string", "format": "date"},
    "timestamp": {"type": "string", "format": "date-time"},
}


@dataclass
class Language:
    # As the registry calls it.
    name: str
    # The scalar kinds, in groups within which the registry accepts some changes.
    families: list[list[str]]
    # Whether the language can have this type with its direct parts.
    allows: Callable[[Type], bool]
    schema: Callable[[Type], str]
    # Takes the text of the schema, and gives what follows the id in each message.
    encode: Callable[[str, list[Value]], list[bytes]]


def avro_bytes(schema: object, datum: object) -> bytes:
    output = BytesIO()
    fastavro.schemaless_writer(output, schema, datum)
    return output.getvalue()


def _avro_schema(of: Type) -> Any:
    parts = [_avro_schema(part) for part in of.parts]
    match of.kind:
        case "record":
            fields = []
            for name, field in of.fields.items():
                schema = _avro_schema(field.type)
                optional = {"type": ["null", *(schema if isinstance(schema, list) else [schema])], "default": None}
                fields.append({"name": name, **(optional if field.is_optional else {"type": schema})})
            return {"type": "record", "name": of.name, "fields": fields}
        case "list":
            return {"type": "array", "items": parts[0]}
        case "map":
            return {"type": "map", "values": parts[0]}
        case "union":
            return parts
        case "enum":
            return {"type": "enum", "name": of.name, "symbols": SYMBOLS}
        case "decimal":
            return {"type": "bytes", "logicalType": "decimal", "precision": of.precision, "scale": of.scale}
        case kind:
            return AVRO_TIMES.get(kind, kind)


def _avro_branch(of: Type) -> str:
    schema = _avro_schema(of)
    return str(schema.get("name", schema["type"]) if isinstance(schema, dict) else schema)


def _avro_datum(value: Value, *, is_branch: bool = False) -> object:
    """Each branch is named, so that fastavro does not choose one."""
    match value.content:
        case Value() as branch:
            return _avro_datum(branch, is_branch=True)
        case _ if is_branch:
            return (_avro_branch(value.type), _avro_datum(value))
        case dict(members):
            optional = {name for name, field in value.type.fields.items() if field.is_optional}
            return {name: _avro_datum(it, is_branch=name in optional) for name, it in members.items()}
        case list(items):
            return [_avro_datum(it) for it in items]
        case scalar:
            return scalar


def _has_distinct_branches(of: Type, branch: Callable[[Type], str]) -> bool:
    if of.kind != "union":
        return True
    return all(it.kind != "union" for it in of.parts) and len({branch(it) for it in of.parts}) == len(of.parts)


def _json_schema(of: Type) -> Any:
    parts = [_json_schema(part) for part in of.parts]
    match of.kind:
        case "record":
            properties = {name: _json_schema(field.type) for name, field in of.fields.items()}
            return {"type": "object", "properties": properties, "additionalProperties": False}
        case "list":
            return {"type": "array", "items": parts[0]}
        case "map":
            return {"type": "object", "additionalProperties": parts[0]}
        case "union" if of.number % 2 and all(len(part) == 1 for part in parts):
            return {"type": [part["type"] for part in parts]}
        case "union":
            return {"oneOf" if of.number % 3 else "anyOf": parts}
        case kind:
            return JSON_SCALARS[kind]


def _json_branch(of: Type) -> str:
    """A JSON value does not name its branch, so no two branches may take the same value."""
    return {"long": "double", "date": "string", "timestamp": "string", "map": "record"}.get(of.kind, of.kind)


def _json(value: Value) -> str:
    def plain(it: Value | bytes | date) -> object:
        if isinstance(it, Value):
            return it.content
        return b64encode(it).decode() if isinstance(it, bytes) else it.isoformat()

    return json.dumps(value, default=plain)


def _protobuf_type(of: Type) -> str:
    match of.kind:
        case "record":
            return of.name
        case "list":
            return f"repeated {_protobuf_type(of.parts[0])}"
        case "map":
            return f"map<string, {_protobuf_type(of.parts[0])}>"
        case kind:
            return PROTOBUF_NAMES.get(kind, kind)


def _protobuf_schema(root: Type) -> str:
    lines = ['syntax = "proto3";']
    if any(it.kind == "timestamp" for it, _ in root.walk()):
        lines.append('import "google/protobuf/timestamp.proto";')
    for record in (it for it, _ in root.walk() if it.kind == "record"):
        fields = (
            f"{'' if it.type.parts else 'optional '}{_protobuf_type(it.type)} {name} = {it.tag};"
            for name, it in record.fields.items()
        )
        lines.append(f"message {record.name} {{ {' '.join(fields)} }}")
    symbols = " ".join(f"{symbol} = {number};" for number, symbol in enumerate(SYMBOLS))
    return "\n".join([*lines, f"enum Color {{ {symbols} }}"])


def _protobuf_bytes(schema: str, values: list[Value]) -> list[bytes]:
    with TemporaryDirectory() as folder:
        source, output = Path(folder, "row.proto"), Path(folder, "descriptors")
        source.write_text(schema)
        includes = [f"-I{folder}", f"-I{files('grpc_tools') / '_proto'}", "--include_imports"]
        assert protoc.main(["protoc", *includes, f"-o{output}", str(source)]) == 0, schema
        classes = message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file)
    # The byte 0 names the first message of the file.
    return [b"\0" + json_format.Parse(_json(it), classes[it.type.name]()).SerializeToString() for it in values]


AVRO = Language(
    "AVRO",
    [
        ["int", "long", "float", "double"],
        ["int", "long", *AVRO_TIMES],
        ["string", "bytes", "decimal"],
        ["decimal"],
        ["boolean", "enum"],
    ],
    lambda of: _has_distinct_branches(of, _avro_branch),
    lambda root: json.dumps(_avro_schema(root)),
    lambda schema, values: [avro_bytes(json.loads(schema), _avro_datum(it)) for it in values],
)
PROTOBUF = Language(
    "PROTOBUF",
    [
        ["int", "long", "uint32", "uint64", "boolean", "enum"],
        ["uint32", "uint64"],
        ["string", "bytes"],
        ["float", "double", "timestamp"],
    ],
    lambda of: of.kind != "union" and not any(part.parts for part in of.parts),
    _protobuf_schema,
    _protobuf_bytes,
)
JSON = Language(
    "JSON",
    [["long", "double"], ["string", "date", "timestamp"], ["boolean", "long"]],
    lambda of: _has_distinct_branches(of, _json_branch),
    lambda root: json.dumps(_json_schema(root)),
    lambda _, values: [_json(it).encode() for it in values],
)
