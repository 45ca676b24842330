"""Kafka's performance tools against Liftbridge and Apache Kafka, in turns. Each figure is the median of the rounds."""

import re
import resource
import statistics
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from brokers import ApacheKafka, java, tool_command
from clients import Admin, consumer, result
from server import run, wait_until
from share_requests import EARLIEST, ShareGroup

pytestmark = pytest.mark.speed

ROUNDS = 3
RECORDS = 2_000_000
BATCH_BYTES_DEFAULT = 16_384
# Kafka syncs each batch with this config. Liftbridge always does.
SYNC = {"flush.messages": "1"}
# With it, a transaction takes little time besides its syncs.
SLOW_SYNC_SECONDS = 0.1
SLOW_DISK = f"""
#include <sys/syscall.h>
#include <unistd.h>
static int slowly(long call, int file) {{ usleep({SLOW_SYNC_SECONDS} * 1e6); return syscall(call, file); }}
int fsync(int file) {{ return slowly(SYS_fsync, file); }}
int fdatasync(int file) {{ return slowly(SYS_fdatasync, file); }}
"""


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    """It has the usual options of Java, and is warmed up."""
    with ExitStack() as stack:
        properties = {"log.segment.delete.delay.ms": 0, "log.initial.task.delay.ms": 0}
        kafka = ApacheKafka(stack, tmp_path_factory.mktemp("kafka"), properties, options=["-server", "-Xms1g"])
        with new_topic(kafka) as topic:
            write(kafka, topic)
            consume(kafka, topic)
        yield kafka


@contextmanager
def new_topic(broker, partitions=1, configs=None):
    admin, topic = Admin(broker), f"speed-{time.monotonic_ns()}"
    admin.create(topic, partitions, configs)
    yield topic
    result(admin.delete_topics([topic]))


def measure(name, broker, *arguments):
    # Otherwise this side would pay for the writes that the other one has left to the system.
    run("sync")
    return run(*tool_command(name, broker, *arguments, options=["-XX:+UseParallelGC"])).decode()


def write(broker, topic, batch_bytes=BATCH_BYTES_DEFAULT, transaction_ms=None, record_bytes=256):
    arguments = ["--topic", topic, "--num-records", RECORDS, "--record-size", record_bytes, "--throughput", -1]
    arguments += ["--transaction-duration-ms", transaction_ms] if transaction_ms else []
    arguments += ["--command-property", "acks=all", f"batch.size={batch_bytes}"]
    output = measure("ProducerPerformance", broker, *arguments)
    return round(float(re.search(rf"^{RECORDS} records sent, ([\d.]+) records/sec", output, re.MULTILINE)[1]))


def consume(broker, topic, records=RECORDS, isolation="read_uncommitted"):
    arguments = ["--topic", topic, "--num-records", records, "--command-property", f"isolation.level={isolation}"]
    names, figures = measure("ConsumerPerformance", broker, *arguments).splitlines()
    shown = dict(zip(names.split(", "), figures.split(", ")))
    assert int(shown["data.consumed.in.nMsg"]) == records
    return round(float(shown["fetch.nMsg.sec"]))


def share(broker, topic, consumers):
    """Records a second, of a new share group."""
    with ExitStack() as stack:
        group = ShareGroup(stack, broker)
        group.configure(EARLIEST | {"share.heartbeat.interval.ms": "500"})
    arguments = ["--topic", topic, "--num-records", RECORDS, "--group", group.name, "--threads", consumers]
    output = measure("ShareConsumerPerformance", broker, *arguments, "--timeout", 60_000)
    shown = dict(zip(*(line.split(", ") for line in output.splitlines()[-2:])))
    assert int(shown["data.consumed.in.nMsg"]) >= RECORDS
    return round(float(shown["nMsg.sec"]))


def transact(broker, topic, count, records, aborted_of_ten=0):
    """Transactions a second, of a producer that waits for each commit."""
    run("sync")
    program, arguments = Path(__file__).parent / "java/Transactions.java", [count, records, aborted_of_ten]
    seconds = run(*java(program, broker.address, topic, *arguments, options=["-XX:+UseParallelGC"]))
    return count / 2 / float(seconds)


def latency(broker, topic):
    """The 99th percentile, which the tool gives in whole milliseconds, and the mean."""
    arguments = ["--topic", topic, "--num-records", 10_000, "--producer-acks", "all", "--record-size", 100]
    output = measure("EndToEndLatency", broker, *arguments)
    return int(re.search(r"99th = (\d+)", output)[1]), float(re.search(r"Avg latency: ([\d.]+)", output)[1])


@pytest.fixture
def in_turns(record_property, request):
    """Takes a function for each side, and returns the median figure of each."""

    def measure_all(**sides):
        rounds = [[figure() for figure in sides.values()] for _ in range(ROUNDS)]
        for name, figures in zip(sides, zip(*rounds)):
            record_property(f"{request.node.name}, {name}", figures)
        return map(statistics.median_low, zip(*rounds))

    return measure_all


def in_new_topic(figure, broker, partitions=1, configs=None, **options):
    def measure_once():
        with new_topic(broker, partitions, configs) as topic:
            return figure(broker, topic, **options)

    return measure_once


@pytest.mark.parametrize(
    ("partitions", "batch_bytes"), [(1, BATCH_BYTES_DEFAULT), (6, BATCH_BYTES_DEFAULT), (1, 1 << 18)]
)
def test_producer(server, kafka, in_turns, partitions, batch_bytes):
    ours, with_sync, without_sync = in_turns(
        liftbridge=in_new_topic(write, server, partitions, batch_bytes=batch_bytes),
        kafka_with_sync=in_new_topic(write, kafka, partitions, SYNC, batch_bytes=batch_bytes),
        kafka=in_new_topic(write, kafka, partitions, batch_bytes=batch_bytes),
    )
    assert ours >= 1.5 * with_sync and ours >= without_sync


def test_consumer(server, kafka, in_turns):
    with new_topic(server) as here, new_topic(kafka) as there:
        write(server, here)
        write(kafka, there)
        ours, theirs = in_turns(liftbridge=lambda: consume(server, here), kafka=lambda: consume(kafka, there))
    assert ours >= theirs


@pytest.mark.parametrize("consumers", [1, 8])
def test_share_consumers(server, kafka, in_turns, consumers):
    def with_state_syncs(interval):
        entry = ConfigEntry("flush.messages", str(interval), incremental_operation=AlterConfigOpType.SET)
        change, admin = ConfigResource("topic", "__share_group_state", incremental_configs=[entry]), Admin(kafka)
        admin.incremental_alter_configs([change])[change].result()
        return share(kafka, there, consumers)

    with new_topic(server) as here, new_topic(kafka) as there:
        write(server, here, record_bytes=100)
        write(kafka, there, record_bytes=100)
        # This warms Kafka up, and makes its topic for the states.
        share(kafka, there, consumers)
        ours, with_sync, without_sync = in_turns(
            liftbridge=lambda: share(server, here, consumers),
            kafka_with_sync=lambda: with_state_syncs(1),
            kafka=lambda: with_state_syncs(2**63 - 1),
        )
    assert ours >= with_sync and ours >= 0.7 * without_sync


def test_transactions_of_100_ms(server, kafka, in_turns):
    ours, idempotent, with_sync = in_turns(
        liftbridge=in_new_topic(write, server, transaction_ms=100),
        liftbridge_idempotent=in_new_topic(write, server),
        kafka_with_sync=in_new_topic(write, kafka, 1, SYNC, transaction_ms=100),
    )
    assert ours >= 1.3 * with_sync and ours >= 0.85 * idempotent


def test_transactions_of_one_record_on_three_partitions(server, kafka, in_turns):
    """Kafka syncs the records and the markers, but not its transaction log."""
    ours, with_sync = in_turns(
        liftbridge=in_new_topic(transact, server, 3, count=2000, records=3),
        kafka_with_sync=in_new_topic(transact, kafka, 3, SYNC, count=2000, records=3),
    )
    assert ours >= with_sync


def test_syncs_in_a_row_for_a_transaction(new_server, tmp_path, record_property):
    library, server = tmp_path / "slow-disk.so", new_server()
    run("cc", "-shared", "-fPIC", "-o", library, "-xc", "-", input=SLOW_DISK.encode())
    server.environment |= {"LD_PRELOAD": str(library)}
    server.start()
    with new_topic(server, 3) as topic:
        syncs = 1 / transact(server, topic, count=40, records=3) / SLOW_SYNC_SECONDS
    record_property("the time of a transaction, in syncs", f"{syncs:.2f}")
    assert round(syncs) <= 4


def test_committed_reads_of_transactions_with_aborts(server, kafka, in_turns):
    def filled(broker, topic):
        transact(broker, topic, count=RECORDS // 1000, records=1000, aborted_of_ten=1)
        return lambda: consume(broker, topic, RECORDS * 9 // 10, "read_committed")

    with new_topic(server) as here, new_topic(kafka) as there:
        ours, theirs = in_turns(liftbridge=filled(server, here), kafka=filled(kafka, there))
    assert ours >= theirs


def test_latency(server, kafka, in_turns):
    ours, theirs = in_turns(
        liftbridge=in_new_topic(latency, server), kafka_with_sync=in_new_topic(latency, kafka, 1, SYNC)
    )
    assert ours[0] < theirs[0]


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
