"""Measures the three speed goals of Iceberg tables, and prints the figures of each round.

python versus.py ROWS ROUNDS [converting] [scanning] [publishing]

`LIFTBRIDGE_PROGRAMS` names a release build, and `SPARK_JARS` the jars of Iceberg and of Spark's Kafka source.
"""

import csv
import itertools
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

sys.path += [str(Path(__file__).parents[1] / folder) for folder in ("common", "operations")]
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"

import stores
from confluent_kafka import Producer
from readers import SAMPLE, described, duck, post
from server import MIB, Server

ROWS_IN_A_BODY = 50_000
PUBLISHING_SECONDS = 15
MESSAGES_PER_SECOND = 20_000
SPARK_JOB = """
import sys, time
from pyspark.sql import SparkSession, functions
kafka, folder, fields = sys.argv[1:]
settings = {"": "org.apache.iceberg.spark.SparkCatalog", ".type": "hadoop", ".warehouse": folder}
builder = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false")
builder = builder.config("spark.sql.shuffle.partitions", 1)
spark = builder.config(map={f"spark.sql.catalog.own{key}": value for key, value in settings.items()}).getOrCreate()
messages = spark.readStream.format("kafka").options(subscribe="weather", startingOffsets="earliest")
messages = messages.option("kafka.bootstrap.servers", kafka).load()
value = functions.from_json(functions.col("value").cast("string"), fields).alias("value")
rows = messages.select("partition", "offset", "timestamp", "key", value).select("*", "value.*").drop("value")
empty = spark.createDataFrame([], rows.schema)
empty.writeTo("own.weather").partitionedBy(functions.partitioning.days("timestamp")).create()
start = time.monotonic()
writer = rows.writeStream.format("iceberg").option("checkpointLocation", f"{folder}/checkpoint")
writer = writer.option("fanout-enabled", "true")
writer.trigger(availableNow=True).toTable("own.weather").awaitTermination()
seconds = time.monotonic() - start
status = open(f"/proc/{spark._jvm.java.lang.ProcessHandle.current().pid()}/status").read()
print(seconds, status.split("VmHWM:")[1].split()[0], spark.table("own.weather").count())
"""


def readings() -> list[dict[str, float | str | None]]:
    def value_of(text: str) -> float | str | None:
        try:
            return None if text == "NA" else float(text)
        except ValueError:
            return text

    with SAMPLE.open() as sample:
        return [{name: value_of(text) for name, text in row.items()} for row in csv.DictReader(sample)]


def load(server: Server, count: int) -> None:
    """Publishes the weather sample again and again. A number makes each row of a body different."""
    rows = zip(range(ROWS_IN_A_BODY), itertools.cycle(readings()), strict=False)
    body = "".join(json.dumps({"number": number, **row}, separators=(",", ":")) + "\n" for number, row in rows)
    for _ in range(count // ROWS_IN_A_BODY):
        post(server, "/v1/streams/weather/publish/raw", body, "text/plain", lines="true")


def seconds_of(work: Callable[[], object]) -> float:
    start = time.monotonic()
    work()
    return time.monotonic() - start


def make_table(server: Server, count: int) -> None:
    server.try_admin("tables", "delete", "weather", "--yes")
    server.admin("tables", "create", "weather")
    while described(server)["rows"] != count:
        time.sleep(0.5)


def pin(server: Server, cores: str) -> None:
    assert server.process
    subprocess.run(["taskset", "--all-tasks", "-cp", cores, str(server.process.pid)], check=True, capture_output=True)


def converting(server: Server, count: int) -> None:
    """Our whole server has one core. Spark has one of its own, beside the server that it reads from."""
    server.stop()
    server.start()
    pin(server, "0")
    ours = seconds_of(lambda: make_table(server, count))
    our_bytes = server.memory_peak()
    fields = ", ".join(
        f"{name} {'string' if isinstance(value, str) else 'double'}" for name, value in readings()[0].items()
    )
    jars = ":".join(str(jar) for jar in Path(os.environ["SPARK_JARS"]).resolve().glob("*.jar"))
    variables = {"PYSPARK_SUBMIT_ARGS": f"--driver-class-path {jars} pyspark-shell", "SPARK_LOCAL_IP": "127.0.0.1"}
    with tempfile.TemporaryDirectory() as folder:
        arguments = [server.settings["LIFTBRIDGE_KAFKA_LISTEN"], folder, f"number double, {fields}"]
        command = ["taskset", "-c", "1", sys.executable, "-c", SPARK_JOB, *arguments]
        seconds, kib, rows = subprocess.check_output(command, env=os.environ | variables, cwd=folder).split()[-3:]
    assert int(rows) == count
    pin(server, "0,1")
    print(
        f"converting: {ours:.1f} s and {our_bytes // MIB} MiB; Spark {float(seconds):.1f} s and {int(kib) // 1024} MiB"
    )


def scanning(server: Server, count: int) -> None:
    """Each scan has a new database, so DuckDB has nothing in its cache."""
    if not server.shown("tables", "list")["tables"]:
        make_table(server, count)
    endpoint = server.settings["LIFTBRIDGE_STORAGE_TIERED_REMOTE_ENDPOINT"].removeprefix("http://")
    keys = f"KEY_ID '{stores.KEY_ID}', SECRET '{stores.SECRET}', ENDPOINT '{endpoint}', URL_STYLE 'path', USE_SSL false"
    query = "SELECT max(COLUMNS(*)) FROM "
    through_us = duck(server)
    direct = duck(server).execute(f"CREATE SECRET (TYPE s3, {keys})")
    location = described(server)["metadata_location"]
    ours = seconds_of(lambda: through_us.sql(f"{query} lb.streams.weather").fetchall())
    theirs = seconds_of(lambda: direct.sql(f"{query} iceberg_scan('{location}')").fetchall())
    print(f"scanning: {ours:.2f} s through the server; {theirs:.2f} s on MinIO")


def slowest_percent(server: Server, stream: str) -> float:
    """The 99th percentile of the time until the ack, in milliseconds."""
    producer = Producer({"bootstrap.servers": server.settings["LIFTBRIDGE_KAFKA_LISTEN"], "linger.ms": 1})
    producer.list_topics(stream)
    values = itertools.cycle([json.dumps(row) for row in readings()])
    waits: list[float] = []
    start = time.monotonic()
    for tick in range(PUBLISHING_SECONDS * 1000):
        for value in itertools.islice(values, MESSAGES_PER_SECOND // 1000):
            producer.produce(stream, value, on_delivery=lambda _, message: waits.append(message.latency()))
        producer.poll(0)
        time.sleep(max(0, start + tick / 1000 - time.monotonic()))
    producer.flush()
    return 1000 * statistics.quantiles(waits, n=100)[-1]


def publishing(server: Server, _count: int) -> None:
    for stream in ("plain", "tabled"):
        server.admin("streams", "create", stream, "--if-not-exists")
    without = slowest_percent(server, "plain")
    server.admin("tables", "create", "tabled", "--every", "5s", "--from", "new")
    beside = slowest_percent(server, "tabled")
    server.admin("tables", "delete", "tabled", "--yes")
    print(f"publishing: 99 % within {beside:.2f} ms with a table; {without:.2f} ms without")


def main() -> None:
    count = int(sys.argv[1])
    chosen = [it for it in (converting, scanning, publishing) if it.__name__ in sys.argv[3:] or not sys.argv[3:]]
    with ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        server = Server(folder / "server", cleanup.enter_context(stores.minio(folder)).settings)
        cleanup.callback(server.close)
        server.configure({"kafka.listen": server.reserve_address()})
        server.start()
        server.admin("streams", "create", "weather", "--partitions", "4")
        load(server, count)
        for measure in chosen:
            for _ in range(int(sys.argv[2])):
                measure(server, count)


if __name__ == "__main__":
    main()
