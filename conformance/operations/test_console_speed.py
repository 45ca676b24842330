"""Measures the console and `export`. The tests need `--full`, and `-s` shows the figures."""

import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from statistics import median

import duckdb
import httpx
import pytest
from confluent_kafka import Consumer, TopicPartition
from observing.browser import browser, page  # noqa: F401
from server import MIB, PLAIN_HTTP, Server

STREAMS, PARTITIONS, MESSAGES = 10_000, 1_000, 10_000_000
ROUNDS = 5
# Goes to a place, and waits until an element matches the selector and the browser has drawn it.
TIME_TO_SHOW = """([place, selector]) => new Promise((done) => {
    const began = performance.now();
    const drawn = () => requestAnimationFrame(() => setTimeout(() => done(performance.now() - began)));
    const check = () => document.querySelector(selector) && drawn();
    new MutationObserver(check).observe(document.body, { childList: true, subtree: true });
    location.hash = place;
})"""


def fill(client, stream, partitions, count):
    """Each partition gets its rows in ten turns, so that their times are mixed."""
    client.post("/streams", json={"name": stream, "partitions": partitions}).raise_for_status()
    size = count // partitions // 10

    def publish(turn):
        rows = (
            {"n": n, "city": f"city-{n % 500}", "temp": n % 400 / 10} for n in range(turn * size, (turn + 1) * size)
        )
        body = "\n".join(map(json.dumps, rows))
        client.post(f"/streams/{stream}/publish/json?partition={turn % partitions}", content=body).raise_for_status()

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(publish, range(partitions * 10)))


@pytest.fixture(scope="module")
def large(request, tmp_path_factory):
    if not request.config.getoption("--full"):
        pytest.skip("needs --full")
    with closing(Server(tmp_path_factory.mktemp("large"), {})) as server:
        kafka = server.reserve_address()
        server.configure({"kafka.listen": kafka})
        server.start()
        with httpx.Client(base_url=f"{server.url}/v1", **PLAIN_HTTP) as client, ThreadPoolExecutor(32) as pool:
            list(
                pool.map(lambda n: client.post("/streams", json={"name": f"s-{n}"}).raise_for_status(), range(STREAMS))
            )
            fill(client, "wide", PARTITIONS, MESSAGES)
            fill(client, "long", 1, MESSAGES)
            fill(client, "short", 1, MESSAGES // 10)
        with closing(Consumer({"bootstrap.servers": kafka, "group.id": "readers"})) as consumer:
            consumer.commit(offsets=[TopicPartition("wide", it, 5000) for it in range(PARTITIONS)], asynchronous=False)
        yield server


def test_each_page_shows_within_a_second(large, page):  # noqa: F811
    middle = httpx.get(f"{large.url}/v1/streams/wide/messages?partition=500&from=5000&limit=1", **PLAIN_HTTP)
    places = {
        "overview": ".card",
        "streams": "[aria-label=Streams] td",
        "streams?sort=size": "[aria-label=Streams] td",
        "stream?stream=wide": "[aria-label=Messages] td",
        f"stream?stream=wide&at={middle.json()['messages'][0]['timestamp']}": "[aria-label=Messages] td",
        "stream?stream=wide&where=city=city-7": "[aria-label=Messages] td",
        "stream?stream=long": "[aria-label=Messages] td",
        "stream?stream=wide&tab=partitions": "[aria-label=Partitions] td",
        "stream?stream=wide&tab=groups": "[aria-label=Groups] td",
        "stream?stream=wide&tab=settings": "[aria-label=Settings] td",
        "groups": "[aria-label=Groups] td",
        "group?group=readers&protocol=kafka": "[aria-label=Positions] td",
        "cluster": "[aria-label=Servers] td",
    }
    slowest = {}
    for place, selector in places.items():
        times = []
        for _ in range(ROUNDS):
            page.goto(f"{large.url}/console/#publish")
            page.reload()
            page.get_by_text("Ack policy").wait_for()
            times.append(page.evaluate(TIME_TO_SHOW, [place, selector]))
        slowest[place] = max(times)
        print(f"{place}: median {median(times):.0f} ms, slowest {max(times):.0f} ms")
    assert max(slowest.values()) < 1000, slowest


def test_an_export_of_ten_times_the_size_takes_no_more_memory(large, tmp_path):
    peaks = {}
    for stream, count in {"short": MESSAGES // 10, "long": MESSAGES, "wide": MESSAGES}.items():
        command = [
            large.programs / "liftbridge-admin",
            "--address",
            large.grpc,
            "export",
            stream,
            "--to",
            tmp_path / stream,
        ]
        began = time.monotonic()
        # A child of this process would begin with its peak.
        measured = subprocess.run(["/usr/bin/time", "--format=%M", *command], capture_output=True, check=True)
        seconds, peaks[stream] = time.monotonic() - began, int(measured.stderr.split()[-1]) * 1024
        print(f"{stream}: {count / seconds:.0f} rows a second, {peaks[stream] / MIB:.0f} MiB of memory")
        [totals] = duckdb.sql(f"select count(*), sum(n) from '{tmp_path / stream}/*.parquet'").fetchall()
        assert totals == (count, count * (count - 1) // 2)
    assert max(peaks.values()) < 1.5 * peaks["short"], peaks
