"""The names and types of an export's columns: changed types, unions, keys, and the types of other tools."""

import json
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pytest
from confluent_kafka import Producer
from exporting.languages import avro_bytes
from exporting.streams import Stream, column, record, rows
from server import DEADLINE

NOON = datetime(2026, 12, 24, 12, tzinfo=UTC)
SECONDS = int(NOON.timestamp())
PAID, REFUNDED = record("Paid", cents="int"), record("Refunded", cents="int")
KEY = record("Key", id="long")
JSON_KEY = {"type": "object", "properties": {"id": {"type": "integer"}}}


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "table"


@pytest.fixture
def stream(server):
    return Stream(server, "orders")


def test_a_column_is_widened_where_that_is_exact_and_gets_a_neighbour_where_not(stream, folder, tmp_path):
    def envelope(precision, scale, at):
        amount = {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
        return record("Envelope", after=["null", record("Order", amount=amount, at=at)])

    stream.publish_avro(envelope(10, 2, "long"), {"after": {"amount": Decimal("10.50"), "at": 7}})
    assert "warning" not in stream.export(folder)
    changed = envelope(12, 3, {"type": "long", "logicalType": "timestamp-millis"})
    stream.publish_avro(changed, {"after": {"amount": Decimal("20.125"), "at": NOON}})
    for target in [folder, tmp_path / "at-once"]:
        assert "at__timestamp" in stream.export(target)
        assert column(target, "after") == [
            {"amount": Decimal("10.50"), "at": 7, "at__timestamp": None},
            {"amount": Decimal("20.125"), "at": None, "at__timestamp": NOON},
        ]


def test_each_branch_of_a_union_has_a_column_beside_its_json(stream, folder):
    union = ["string", PAID, REFUNDED]
    values = ["open", ("Paid", {"cents": 1}), ("Refunded", {"cents": 2})]
    stream.publish_avro(record("Order", v=union), *({"v": it} for it in values))
    stream.export(folder)
    assert column(folder, "v") == ['"open"', '{"Paid":{"cents":1}}', '{"Refunded":{"cents":2}}']
    assert column(folder, "v__text") == ["open", None, None]
    assert column(folder, "v__Paid") == [None, {"cents": 1}, None]
    assert column(folder, "v__Refunded") == [None, None, {"cents": 2}]


def test_a_record_keeps_its_column_when_a_similar_branch_is_put_before_it(stream, folder):
    stream.publish_avro(record("Order", v=PAID), {"v": {"cents": 1}})
    stream.export(folder)
    values = [("Paid", {"cents": 2}), ("Refunded", {"cents": 3})]
    stream.publish_avro(record("Order", v=[REFUNDED, PAID]), *({"v": it} for it in values))
    stream.export(folder)
    assert column(folder, "v.cents") == [1, 2, None]
    assert column(folder, "v__Refunded.cents") == [None, None, 3]


def test_the_last_branch_of_a_union_keeps_its_column(stream, folder):
    stream.set_compatibility("FORWARD")
    stream.publish_avro(record("Order", v=[PAID, REFUNDED]), {"v": ("Refunded", {"cents": 1})})
    stream.publish_avro(record("Order", v=REFUNDED), {"v": {"cents": 2}})
    stream.export(folder)
    assert column(folder, "(v__Paid.cents, v__Refunded.cents)") == [(None, 1), (None, 2)]


def test_a_new_branch_makes_parallel_lists_and_maps(stream, folder):
    def order(item, note):
        return record("Order", steps={"type": "array", "items": item}, marks={"type": "map", "values": item}, note=note)

    stream.publish_avro(order("long", "string"), {"steps": [1], "marks": {"a": 1}, "note": "late"})
    stream.export(folder)
    either = ["long", "string"]
    stream.publish_avro(order(either, either), {"steps": [2, "3"], "marks": {"a": "4", "b": 5}, "note": 6})
    stream.export(folder)
    assert column(folder, "steps") == [[1], [2, None]]
    assert column(folder, "steps__text") == [None, [None, "3"]]
    assert column(folder, "marks") == [{"a": 1}, {"a": None, "b": 5}]
    assert column(folder, "marks__text") == [None, {"a": "4", "b": None}]
    assert column(folder, "(note, note__long)") == [("late", None), (None, 6)]


def test_names_that_differ_only_by_case_get_a_suffix_at_every_depth(stream, folder):
    owners = {"type": "array", "items": record("Owner", id="int", ID="int")}
    both = {"id": 1, "ID": 2}
    stream.publish_avro(record("Shop", id="int", ID="int", owners=owners), both | {"owners": [both]})
    stream.export(folder)
    [row] = rows(folder)
    for cells in [row, row["owners"][0]]:
        assert (cells["id"], [it for name, it in cells.items() if name.startswith("ID__")]) == (1, [2])


@pytest.mark.parametrize(
    ("language", "schema", "encoded", "key"),
    [
        ("AVRO", KEY, avro_bytes(KEY, {"id": 5_000_049}), {"id": 5_000_049}),
        ("AVRO", '"long"', avro_bytes("long", 7), 7),
        ("PROTOBUF", 'syntax = "proto3"; message Key { int32 id = 1; }', b"\0\x08\x07", {"id": 7}),
        ("JSON", JSON_KEY, b'{"id": 7}', {"id": 7}),
    ],
    ids=["avro", "avro-scalar", "protobuf", "json"],
)
def test_a_key_with_a_schema_is_decoded_also_in_a_tombstone(new_server, folder, language, schema, encoded, key):
    server = new_server()
    address = server.reserve_address()
    server.configure({"kafka.listen": address})
    server.start()
    stream = Stream(server, "orders")
    order = record("Order", cents="int")
    value = stream.register(order) + avro_bytes(order, {"cents": 1})
    head = stream.register(schema, language, "key")
    producer = Producer({"bootstrap.servers": address})
    for message in [(value, head + encoded), (None, head + encoded), (value, b"plain"), (value, None)]:
        producer.produce("orders", *message)
    assert producer.flush(DEADLINE) == 0

    stream.export(folder)
    assert column(folder, "_key_decoded") == [key, key, None, None]
    assert column(folder, "coalesce(_key_bytes, encode(_key))") == [head + encoded, head + encoded, b"plain", None]
    assert column(folder, "(_tombstone, cents)") == [(False, 1), (True, None), (False, 1), (False, 1)]
    assert column(folder, "count(_error) + count(_rest)") == [0]
    page = stream.call("GET", "/v1/streams/orders/messages?values=decoded").json()
    for messages in [page["messages"], server.messages("orders", "--decode")]:
        keys = [(it.get("key_json"), it.get("key_schema_id")) for it in messages]
        assert keys == [(key, int.from_bytes(head))] * 2 + [(None, None)] * 2


def test_the_decimals_and_dates_of_protobuf_get_typed_columns(stream, folder):
    schema = """syntax = "proto3"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
        message Order { confluent.type.Decimal amount = 1; google.type.Date day = 2; }"""
    head = stream.register(schema, "PROTOBUF") + b"\0"
    # 1050 with the precision 4 and the scale 2, and a date.
    stream.publish(head + bytes.fromhex("0a08 0a02041a 1004 1802  1207 08ea0f 100c 1818"))
    stream.export(folder)
    # -1 with the scale 5.
    stream.publish(head + bytes.fromhex("0a05 0a01ff 1805"))
    stream.export(folder)
    assert rows(folder, "amount, day, _rest") == [
        {"amount": Decimal("10.50"), "day": date(2026, 12, 24), "_rest": None},
        {"amount": Decimal("-0.00001"), "day": None, "_rest": None},
    ]


def test_the_dates_of_json_schema_get_typed_columns_and_a_wrong_one_costs_only_itself(stream, folder):
    times = {"day": {"type": "string", "format": "date"}, "at": {"type": "string", "format": "date-time"}}
    head = stream.register({"type": "object", "properties": {"paid": {"type": "object", "properties": times}}}, "JSON")
    for day in ["2026-12-24", "tomorrow"]:
        stream.publish(head + json.dumps({"paid": {"day": day, "at": "2026-12-24T13:00:00+01:00"}}).encode())
    stream.export(folder)
    assert column(folder, "(paid.day, paid.at)") == [(date(2026, 12, 24), NOON), (None, NOON)]
    assert "tomorrow" in str(rows(folder)[1])


def test_the_times_and_decimals_of_debezium_get_typed_columns(stream, folder):
    local = NOON.replace(tzinfo=None)
    # The type in Avro, the stored value, and its meaning.
    times = {
        "Date": ("int", -1, date(1969, 12, 31)),
        "Time": ("int", 1500, time(0, 0, 1, 500_000)),
        "MicroTime": ("long", 1500, time(0, 0, 0, 1500)),
        "NanoTime": ("long", 15_000, time(0, 0, 0, 15)),
        "Timestamp": ("long", SECONDS * 10**3, local),
        "MicroTimestamp": ("long", SECONDS * 10**6, local),
        "NanoTimestamp": ("long", SECONDS * 10**9, local),
        "ZonedTimestamp": ("string", "2026-12-24T13:00:00+01:00", NOON),
    }
    fields = {name: ["null", {"type": it[0], "connect.name": f"io.debezium.time.{name}"}] for name, it in times.items()}
    decimal = "io.debezium.data.VariableScaleDecimal"
    fields["amount"] = record(decimal, scale="int", value="bytes") | {"connect.name": decimal}
    after = {name: it[1] for name, it in times.items()} | {"amount": {"scale": 2, "value": (1051).to_bytes(2)}}
    stream.publish_avro(record("Envelope", after=["null", record("Value", **fields)]), {"after": after})
    stream.export(folder)
    meanings = {name: it[2] for name, it in times.items()} | {"amount": Decimal("10.51")}
    assert rows(folder, "after, _rest") == [{"after": meanings, "_rest": None}]


def test_a_row_names_its_protobuf_message(stream, folder):
    schema = 'syntax = "proto3"; message Paid { int64 cents = 1; } message Refunded { int64 cents = 1; }'
    head = stream.register(schema, "PROTOBUF")
    stream.publish(head + b"\0\x08\x05", head + b"\2\2\x08\x03")
    stream.export(folder)
    assert rows(folder, "_message_type, cents") == [
        {"_message_type": "Paid", "cents": 5},
        {"_message_type": "Refunded", "cents": 3},
    ]


def test_a_field_with_an_alias_stays_one_column_in_a_new_and_in_a_growing_folder(stream, folder, tmp_path):
    stream.publish_avro(record("Order", cents="int"), {"cents": 5})
    stream.export(folder)
    renamed = {"type": "record", "name": "Order", "fields": [{"name": "total", "type": "int", "aliases": ["cents"]}]}
    stream.publish_avro(renamed, {"total": 3})
    assert "renamed" in stream.export(folder)
    assert column(folder, "cents") == [5, 3]
    stream.export(tmp_path / "new")
    assert column(tmp_path / "new", "cents") == [5, 3]


def test_a_rename_counts_although_the_version_with_its_alias_has_no_message(stream, folder):
    stream.set_compatibility("NONE")
    stream.publish_avro(record("Order", cents="int"), {"cents": 5})
    renamed = {"type": "record", "name": "Order", "fields": [{"name": "total", "type": "int", "aliases": ["cents"]}]}
    stream.register(renamed)
    stream.publish_avro(record("Order", cents="int", total="int"), {"cents": 100, "total": 3})
    assert "renamed" in stream.export(folder)
    assert rows(folder, "cents, cents__2") == [{"cents": 5, "cents__2": None}, {"cents": 3, "cents__2": 100}]
