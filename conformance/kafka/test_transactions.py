"""Transactions of unchanged clients and tools."""

import asyncio
import os
import re
from contextlib import closing
from pathlib import Path

import aiokafka
import pytest
from brokers import background, java, tool
from clients import Admin, code_of, config, consumer, numbered, produce, values
from confluent_kafka import Producer
from copy_jobs import add_input, create_input_and_output, output
from kafka import KafkaConsumer, KafkaProducer
from server import DEADLINE, run, wait_until

HERE = Path(__file__).parent
# Each client writes one transaction for each of these values. The programs in `go` and `node` have the same ones.
TOPIC, WRITTEN, COMMITTED = "exchange", [b"first", b"aborted", b"last"], [b"first", b"last"]


def transactional(broker, name):
    producer = Producer(config(broker, transactional_id=name))
    producer.init_transactions(DEADLINE)
    return producer


def test_a_copy_job_is_exact_after_an_abort_a_replacement_and_a_kill_of_the_server(server):
    create_input_and_output(server)
    add_input(server, range(90))

    def copy_a_third():
        """A new process, which leaves its transaction open."""
        producer = transactional(server, "copier")
        with closing(consumer(server, "copiers")) as source:
            source.subscribe(["input"])
            producer.begin_transaction()
            for message in source.consume(30, DEADLINE):
                producer.produce("output", message.value(), message.key())
            positions = source.position(source.assignment())
            producer.send_offsets_to_transaction(positions, source.consumer_group_metadata(), DEADLINE)
            producer.flush(DEADLINE)
        return producer

    copy_a_third().commit_transaction(DEADLINE)
    copy_a_third().abort_transaction(DEADLINE)
    replaced, survivor = copy_a_third(), copy_a_third()
    assert code_of(lambda: replaced.commit_transaction(DEADLINE)) == "_FENCED"
    server.kill()
    server.start()
    assert len(output(server)) == 30
    survivor.commit_transaction(DEADLINE)
    copy_a_third().commit_transaction(DEADLINE)
    wait_until(lambda: len(output(server)) >= 90, "the last markers")
    assert output(server) == sorted(map(int, server.values("output"))) == list(range(90))
    assert len(output(server, isolation_level="read_uncommitted")) == 150


def by_kafka_python(address):
    with closing(KafkaProducer(bootstrap_servers=address, transactional_id="writer")) as producer:
        producer.init_transactions()
        for value in WRITTEN:
            producer.begin_transaction()
            producer.send(TOPIC, value).get(DEADLINE)
            (producer.commit_transaction if value in COMMITTED else producer.abort_transaction)()
    options = {"bootstrap_servers": address, "auto_offset_reset": "earliest", "isolation_level": "read_committed"}
    with closing(KafkaConsumer(TOPIC, consumer_timeout_ms=DEADLINE * 1000, **options)) as reader:
        return [next(reader).value for _ in COMMITTED]


def by_aiokafka(address):
    async def exchange():
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=address, transactional_id="writer") as producer:
            for value in WRITTEN:
                await producer.begin_transaction()
                await producer.send_and_wait(TOPIC, value)
                await (producer.commit_transaction if value in COMMITTED else producer.abort_transaction)()
        options = {"bootstrap_servers": address, "auto_offset_reset": "earliest", "isolation_level": "read_committed"}
        async with aiokafka.AIOKafkaConsumer(TOPIC, **options) as reader:
            return [(await reader.getone()).value for _ in COMMITTED]

    return asyncio.run(asyncio.wait_for(exchange(), DEADLINE))


@pytest.mark.parametrize("exchange", [by_kafka_python, by_aiokafka])
def test_a_python_client_reads_only_what_it_has_committed(server, exchange):
    Admin(server).create(TOPIC)
    assert exchange(server.address) == values(server, TOPIC) == COMMITTED
    assert values(server, TOPIC, isolation_level="read_uncommitted") == WRITTEN


@pytest.mark.full
@pytest.mark.parametrize("client", ["sarama", "kafkajs"])
def test_another_client_reads_only_what_it_has_committed(server, go_program, client):
    Admin(server).create(TOPIC)
    program = [go_program, "sarama"] if client == "sarama" else ["node", HERE / "node/exchange.js"]
    run(*program, server.address, "write", "transactions")
    lines = run(*program, server.address, "read", "2").splitlines()
    assert lines == [b'[null,"%s",[]]' % value for value in COMMITTED]
    assert values(server, TOPIC, isolation_level="read_uncommitted") == WRITTEN


@pytest.mark.full
def test_kafkas_copiers_are_exact_while_they_and_the_servers_are_killed(cluster, cleanup, tmp_path):
    create_input_and_output(cluster)
    options = ["--broker-list", cluster.address, "--input-topic", "input", "--output-topic", "output"]
    options += ["--input-partition", 0, "--consumer-group", "copiers", "--transaction-size", 20]
    options += ["--enable-random-aborts", "--group-mode", "--use-group-metadata"]

    def start(number):
        command = java("org.apache.kafka.tools.TransactionalMessageCopier", *options, "--transactional-id", number)
        return background(cleanup, command, tmp_path / f"copier{number}.log")

    copiers, count = [start(number) for number in range(2)], 0

    def copied():
        """A copier ends when it has copied what its partitions had at its last rebalance. Then a new one starts."""
        for number, copier in enumerate(copiers):
            assert not copier.poll(), "a copier has failed"
            copiers[number] = start(number) if copier.returncode == 0 else copier
        return len(set(output(cluster)))

    def wait_for_progress():
        """Leaves the copiers with work, so that a kill meets open transactions."""
        nonlocal count
        add_input(cluster, range(count, count + 300))
        wait_until(lambda: copied() > count, "copied records")
        count += 300

    cluster.kill_each(wait_for_progress)
    wait_for_progress()
    copiers[0].kill()
    copiers[0] = start(0)
    wait_for_progress()
    wait_until(lambda: copied() == count, "all records")
    assert output(cluster) == list(range(count))
    assert len(output(cluster, isolation_level="read_uncommitted")) > count


@pytest.mark.full
def test_kafka_streams_counts_each_word_once_across_kills(server, cleanup, tmp_path):
    Admin(server).create("lines", 2)
    Admin(server).create("counts")
    command = java(HERE / "java/WordCount.java", server.address, tmp_path / "state", "exactly_once_v2")
    instance, count = background(cleanup, command, tmp_path / "streams.log"), 0

    def add_words():
        nonlocal count
        produce(server, "lines", [{"value": "word", "partition": it % 2} for it in range(2000)])
        wait_until(lambda: len(values(server, "counts", isolation_level="read_uncommitted")) > count, "new counts")
        count += 2000

    add_words()
    server.kill()
    server.start()
    add_words()
    instance.kill()
    background(cleanup, command, tmp_path / "streams.log")
    add_words()
    wait_until(lambda: len(values(server, "counts")) >= count, "all counts")
    wait_until(lambda: all(row["lag"] == 0 for row in server.shown("groups", "lag", "words")), "the last commit")
    assert values(server, "counts") == numbered(range(1, count + 1))


@pytest.mark.full
def test_franz_gos_own_test_of_transactions(server):
    own = {"KGO_SEEDS": server.address, "KGO_TEST_RF": "1", "KGO_TEST_RECORDS": "2000"}
    command = ["go", "test", "github.com/twmb/franz-go/pkg/kgo", "-count=1", "-vet=off", "-v", "-run", "^TestTxnEtl$"]
    report = run(*command, cwd=HERE / "go", env=os.environ | own).decode()
    assert re.search(r"--- PASS: TestTxnEtl/\S*848", report) and "--- SKIP" not in report


def transcript(broker):
    """The output of `kafka-transactions`, without ids, times and the widths of columns."""
    Admin(broker).create("shown")
    producer, named = transactional(broker, "shown"), ["--transactional-id", "shown"]
    producer.begin_transaction()
    producer.produce("shown", "open")
    producer.flush(DEADLINE)
    own = {"Coordinator", "CoordinatorId", "ProducerId", "LastTimestamp"}
    own |= {"CurrentTransactionStartTimeMs", "TransactionDurationMs"}
    for arguments in [
        ["describe", *named],
        ["describe-producers", "--topic", "shown", "--partition", 0],
        ["find-hanging", "--topic", "shown", "--max-transaction-timeout", 0],
        ["forceTerminateTransaction", "--transactionalId", "shown"],
        ["list", "--transactional-id-pattern", "show."],
    ]:
        rows = [line.split() for line in tool("TransactionsCommand", broker, *arguments).splitlines()]
        yield [[cell for name, cell in zip(rows[0], row) if name not in own] for row in rows]


@pytest.mark.full
def test_kafka_transactions_prints_what_it_prints_for_kafka(server, kafka):
    assert list(transcript(server)) == list(transcript(kafka))
