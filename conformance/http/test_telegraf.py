"""Telegraf follows a file and sends its points through each output that fits. README.md says how to build it."""

import json
import shutil
import subprocess
import time

import pytest

from server import wait_until

pytestmark = pytest.mark.skipif(not shutil.which("telegraf"), reason="LEFT OUT: `telegraf` is not on the PATH")

BATCH_SIZE = 100
CONFIGURATION = """
[agent]
  omit_hostname = true
  flush_interval = "200ms"
  metric_batch_size = {batch_size}
  metric_buffer_limit = 100000
  skip_processors_after_aggregators = true
[[inputs.tail]]
  files = ["{points}"]
  initial_read_offset = "beginning"
  watch_method = "poll"
  max_undelivered_lines = 100000
  path_tag = ""
  data_format = "influx"
[[outputs.{output}]]
  timeout = "60s"
"""


class Telegraf:
    def __init__(self, directory):
        self.points, self.configuration, self.log = (directory / name for name in ["points", "conf", "telegraf.log"])
        self.points.touch()
        self.process = None

    def start(self, output, **options):
        text = CONFIGURATION.format(batch_size=BATCH_SIZE, points=self.points, output=output)
        self.configuration.write_text(text + "".join(f"  {name} = {json.dumps(options[name])}\n" for name in options))
        with self.log.open("w") as log:
            self.process = subprocess.Popen(["telegraf", "--config", self.configuration], stderr=log)

    def send(self, *lines):
        with self.points.open("a") as file:
            file.write("".join(f"{line}\n" for line in lines))

    def stop(self):
        """Telegraf sends what it still holds before it ends. So a batch that it took for failed shows up twice."""
        self.process.terminate()
        assert self.process.wait(60) == 0

    def complaints(self):
        return [line for line in self.log.read_text().splitlines() if " E! " in line or " W! [outputs" in line]


@pytest.fixture
def telegraf(server, tmp_path):
    telegraf = Telegraf(tmp_path)
    yield telegraf
    if telegraf.process:
        telegraf.process.kill()
        telegraf.process.wait()
        print(telegraf.log.read_text()[-4000:])


@pytest.mark.parametrize(
    "output, options, nanoseconds",
    [
        ("influxdb_v2", {"bucket": "weather", "organization": "any"}, "1465839830"),
        # This output names no precision. The path of version 3 then takes so small a number for seconds.
        ("influxdb_v3", {"database": "weather"}, "1465839830000000000"),
        ("influxdb", {"database": "weather"}, "1465839830"),
    ],
    ids=["influxdb_v2", "influxdb_v3", "influxdb"],
)
def test_outputs_for_influxdb(server, telegraf, output, options, nanoseconds):
    if output == "influxdb":
        # This output creates its stream.
        server.admin("streams", "delete", "weather")
    telegraf.start(output, urls=[server.url], **options)
    telegraf.send("weather,loc=us temp=82 1465839830")
    wait_until(lambda: b"weather" in server.admin("streams", "list"), "the stream")
    server.wait_for(1)
    telegraf.stop()
    [message] = server.messages()
    assert message["value"] == '{"measurement":"weather","tags":{"loc":"us"},"fields":{"temp":82}}'
    assert message["headers"]["X-Liftbridge-Timestamp"] == nanoseconds
    assert telegraf.complaints() == []


@pytest.mark.parametrize(
    "path, options, row",
    [
        (
            "lineprotocol",
            {"data_format": "influx"},
            {"measurement": "weather", "tags": {"loc": "us"}, "fields": {"temp": "TEMP"}},
        ),
        (
            "json?items=metrics",
            {"data_format": "json"},
            {"name": "weather", "tags": {"loc": "us"}, "fields": {"temp": "TEMP"}, "timestamp": 1465839830},
        ),
        (
            "msgpack",
            {"data_format": "msgpack"},
            {
                "name": "weather",
                "time": "2016-06-13T17:43:50.000000000Z",
                "tags": {"loc": "us"},
                "fields": {"temp": "TEMP"},
            },
        ),
        (
            "csv?columns=timestamp,measurement,loc,temp",
            {"data_format": "csv", "csv_header": True},
            {"timestamp": 1465839830, "measurement": "weather", "loc": "us", "temp": "TEMP"},
        ),
    ],
    ids=["influx", "json", "msgpack", "csv"],
)
def test_http_output_over_three_flushes(server, telegraf, path, options, row):
    telegraf.start("http", url=f"{server.url}/v1/streams/weather/publish/{path}", **options)
    temperatures = [80.5, 81.5, 82.5, 83.5, 84.5, 85.5]
    for end in [2, 4, 6]:
        telegraf.send(*(f"weather,loc=us temp={temp} 1465839830000000000" for temp in temperatures[end - 2 : end]))
        server.wait_for(end)
    telegraf.stop()
    assert server.rows() == [json.loads(json.dumps(row).replace('"TEMP"', str(temp))) for temp in temperatures]
    assert telegraf.complaints() == []


def test_arc_output_fills_gaps_with_null(server, telegraf):
    telegraf.send("cpu,host=a idle=1.5 1000000", "cpu,host=b busy=2i 2000000", 'disk,host=a state="full" 3000000')
    telegraf.start("arc", url=f"{server.url}/v1/streams/weather/publish/msgpack-columnar")
    server.wait_for(3)
    telegraf.stop()
    # Telegraf sends the measurements in any order.
    assert sorted(server.rows(), key=lambda row: row["time"]) == [
        {"m": "cpu", "time": 1, "host": "a", "idle": 1.5, "busy": None},
        {"m": "cpu", "time": 2, "host": "b", "idle": None, "busy": 2},
        {"m": "disk", "time": 3, "host": "a", "state": "full"},
    ]
    assert telegraf.complaints() == []


def test_nothing_is_missing_after_a_stop_and_a_kill(server, telegraf, full):
    def send(numbers):
        telegraf.send(*(f"weather number={number}i" for number in numbers))

    def stored():
        return [row["fields"]["number"] for row in server.rows()]

    telegraf.start("influxdb_v2", urls=[server.url], bucket="weather", organization="any")
    send(range(1000))
    server.wait_for(1000)
    server.stop()
    outage_end = time.monotonic() + (20 if full else 0)
    send(range(1000, 2000))
    wait_until(lambda: len(telegraf.complaints()) >= 10 and time.monotonic() > outage_end, "Telegraf's failed attempts")
    server.start()
    send(range(2000, 20_000))
    server.wait_for(3000)
    server.kill()
    server.start()
    wait_until(lambda: set(stored()) == set(range(20_000)), "all points")
    telegraf.stop()
    # Telegraf sends one batch at a time, so each end of the server can leave one batch without an answer.
    assert len(stored()) <= 20_000 + 2 * BATCH_SIZE
