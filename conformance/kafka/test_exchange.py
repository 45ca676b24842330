"""Every client writes with each of its codecs. Then every client reads all records as a group of its own."""

import asyncio
import json
import os
import subprocess
from contextlib import closing
from pathlib import Path

import aiokafka
import kafka

import clients
from brokers import java
from server import DEADLINE, run, wait_until

HERE = Path(__file__).parent
TOPIC = "exchange"
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# Key, value and headers. The programs in `go`, `java` and `node` have the same records.
RECORDS = [["key", "value " * 50, [["a", "1"], ["a", "2"]]], [None, "no key", []], ["no value", None, []]]


def encoded():
    encode = lambda text: text and text.encode()  # noqa: E731
    for key, value, headers in RECORDS:
        yield {"key": encode(key), "value": encode(value), "headers": [(name, it.encode()) for name, it in headers]}


def decoded(key, value, headers):
    decode = lambda data: None if data is None else data.decode()  # noqa: E731
    return [decode(key), decode(value), [[name, decode(it)] for name, it in headers or []]]


class Program:
    """A client in another language."""

    def __init__(self, *command, **environment):
        self.command, self.environment = command, os.environ | environment

    def write(self, server, codec):
        run(*self.command, server.address, "write", codec, env=self.environment)

    def read(self, server, count):
        lines = run(*self.command, server.address, "read", str(count), env=self.environment).splitlines()
        return [json.loads(line) for line in lines]


class Librdkafka:
    def write(self, server, codec):
        clients.produce(server, TOPIC, encoded(), compression_type=codec, enable_idempotence=True)

    def read(self, server, count):
        with closing(clients.consumer(server, "librdkafka", check_crcs=True)) as consumer:
            consumer.subscribe([TOPIC])
            return [decoded(it.key(), it.value(), it.headers()) for it in consumer.consume(count, DEADLINE)]


class KafkaPython:
    def write(self, server, codec):
        codec = None if codec == "none" else codec
        with closing(kafka.KafkaProducer(bootstrap_servers=server.address, compression_type=codec)) as producer:
            for sent in [producer.send(TOPIC, **record) for record in encoded()]:
                sent.get(DEADLINE)

    def read(self, server, count):
        options = {"bootstrap_servers": server.address, "group_id": "kafka-python", "auto_offset_reset": "earliest"}
        with closing(kafka.KafkaConsumer(TOPIC, consumer_timeout_ms=DEADLINE * 1000, **options)) as consumer:
            return [decoded(it.key, it.value, it.headers) for _, it in zip(range(count), consumer)]


class Aiokafka:
    def write(self, server, codec):
        async def write():
            options = {"compression_type": None if codec == "none" else codec, "enable_idempotence": True}
            async with aiokafka.AIOKafkaProducer(bootstrap_servers=server.address, **options) as producer:
                await asyncio.gather(*[await producer.send(TOPIC, **record) for record in encoded()])

        asyncio.run(asyncio.wait_for(write(), DEADLINE))

    def read(self, server, count):
        async def read():
            options = {"bootstrap_servers": server.address, "group_id": "aiokafka", "auto_offset_reset": "earliest"}
            async with aiokafka.AIOKafkaConsumer(TOPIC, **options) as consumer:
                return [await consumer.getone() for _ in range(count)]

        return [decoded(it.key, it.value, it.headers) for it in asyncio.run(asyncio.wait_for(read(), DEADLINE))]


def test_every_client_reads_the_records_of_every_other(server, go_program):
    clients.Admin(server).create(TOPIC)
    all_codecs = {
        "librdkafka": Librdkafka(),
        "kafka-python": KafkaPython(),
        "aiokafka": Aiokafka(),
        "franz-go": Program(go_program, "franz-go"),
        "kafka-go": Program(go_program, "kafka-go"),
        "sarama": Program(go_program, "sarama"),
        "sarama for Kafka 4": Program(go_program, "sarama", SARAMA_VERSION="4.0.0"),
    }
    kafkajs, in_java = Program("node", HERE / "node/exchange.js"), Program(*java(HERE / "java/Exchange.java"))
    # KafkaJS has no other codecs, so it reads before they are written.
    for codecs, readers in [(CODECS[:2], {"KafkaJS": kafkajs}), (CODECS[2:], all_codecs | {"Java": in_java})]:
        for codec in codecs:
            for writer in [*all_codecs.values(), *([kafkajs] if codec in CODECS[:2] else [])]:
                writer.write(server, codec)
        in_java.write(server, ",".join(codecs))
        rounds = 2 * (len(all_codecs) + 2) + (3 * (len(all_codecs) + 1) if "zstd" in codecs else 0)
        for name, reader in readers.items():
            assert reader.read(server, rounds * len(RECORDS)) == rounds * RECORDS, name
    assert server.stats(TOPIC)["codecs"].keys() == set(CODECS)
    assert server.values(TOPIC) == rounds * [value or "" for _, value, _ in RECORDS]


def test_the_old_librdkafka_of_kcat_compresses_and_has_groups(server):
    def kcat(*arguments, **options):
        return run("kcat", "-b", server.address, *arguments, **options).decode()

    line = "value " * 50 + "\n"
    for codec in CODECS:
        kcat("-P", "-t", codec, "-z", codec, input=line.encode())
        assert server.stats(codec)["codecs"] == {codec: 1}
    assert kcat("-G", "kcat", "-o", "beginning", "-c", "5", *CODECS) == 5 * line
    assert 'topic "zstd" with 1 partitions' in kcat("-L")
    clients.produce(server, "times", [{"value": str(time), "timestamp": time} for time in [1000, 2000, 3000]])
    assert kcat("-C", "-t", "times", "-e", "-o", "s@1500", "-o", "e@2500") == "2000\n"
    assert kcat("-Q", "-t", "times:0:2001") == "times [0] offset 2\n"


def test_the_log_names_a_client_that_is_too_old(server, go_program):
    clients.Admin(server).create(TOPIC)
    environment = os.environ | {"SARAMA_VERSION": "0.10.2.0"}
    with subprocess.Popen([go_program, "sarama", server.address, "read", "1"], env=environment) as reader:
        try:
            wait_until(lambda: "configure the client for Kafka 2.1" in server.log.read_text(), "a line in the log")
        finally:
            reader.kill()
    assert 'client="sarama"' in server.log.read_text()
