"""Each kind of message gets typed columns, and both readers find the same values in them."""

import csv
import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest
from paho.mqtt.publish import multiple
from readers import SAMPLE, caught_up, create, duck, own_fields, post, publish, pyiceberg, register, rows
from server import wait_until


def record(*fields, name="Reading"):
    return {"type": "record", "name": name, "fields": [{"name": name, "type": kind} for name, kind in fields]}


def halves():
    """The sample. In its second half `humid` is new, and `level` has fractions."""
    with SAMPLE.open() as file:
        readings = [row for row in csv.DictReader(file) if row["temp"] != "NA"]
    middle = len(readings) // 2
    first = [{"origin": it["origin"], "level": int(float(it["temp"]))} for it in readings[:middle]]
    second = [
        {"origin": it["origin"], "level": float(it["temp"]), "humid": float(it["humid"])} for it in readings[middle:]
    ]
    return first, second


def by_mqtt(server, readings, _half):
    host, port = server.settings["LIFTBRIDGE_MQTT_LISTEN"].split(":")
    multiple([(f"weather/{it['origin']}", json.dumps(it), 1) for it in readings], host, int(port))


def by_line_protocol(server, readings, _half):
    def line(reading):
        fields = (
            f"{name}={value}{'i' * isinstance(value, int)}" for name, value in reading.items() if name != "origin"
        )
        return f"weather,origin={reading['origin']} {','.join(fields)} 1465839830"

    post(
        server, "/v1/streams/weather/publish/lineprotocol", "\n".join(map(line, readings)), "text/plain", precision="s"
    )


def by_schema(versions, kind):
    def send(server, readings, half):
        register(server, "weather-value", versions[half], kind)
        server.admin("streams", "alter", "weather", "--schema-check", "full")
        publish(server, readings, schema_version=str(half + 1))

    return send


AVRO = [
    record(("origin", "string"), ("level", "long")),
    record(("origin", "string"), ("level", "double"), ("humid", "double")),
]
PROTOBUF = [
    'syntax = "proto3"; message Reading { string origin = 1; int64 level = 2; }',
    'syntax = "proto3"; message Reading { string origin = 1; double level = 2; double humid = 3; }',
]
JSON_SCHEMA = [
    {"type": "object", "properties": {"origin": {"type": "string"}, "level": {"type": "integer"}}},
    {
        "type": "object",
        "properties": {"origin": {"type": "string"}, "level": {"type": "number"}, "humid": {"type": "number"}},
    },
]
WAYS = {
    "mqtt": by_mqtt,
    "line protocol": by_line_protocol,
    "avro": by_schema(AVRO, "AVRO"),
    "protobuf": by_schema(PROTOBUF, "PROTOBUF"),
    "json schema": by_schema(JSON_SCHEMA, "JSON"),
}


@pytest.mark.parametrize("way", WAYS)
def test_the_weather_sample_keeps_its_sums_when_its_fields_change(server, way):
    stream = "weather"
    if way == "mqtt":
        server.stop()
        server.configure({"mqtt.listen": server.reserve_address()})
        server.start()
        stream = "mqtt"
    first, second = halves()
    WAYS[way](server, first, 0)
    create(server, stream)
    caught_up(server, stream)
    WAYS[way](server, second, 1)
    types = {column["name"]: column["type"] for column in caught_up(server, stream)["columns"]}

    has_schema = way not in ("mqtt", "line protocol")
    assert (types["level"], types.get("level__double")) == (("long", "double") if has_schema else ("double", None))
    found = rows(server, stream)
    assert sorted(row["origin"] for row in found) == sorted(it["origin"] for it in first + second)
    levels = [(row["level"] or 0) + (row.get("level__double") or 0) for row in found]
    assert sum(levels) == pytest.approx(sum(it["level"] for it in first + second))
    assert sum(row["humid"] or 0 for row in found) == pytest.approx(sum(it["humid"] for it in second))
    assert not any(row["_rest"] or row["_error"] for row in found)
    if way == "line protocol":
        assert found[0]["_producer_time"] == datetime.fromtimestamp(1465839830, UTC)
    if way == "mqtt":
        assert found[0]["_key"].startswith("weather/")


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def decimal(precision):
    return logical("bytes", "decimal", precision=precision, scale=2)


# Each with its Avro type, a value as it is published, and that value as readers get it.
TYPES = {
    "flag": ("boolean", True, True),
    "small": ("int", -7, -7),
    "large": ("long", 2**60 + 1, 2**60 + 1),
    "single": ("float", 0.5, 0.5),
    "precise": ("double", 0.1, 0.1),
    "cents": (decimal(9), "-1234567.89", Decimal("-1234567.89")),
    "amount": (decimal(18), "1234567890123456.78", Decimal("1234567890123456.78")),
    "debt": (decimal(19), "-99999999999999999.99", Decimal("-99999999999999999.99")),
    "fortune": (decimal(38), "9" * 36 + ".99", Decimal("9" * 36 + ".99")),
    "text": ("string", "Zoë", "Zoë"),
    "raw": ("bytes", "AP8=", b"\x00\xff"),
    "day": (logical("int", "date"), "1969-12-31", date(1969, 12, 31)),
    "clock": (logical("long", "time-micros"), "10:00:01", "10:00:01"),
    "instant": (logical("long", "timestamp-micros"), "2026-12-24T10:00:00Z", datetime(2026, 12, 24, 10, tzinfo=UTC)),
    "local": (logical("long", "local-timestamp-micros"), "2026-12-24T10:00:00", datetime(2026, 12, 24, 10)),
    "items": ({"type": "array", "items": ["null", "long"]}, [1, None], [1, None]),
    "labels": (
        {"type": "map", "values": {"type": "array", "items": "int"}},
        {"a": [1], "b": []},
        [("a", [1]), ("b", [])],
    ),
    "inner": (record(("cents", decimal(4)), name="Inner"), {"cents": "1.50"}, {"cents": Decimal("1.50")}),
}


def test_each_type_has_equal_values_in_both_readers_also_after_a_rewrite(server):
    fields = [(name, ["null", kind]) for name, (kind, *_) in TYPES.items()]
    register(server, "weather-value", record(*fields, ("nested", ["null", {"type": "array", "items": "Inner"}])))
    server.admin("streams", "alter", "weather", "--schema-check", "full")
    create(server)
    value = {name: given for name, (_, given, _) in TYPES.items()} | {"nested": [{"cents": "2.25"}]}
    # PyIceberg would read a null list of records as an empty one.
    for one in (value, dict.fromkeys(value) | {"nested": []}):
        publish(server, [one])
        caught_up(server)
    expected = {name: read for name, (*_, read) in TYPES.items()} | {"nested": [{"cents": Decimal("2.25")}]}
    assert [own_fields(row) for row in rows(server)] == [expected, {"nested": []}]

    register(
        server, "weather-value", record(("later", "int"), ("nested", {"type": "array", "items": TYPES["inner"][0]}))
    )
    publish(server, [{"later": 1, "nested": []}], schema_version="2")
    wait_until(lambda: (it := caught_up(server))["rows"] == 3 and it["files"] == 2, "the rewrite")
    assert [own_fields(row) for row in rows(server)] == [expected, {"nested": []}, {"later": 1, "nested": []}]


def test_promoted_columns_keep_their_values_and_filters_agree_with_scans(server):
    kinds = [("int", "float", decimal(9)), ("long", "double", decimal(18)), ("long", "double", decimal(30))]
    create(server)
    for number, (whole, fraction, exact) in enumerate(kinds):
        inner = record(("n", whole), name="Inner")
        day = logical("int", "date")
        register(
            server, "weather-value", record(("n", whole), ("x", fraction), ("d", exact), ("inner", inner), ("day", day))
        )
        server.admin("streams", "alter", "weather", "--schema-check", "full")
        values = [10 * number - 5, 10 * number]
        readings = [
            {"n": n, "x": n + 0.5, "d": f"{n}.25", "inner": {"n": n}, "day": f"{1970 + n}-01-01"} for n in values
        ]
        publish(server, readings, schema_version=str(number + 1))
        columns = caught_up(server)["columns"]

    types = {column["name"]: column["type"] for column in columns if not column["name"].startswith("_")}
    assert types == {"n": "long", "x": "double", "d": "decimal(30, 2)", "inner": "struct<n: long>", "day": "date"}
    found = rows(server)
    assert [(row["n"], row["x"], row["d"], row["inner"]["n"]) for row in found] == [
        (n, n + 0.5, Decimal(f"{n}.25"), n) for n in range(-5, 21, 5)
    ]
    table, database = pyiceberg(server).load_table("streams.weather"), duck(server)
    for column in ("n", "_offset", "day", "_time", "_stream_partition"):
        for bound in {row[column] for row in found}:
            text = f"'{bound.isoformat()}'" if isinstance(bound, date) else bound
            for sign, holds in {"<=": bound.__ge__, ">=": bound.__le__, "=": bound.__eq__}.items():
                condition, count = f"{column} {sign} {text}", sum(holds(row[column]) for row in found)
                assert table.scan(row_filter=condition).to_arrow().num_rows == count, condition
                assert database.sql(f"SELECT count(n) FROM lb.streams.weather WHERE {condition}").fetchall() == [
                    (count,)
                ]
    assert len(table.scan(row_filter="_offset >= 4").plan_files()) == 1


def test_no_message_is_left_out_whatever_it_contains(server):
    create(server, "weather", "--column", "id:long", "--column", "at:timestamptz")
    publish(
        server,
        [{"id": 1, "at": "2026-12-24T10:00:00Z", "temp": 24, "serial": 2**60 + 1, "_file": "a", "_partition": 2}],
    )
    caught_up(server)
    publish(server, [{"id": 1.5, "at": "soon", "temp": "hot", "serial": 0.5, "TEMP": 1}])
    for raw in (b"no JSON", b"\xff\xfe", b"\x00\x00\x00\x00\x63\x02"):
        post(server, "/v1/streams/weather/publish/raw", raw, "application/octet-stream")
    table = caught_up(server)
    assert (table["undecoded_rows"], table["rows_with_rest"]) == (1, 2)

    at = datetime(2026, 12, 24, 10, tzinfo=UTC)
    first, second, text, binary, undecoded = (own_fields(row) for row in rows(server))
    assert json.loads(first.pop("_rest")) == {"_file": "a", "_partition": 2}
    assert first == {"id": 1, "at": at, "temp": 24, "serial": 2**60 + 1}
    assert json.loads(second.pop("_rest")) == {"id": 1.5, "at": "soon", "temp": "hot", "serial": 0.5, "TEMP": 1}
    assert (second, text, binary) == ({}, {"_value": "no JSON"}, {"_value_bytes": b"\xff\xfe"})
    assert undecoded["_value_bytes"] == b"\x00\x00\x00\x00\x63\x02" and "99" in undecoded["_error"]
    assert "keeps its type" in server.try_admin("tables", "alter", "weather", "--column", "temp:long").stderr


def test_readers_filter_on_fields_with_dots_and_pass_over_reserved_names(server):
    create(server)
    publish(server, [{"http.status": 200, "n": 1, "n\0l": 2, "__filename": "a"}, {"http.status": 404}])
    caught_up(server)
    first = {"http_status": 200, "n": 1, "n_l": 2, "_rest": '{"__filename":"a"}'}
    assert [own_fields(row) for row in rows(server)] == [first, {"http_status": 404}]
    assert pyiceberg(server).load_table("streams.weather").scan("http_status = 404").to_arrow().num_rows == 1
