"""Confluent's Python serializers with our registry, and rows that the server encodes for them."""

import base64
import csv
import json
from datetime import datetime
from pathlib import Path

import pytest
from clients import produce, read
from confluent_kafka.schema_registry import header_schema_id_serializer
from google.protobuf import descriptor_pb2, json_format
from registries import (
    ADDRESSES,
    ORDER,
    PROTOS,
    REFERENCES,
    TYPES,
    WHOLE_ORDER,
    Registry,
    body,
    create_checked,
    curl,
    decoded,
    deserialized,
    message_class,
    pool,
    record,
    serializer,
)

WEATHER = Path(__file__).parents[2] / "tests/data/nyc-weather-sample.csv"


@pytest.fixture
def registry(cleanup, server):
    return Registry(cleanup, server.url)


@pytest.mark.parametrize("kind", TYPES)
def test_serializers_register_and_their_messages_pass_the_check(server, registry, kind):
    create_checked(server)
    # Only the serializer for Protobuf registers the references by itself.
    if kind != "PROTOBUF":
        registry.register(REFERENCES[kind], ADDRESSES[kind], kind)
    ways = [
        {},
        {"auto_register_schemas": False},
        {"auto_register_schemas": False, "use_latest_version": True},
        {"schema_id_serializer": header_schema_id_serializer},
    ]
    orders = [ORDER | {"id": number + 1} for number in range(len(ways))]
    produce(server, "orders", [serializer(server.url, kind, **way)(it) for way, it in zip(ways, orders, strict=True)])

    messages = read(server, "orders")
    assert [[name for name, _ in it.headers() or []] for it in messages] == [[], [], [], ["__value_schema_id"]]
    assert deserialized(server.url, kind, messages) == orders
    assert registry.get("/subjects/orders-value/versions") == [1]
    schema_id = registry.get("/subjects/orders-value/versions/1")["id"]
    assert registry.get(f"/subjects/{REFERENCES[kind]}/versions/1/referencedby") == [schema_id]
    assert [(it.get("json"), it.get("schema_id")) for it in decoded(server)] == [(it, schema_id) for it in orders]


def test_a_payload_names_a_nested_message_of_protobuf(server):
    create_checked(server)
    label, name = {"text": "fragile"}, "shop.Parcel.Label"
    ways = [{}, {"schema_id_serializer": header_schema_id_serializer}]
    produce(server, "orders", [serializer(server.url, "PROTOBUF", message=name, **way)(label) for way in ways])
    assert deserialized(server.url, "PROTOBUF", read(server, "orders"), name) == [label, label]
    assert [it.get("json") for it in decoded(server)] == [label, label]


@pytest.mark.parametrize("first", ["text", "descriptor"])
def test_a_protobuf_file_has_one_id_in_both_forms(server, registry, first):
    """The file imports `google/type/money.proto`, which no client uploads."""
    text = (PROTOS / "invoice.proto").read_text()
    invoice = {"invoiceNumber": "A1", "total": {"currencyCode": "EUR", "units": "12"}, "lineCounts": {"a": "2"}}

    def as_text():
        return registry.register("orders-value", text, "PROTOBUF")

    def as_descriptor():
        return int.from_bytes(serializer(server.url, "PROTOBUF", message="shop.Invoice")(invoice)["value"][1:5], "big")

    [schema_id] = {it() for it in ([as_text, as_descriptor] if first == "text" else [as_descriptor, as_text])}
    assert registry.get("/subjects/orders-value/versions") == [1]

    served = registry.get(f"/schemas/ids/{schema_id}")["schema"]
    assert served == text if first == "text" else "message Invoice" in served
    assert registry.call("POST", "/subjects/orders-value", body(served, "PROTOBUF"))["id"] == schema_id
    serialized = registry.get(f"/schemas/ids/{schema_id}?format=serialized")["schema"]
    got = descriptor_pb2.FileDescriptorProto.FromString(base64.b64decode(serialized))
    wanted = descriptor_pb2.FileDescriptorProto.FromString(pool().FindFileByName("invoice.proto").serialized_pb)

    def fields(file):
        return [(it.name, it.number, it.type, it.type_name, it.options) for it in file.message_type[0].field]

    assert (fields(got), got.dependency, got.options) == (fields(wanted), wanted.dependency, wanted.options)


def test_the_commands_store_rows_as_avro_and_print_them_as_json(server, tmp_path):
    (tmp_path / "order.avsc").write_text(json.dumps(WHOLE_ORDER))
    server.create("orders")
    server.admin("schemas", "put", "orders-value", tmp_path / "order.avsc")
    server.admin("streams", "alter", "orders", "--schema-check", "full")
    rows = "id,address.city,address.zip\n007,Zürich,8001\n".encode()
    status, answer = curl(f"{server.url}/v1/streams/orders/publish/csv", rows)
    assert (status, answer.get("schema_id")) == (200, 1), answer
    assert deserialized(server.url, "AVRO", read(server, "orders")) == [ORDER]
    assert json.loads(server.admin("subscribe", "orders", "--decode", "--values")) == ORDER


def weather_rows():
    return list(csv.DictReader(WEATHER.read_text().splitlines()))


def publish_weather(server):
    create_checked(server, "weather")
    status, answer = curl(f"{server.url}/v1/streams/weather/publish/csv", WEATHER.read_bytes())
    assert (status, answer.get("published"), answer.get("schema_id")) == (200, 855, 1), answer


def test_the_weather_sample_becomes_avro(server, registry):
    columns = {name: ["null", "double", "string"] for name in weather_rows()[0]}
    columns |= dict.fromkeys(["year", "month", "day", "hour"], "int")
    columns |= {"origin": "string", "time_hour": {"type": "long", "logicalType": "timestamp-millis"}}
    registry.register("weather-value", record("Reading", **columns))
    publish_weather(server)

    def typed(name, text):
        if name == "time_hour":
            return datetime.fromisoformat(text)
        return text if name == "origin" or text == "NA" else float(text)

    wanted = [{name: typed(name, text) for name, text in row.items()} for row in weather_rows()]
    assert deserialized(server.url, "AVRO", read(server, "weather")) == wanted
    rows = [it["json"] for it in decoded(server, "weather")]
    assert [row | {"time_hour": datetime.fromisoformat(row["time_hour"])} for row in rows] == wanted


@pytest.mark.full
def test_the_weather_sample_becomes_protobuf(server, registry):
    registry.register("weather-value", (PROTOS / "weather.proto").read_text(), "PROTOBUF")
    publish_weather(server)

    def mapped(row):
        return json_format.MessageToDict(json_format.ParseDict(row, message_class("weather.Reading")()))

    wanted = [mapped(row) for row in weather_rows()]
    assert deserialized(server.url, "PROTOBUF", read(server, "weather"), "weather.Reading") == wanted
    assert [mapped(it["json"]) for it in decoded(server, "weather")] == wanted
