"""Spark reads the tables. Run it by hand, as the README says."""

import json
import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest
from pyspark.sql import SparkSession
from readers import caught_up, create, enforce, publish, register, rows
from server import PLAIN_HTTP, wait_until
from test_columns import TYPES, record

ADA = "ada:ada-secret"


@pytest.fixture(scope="module")
def spark():
    jars = ":".join(str(jar) for jar in Path(os.environ["SPARK_JARS"]).resolve().glob("*.jar"))
    os.environ |= {"PYSPARK_SUBMIT_ARGS": f"--driver-class-path {jars} pyspark-shell", "SPARK_LOCAL_IP": "127.0.0.1"}
    session = SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").getOrCreate()
    session.conf.set("spark.sql.session.timeZone", "UTC")
    yield session
    session.stop()


def attach(spark, name, url, credential=None):
    spark.conf.set(f"spark.sql.catalog.{name}", "org.apache.iceberg.spark.SparkCatalog")
    settings = {"type": "rest", "uri": f"{url}/iceberg", "cache-enabled": "false"}
    for key, value in (settings | ({"credential": credential} if credential else {})).items():
        spark.conf.set(f"spark.sql.catalog.{name}.{key}", value)


@pytest.mark.parametrize("kind", ["folder", "minio"])
def test_spark_needs_only_its_login(spark, new_server, new_store, kind):
    server = new_server(new_store(kind))
    server.create("weather")
    publish(server, [{"origin": "EWR", "temp": 24}, {"origin": "EWR", "temp": 3.5}])
    enforce(server)
    create(server)
    caught_up(server)
    attach(spark, kind, server.url, ADA)
    assert spark.sql(f"SELECT origin, avg(temp) FROM {kind}.streams.weather GROUP BY origin").collect() == [
        ("EWR", 13.75)
    ]
    assert len(spark.sql(f"SELECT * FROM {kind}.streams.weather WHERE _offset >= 1").collect()) == 1


def test_spark_reads_each_type_also_after_a_rewrite_and_a_promotion(spark, server):
    register(server, "weather-value", record(*((name, ["null", kind]) for name, (kind, *_) in TYPES.items())))
    server.admin("streams", "alter", "weather", "--schema-check", "full")
    create(server)
    value = {name: given for name, (_, given, _) in TYPES.items()}
    for one in (value, dict.fromkeys(value)):
        publish(server, [one])
        caught_up(server)
    register(server, "weather-value", record(("small", "long"), ("single", "double"), ("large", "double")))
    publish(server, [{"small": 2**40, "single": 0.1, "large": 0.5}], schema_version="2")
    wait_until(lambda: (it := caught_up(server))["rows"] == 3 and it["files"] == 2, "the rewrite")
    attach(spark, "types", server.url)
    assert spark.sql("SELECT * FROM types.streams.weather ORDER BY _offset").toArrow().to_pylist() == rows(server)
    assert spark.sql("SELECT count(*) FROM types.streams.weather WHERE large > 1").collect() == [(1,)]


def test_spark_gets_a_new_token_when_the_first_one_ends(spark, server):
    """A proxy tells Spark that the token from the table's load has ended, and spoils it."""
    publish(server, [{"temp": 1}])
    enforce(server)
    create(server)
    caught_up(server)

    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            headers = {name: value for name, value in self.headers.items() if name != "Host"}
            answer = httpx.request(self.command, server.url + self.path, headers=headers, content=body, **PLAIN_HTTP)
            content = answer.json()
            if "config" in content:
                content["config"] |= {"s3.session-token": "ended", "s3.session-token-expires-at-ms": "1"}
            self.send_response(answer.status_code)
            self.end_headers()
            self.wfile.write(json.dumps(content).encode())

        do_POST = do_GET

    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        attach(spark, "proxied", f"http://127.0.0.1:{proxy.server_port}", ADA)
        assert spark.sql("SELECT temp FROM proxied.streams.weather").collect() == [(1,)]
        proxy.shutdown()
