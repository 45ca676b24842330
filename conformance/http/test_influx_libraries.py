"""InfluxDB's libraries for Python and JavaScript write a point that has awkward characters in every place."""

import json

import influxdb
import influxdb_client
import influxdb_client_3
import pytest
from influxdb_client.client.write_api import SYNCHRONOUS

from scripts import node
from server import DEADLINE

AWKWARD = 'a,b c=d"e\\f🌧'
TIME = 1465839830100400200
MEASUREMENT = f"measurement {AWKWARD}"
TAGS = {f"tag {AWKWARD}": f"value {AWKWARD}"}
TEXTS = {f"field {AWKWARD}": f"text {AWKWARD}\nsecond line\\"}
OTHER_FIELDS = {"float": 0.1, "flag": True, "signed": 2**63 - 1}
FIELDS = TEXTS | OTHER_FIELDS
POINT = {"measurement": MEASUREMENT, "tags": TAGS, "fields": FIELDS}
UNSIGNED = {"unsigned": 2**64 - 1}


def assert_stored(server, point):
    [message] = server.messages()
    assert json.loads(message["value"]) == point
    assert message["key"] == point["measurement"]
    assert message["headers"]["X-Liftbridge-Timestamp"] == str(TIME)


def test_python_influxdb_client(server):
    point = POINT | {"fields": FIELDS | UNSIGNED}
    record = influxdb_client.Point.from_dict(point | {"time": TIME}, field_types={"unsigned": "uint"})
    options = {"token": "any", "org": "any", "enable_gzip": True, "timeout": DEADLINE * 1000}
    with influxdb_client.InfluxDBClient(server.url, **options) as client:
        assert client.ping() and (client.health().status, client.ready().status) == ("pass", "ready")
        client.write_api(SYNCHRONOUS).write("weather", record=record)
    assert_stored(server, point)


@pytest.mark.parametrize("use_v2_api", [True, False], ids=["path of version 2", "path of version 3"])
def test_python_influxdb3(server, use_v2_api):
    point = POINT | {"fields": FIELDS | UNSIGNED}
    record = influxdb_client_3.Point.from_dict(point | {"time": TIME}, field_types={"unsigned": "uint"})
    options = {"token": "any", "enable_gzip": True, "write_timeout": DEADLINE * 1000, "write_use_v2_api": use_v2_api}
    with influxdb_client_3.InfluxDBClient3(server.url, database="weather", **options) as client:
        client.write(record)
    assert_stored(server, point)


def test_python_influxdb(server):
    host, port = server.http.split(":")
    client = influxdb.InfluxDBClient(host, int(port), database="weather", gzip=True, timeout=DEADLINE)
    assert client.ping()
    client.create_database("weather")
    assert client.write_points([POINT | {"time": TIME}])

    # This library escapes more than InfluxDB 1 and 2 undo: backslashes in names and tags, `=` in the measurement, and
    # line feeds in text. The server keeps these backslashes too, because the other libraries send backslashes as data.
    def doubled(text):
        return text.replace("\\", "\\\\")

    stored = {
        "measurement": doubled(MEASUREMENT).replace("=", "\\="),
        "tags": {doubled(name): doubled(value) for name, value in TAGS.items()},
        "fields": {doubled(name): text.replace("\n", "\\n") for name, text in TEXTS.items()} | OTHER_FIELDS,
    }
    assert_stored(server, stored)


@pytest.mark.parametrize(
    "library, measurement, texts, more_fields",
    [
        ("@influxdata/influxdb-client", MEASUREMENT, TEXTS, UNSIGNED),
        # `influx` does not escape the measurement, so a comma or a blank there makes a line that no server can read.
        # It refuses to send a line feed.
        ("influx", 'c=d"e\\f🌧', {name: text.replace("\n", " ") for name, text in TEXTS.items()}, {}),
    ],
    ids=["influxdb-client", "influx"],
)
def test_javascript(server, library, measurement, texts, more_fields):
    data = {"measurement": measurement, "tags": TAGS, "texts": texts, "time": str(TIME)}
    node("influx.cjs", library, server.url, data=data)
    # Both libraries take signed integers only as JavaScript numbers.
    fields = FIELDS | texts | {"signed": 2**53 - 1} | more_fields
    assert_stored(server, {"measurement": measurement, "tags": TAGS, "fields": fields})
