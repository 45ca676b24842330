"""`liftbridge-admin export`, read by DuckDB. `LIFTBRIDGE_WEATHER_CSV` names another weather file than the sample."""

import gzip
import json
import os
import re
import signal
import subprocess
from datetime import date
from decimal import Decimal
from pathlib import Path

import duckdb
import httpx
import pytest
from confluent_kafka import Producer
from observing.clients import Transactional
from server import DEADLINE, PLAIN_HTTP

WEATHER = Path(
    os.environ.get("LIFTBRIDGE_WEATHER_CSV", Path(__file__).parents[2] / "tests/data/nyc-weather-sample.csv")
)
NUMBERS = ["temp", "dewp", "humid", "wind_dir", "wind_speed", "wind_gust", "precip", "pressure", "visib"]
# Decimals make the sums independent of the order of the rows.
SUMS = ", ".join(f"count({name}), sum({name}::double::decimal(18, 6))" for name in NUMBERS)
TOTALS = f"select origin, count(*), sum(month), {SUMS} from {{}} group by origin order by origin"


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "table"


def query(text, folder):
    with duckdb.connect() as database:
        return database.sql(text.format(f"read_parquet('{folder}/*.parquet')")).fetchall()


def weather_lines():
    data = WEATHER.read_bytes()
    return (gzip.decompress(data) if WEATHER.suffix == ".gz" else data).decode().splitlines()


def totals_of_the_file():
    with duckdb.connect() as database:
        return database.sql(TOTALS.format(f"read_csv('{WEATHER}', nullstr='NA', sample_size=-1)")).fetchall()


def follow(server, folder, cleanup, *flags):
    command = [server.programs / "liftbridge-admin", "--address", server.grpc, "export", "weather", "--to", folder]
    process = cleanup.enter_context(subprocess.Popen([*command, "--follow", *flags], stdout=subprocess.PIPE))
    cleanup.callback(process.kill)
    return process


def export_with_two_kills(server, folder, cleanup):
    for _ in range(2):
        process = follow(server, folder, cleanup, "--file-size", "2KiB")
        assert process.stdout.readline()
        process.kill()
        process.wait()
    server.admin("export", "weather", "--to", folder)
    assert server.admin("export", "weather", "--to", folder) == b""


def register(server, schema, kind="AVRO"):
    body = {"schema": schema if isinstance(schema, str) else json.dumps(schema), "schemaType": kind}
    httpx.post(f"{server.url}/subjects/weather-value/versions", json=body, **PLAIN_HTTP).raise_for_status()
    server.admin("streams", "alter", "weather", "--schema-check", "full")


def record(**fields):
    return {"type": "record", "name": "Reading", "fields": [{"name": name, **it} for name, it in fields.items()]}


def test_rows_of_json_have_the_counts_and_sums_of_the_weather_file_after_two_kills(server, folder, cleanup):
    server.admin("streams", "alter", "weather", "--partitions", "3")
    server.publish("\n".join(weather_lines()), "text/csv", key_field="origin", ack="all")
    export_with_two_kills(server, folder, cleanup)
    assert query(TOTALS, folder) == totals_of_the_file()
    assert query("select count(*) from {} where _key != origin", folder) == [(0,)]
    assert query("select distinct _rest->>'wind_gust' from {} where wind_gust is null", folder) == [("NA",)]


def test_avro_with_a_field_added_halfway_has_them_too(server, folder, cleanup):
    header, *rows = (line.replace(",NA", ",") for line in weather_lines())
    fields = {"origin": {"type": "string"}} | {name: {"type": "int"} for name in ["year", "month", "day", "hour"]}
    fields |= {name: {"type": ["null", "double"]} for name in NUMBERS}
    fields["time_hour"] = {"type": {"type": "long", "logicalType": "timestamp-millis"}}
    half = len(rows) // 2
    register(server, record(**fields))
    server.publish("\n".join([header, *rows[:half]]), "text/csv", ack="all")
    register(server, record(**fields, source={"type": "string", "default": "NOAA"}))
    server.publish("\n".join([header, *rows[half:]]), "text/csv", ack="all")
    export_with_two_kills(server, folder, cleanup)
    assert query(TOTALS, folder) == totals_of_the_file()
    counts = [(1, half, 0), (2, len(rows) - half, len(rows) - half)]
    assert query("select _schema_id, count(*), count(source) from {} group by all order by all", folder) == counts
    assert query("select epoch(min(time_hour)), count(_rest) from {}", folder) == [(1357020000, 0)]


def test_nested_and_logical_types_become_those_of_parquet(server, folder):
    item = {"type": "record", "name": "Item", "fields": [{"name": "sizes", "type": {"type": "array", "items": "int"}}]}
    fields = {
        "price": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
        "day": {"type": "int", "logicalType": "date"},
        "items": {"type": "array", "items": item},
        "marks": {"type": "map", "values": "bytes"},
        "parent": ["null", "Reading"],
    }
    register(server, record(**{name: {"type": it} for name, it in fields.items()}))
    inner = {"price": 0, "day": "1970-01-01", "items": [], "marks": {}, "parent": None}
    row = {"price": -12.3, "day": "2026-12-24", "items": [{"sizes": [1, 2]}, {"sizes": []}], "marks": {"a": "/w=="}}
    server.admin("publish", "weather", json.dumps(row | {"parent": inner}), "--encode", "--ack", "all")
    server.admin("export", "weather", "--to", folder)
    expected = (Decimal("-12.30"), date(2026, 12, 24), row["items"], {"a": b"\xff"}, "1970-01-01", None)
    assert query("select price, day, items, marks, parent->>'day', _rest from {}", folder) == [expected]


def test_protobuf_keeps_every_digit(server, folder):
    register(server, 'syntax = "proto3"; message Reading { uint64 id = 1; repeated sint64 steps = 2; }', "PROTOBUF")
    row = {"id": 2**64 - 1, "steps": [-(2**63), 0]}
    server.admin("publish", "weather", json.dumps(row), "--encode", "--ack", "all")
    server.admin("export", "weather", "--to", folder)
    assert query("select id, steps from {}", folder) == [tuple(row.values())]


def test_no_committed_message_is_skipped_and_text_stays_text(new_server, folder):
    server = new_server()
    address = server.reserve_address()
    server.configure({"kafka.listen": address})
    server.start()
    server.create("weather")
    producer = Producer({"bootstrap.servers": address})
    for value in [b'{"zip": "007", "sum": "=1+1"}', b"\0\0\0\0\x07unknown", b"\xff", b"", None]:
        producer.produce("weather", value, b"\xfe", timestamp=1500, headers=[("a", b"1"), ("b", b"\xff")])
    assert producer.flush(DEADLINE) == 0
    aborted = Transactional(server, "station")
    aborted.write("aborted")
    aborted.end(commit=False)
    server.admin("streams", "pause", "weather")
    result = server.try_admin("export", "weather", "--to", folder)
    assert "exported rows: 5" in result.stderr and "could not be decoded: 1" in result.stderr, result.stderr
    assert query("select zip, sum, _value, _value_bytes, _tombstone, _error is not null from {}", folder) == [
        ("007", "=1+1", None, None, False, False),
        (None, None, None, b"\0\0\0\0\x07unknown", False, True),
        (None, None, None, b"\xff", False, False),
        (None, None, "", None, False, False),
        (None, None, None, None, True, False),
    ]
    heads = (
        "select distinct _key, _key_bytes, epoch_ms(_producer_time), _headers->>'a', _headers->>'$.b.base64' from {}"
    )
    assert query(heads, folder) == [(None, b"\xfe", 1500, "1", "/w==")]


def test_a_follower_gets_new_partitions_outlasts_a_restart_and_stops_in_order(server, folder, cleanup):
    server.publish('{"n": 1}', "application/json", ack="all")
    process = follow(server, folder, cleanup, "--interval", "100ms")
    assert process.stdout.readline()
    assert "another export writes to" in server.try_admin("export", "weather", "--to", folder).stderr
    server.stop()
    server.start()
    server.admin("streams", "alter", "weather", "--partitions", "2")
    server.publish('{"n": 2}', "application/json", ack="all", partition="1")
    assert process.stdout.readline()
    process.send_signal(signal.SIGTERM)
    assert process.wait(DEADLINE) == 0
    assert query("select _partition, _offset, n from {} order by n", folder) == [(0, 0, 1), (1, 0, 2)]


def test_removed_messages_are_reported_and_a_new_stream_is_refused(server, folder):
    server.publish("[1, 2]", "application/json", ack="all")
    server.admin("export", "weather", "--to", folder)
    server.publish("[3, 4, 5]", "application/json", ack="all")
    server.admin("streams", "truncate", "weather", "--before", "4", "--yes")
    assert "from 2 up to 4 were removed" in server.try_admin("export", "weather", "--to", folder).stderr
    assert query("select _value from {}", folder) == [("1",), ("2",), ("5",)]
    server.admin("streams", "delete", "weather", "--yes")
    server.create("weather")
    result = server.try_admin("export", "weather", "--to", folder)
    assert (result.returncode, "an earlier stream `weather`" in result.stderr) == (1, True)


def test_a_loss_is_reported_beside_a_wider_gap_without_a_file_and_without_a_later_message(server, folder):
    def empty():
        return httpx.post(f"{server.url}/v1/streams/weather/empty", **PLAIN_HTTP)

    server.admin("streams", "alter", "weather", "--partitions", "2")
    server.publish("[1, 2]", "application/json", ack="all", partition="0")
    assert empty().is_success
    server.publish("3", "application/json", ack="all", partition="0")
    assert "removed" not in server.try_admin("export", "weather", "--to", folder).stderr
    for partition in "01":
        server.publish("[4, 5]", "application/json", ack="all", partition=partition)
    assert empty().is_success
    server.publish("6", "application/json", ack="all", partition="0")
    aborted = Transactional(server, "station")
    for _ in range(5):
        aborted.write("aborted")
    assert (empty().status_code, len(server.messages())) == (409, 1)
    aborted.end(commit=False)
    server.publish("7", "application/json", ack="all", partition="0")
    warnings = server.try_admin("export", "weather", "--to", folder).stderr
    assert re.findall(r"from (\d) up to (\d) were removed", warnings) == [("3", "5"), ("0", "2")], warnings
    assert "removed" not in server.try_admin("export", "weather", "--to", folder).stderr


def test_a_loss_is_reported_after_an_export_of_nothing(server, folder):
    server.admin("export", "weather", "--to", folder)
    server.publish("[1, 2]", "application/json", ack="all")
    server.admin("streams", "truncate", "weather", "--before", "1", "--yes")
    assert "from 0 up to 1 were removed" in server.try_admin("export", "weather", "--to", folder).stderr


def test_skipped_damage_at_the_end_is_exported_after_its_repair(server, folder):
    for value in ["before", "damaged"]:
        server.publish(value, "text/plain", ack="all")
    for old, new in [(b"damaged", b"DAMAGED"), (b"DAMAGED", b"damaged")]:
        server.stop()
        [log] = server.directory.glob("data/streams/*-weather/0/*.log")
        log.write_bytes(log.read_bytes().replace(old, new))
        server.start()
        server.admin("export", "weather", "--to", folder, "--skip-damage")
    assert query("select _value from {} order by _offset", folder) == [("before",), ("damaged",)]


def test_a_partition_stops_at_damage_unless_the_user_skips_it(server, folder):
    for value in ["before", "damaged", "after"]:
        server.publish(value, "text/plain", ack="all")
    server.stop()
    [log] = server.directory.glob("data/streams/*-weather/0/*.log")
    log.write_bytes(log.read_bytes().replace(b"damaged", b"DAMAGED"))
    server.start()
    result = server.try_admin("export", "weather", "--to", folder)
    assert (result.returncode, "--skip-damage" in result.stderr) == (1, True), result.stderr
    assert query("select _value from {}", folder) == [("before",)]
    server.admin("export", "weather", "--to", folder, "--skip-damage")
    assert query("select _value from {}", folder) == [("before",), ("after",)]
