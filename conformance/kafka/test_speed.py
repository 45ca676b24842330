"""Kafka's performance tools against Liftbridge and Apache Kafka, in turns. Each figure is the median of the rounds."""

import re
import resource
import statistics
import time
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition

from brokers import ApacheKafka, tool_command
from clients import Admin, consumer, result
from server import run, wait_until

pytestmark = pytest.mark.speed

ROUNDS = 5
RECORDS = 2_000_000
# Kafka syncs each batch with this config. Liftbridge always does.
SYNC = {"flush.messages": "1"}


@pytest.fixture
def kafka(cleanup, tmp_path):
    return ApacheKafka(cleanup, tmp_path, {"log.segment.delete.delay.ms": 0}, options=["-server", "-Xms1g"])


def measure(name, broker, *arguments):
    return run(*tool_command(name, broker, *arguments, options=[])).decode()


def write(broker, topic):
    arguments = ["--topic", topic, "--num-records", RECORDS, "--record-size", 256, "--throughput", -1]
    output = measure("ProducerPerformance", broker, *arguments, "--command-property", "acks=all")
    return float(re.search(rf"^{RECORDS} records sent, ([\d.]+) records/sec", output, re.MULTILINE)[1])


def consume(broker, topic):
    write(broker, topic)
    names, figures = measure("ConsumerPerformance", broker, "--topic", topic, "--num-records", RECORDS).splitlines()
    shown = dict(zip(names.split(", "), figures.split(", ")))
    assert int(shown["data.consumed.in.nMsg"]) == RECORDS
    return float(shown["fetch.nMsg.sec"])


def latency(broker, topic):
    arguments = ["--topic", topic, "--num-records", 10_000, "--producer-acks", "all", "--record-size", 100]
    output = measure("EndToEndLatency", broker, *arguments)
    return int(re.search(r"99th = (\d+)", output)[1]), float(re.search(r"Avg latency: ([\d.]+)", output)[1])


def in_turns(figure, sides, record_property):
    """`sides` has a broker and topic configs for each name. The first round warms Kafka up, and does not count."""
    figures = {name: [] for name in sides}
    for round in range(ROUNDS + 1):
        for number, (name, (broker, configs)) in enumerate(sides.items()):
            admin, topic = Admin(broker), f"speed-{round}-{number}"
            admin.create(topic, configs=configs)
            figures[name] += [figure(broker, topic)][:round]
            result(admin.delete_topics([topic]))
            # Otherwise the next side would pay for the writes that this one has left to the system.
            run("sync")
    for name, rounds in figures.items():
        record_property(f"{figure.__name__}, {name}", rounds)
    return [statistics.median_low(rounds) for rounds in figures.values()]


def test_producer(server, kafka, record_property):
    sides = {"Liftbridge": (server, {}), "Kafka with sync": (kafka, SYNC), "Kafka": (kafka, {})}
    ours, with_sync, without_sync = in_turns(write, sides, record_property)
    record_property("records a second, as a multiple of Kafka's", f"{ours / with_sync:.2f}, {ours / without_sync:.2f}")
    assert ours >= 1.5 * with_sync and ours >= without_sync


def test_consumer(server, kafka, record_property):
    ours, theirs = in_turns(consume, {"Liftbridge": (server, {}), "Kafka": (kafka, {})}, record_property)
    record_property("records a second, as a multiple of Kafka's", f"{ours / theirs:.2f}")
    assert ours >= theirs


def test_latency(server, kafka, record_property):
    """The tool gives percentiles in whole milliseconds. If they are equal, the mean decides."""
    ours, theirs = in_turns(latency, {"Liftbridge": (server, {}), "Kafka with sync": (kafka, SYNC)}, record_property)
    assert ours < theirs


def test_a_thousand_consumers(server, cleanup, record_property):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    Admin(server).create("t")
    before, consumers = server.memory(), []
    for number in range(1000):
        consumers.append(consumer(server, f"group-{number}", fetch_wait_max_ms=5000))
        consumers[-1].subscribe(["t"])
    for each in consumers:
        wait_until(lambda: each.poll(0) or each.assignment() == [TopicPartition("t", 0)], "an assignment")
    each_costs = (server.memory() - before) / len(consumers) / 1024
    record_property("KiB for each consumer with a group of its own", f"{each_costs:.0f}")
    assert each_costs < 100


def test_an_idle_listener(start_server, record_property):
    def wakeups(server):
        texts = (path.read_text() for path in Path(f"/proc/{server.process.pid}/task").glob("*/status"))
        return sum(int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", text, re.MULTILINE)[1]) for text in texts)

    servers = [start_server(), start_server({"kafka.listen": "off"})]
    before = [wakeups(server) for server in servers]
    time.sleep(30)
    with_listener, without = (wakeups(server) - count for server, count in zip(servers, before))
    record_property("wakeups in 30 s, with and without the listener", (with_listener, without))
    record_property("resident KiB, with and without the listener", [server.memory() // 1024 for server in servers])
    assert with_listener <= 1.1 * without + 10
