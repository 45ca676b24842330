"""Sends the same random requests to Liftbridge and to Apache Kafka, and compares the answers.

The differences that stay are in `docs/kafka.md` and `docs/reference/kafka.md`. `KNOWN` marks each place that
allows one. CI runs fixed seeds, and `--full` new ones. `SEED=N` repeats one.
"""

import os
import random
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass

import pytest
from brokers import ApacheKafka
from kafka.record import MemoryRecords
from raw_requests import Connection, batch
from server import wait_until

STEPS = 300
PARTITIONS = 2
TOPIC, GROUP, CLUSTER = 2, 3, 4
GROUP_ID_NOT_FOUND = 69
CREATE, ALL_TOPICS = 5, [(TOPIC, "*"), (CLUSTER, "kafka-cluster")]
# Kafka applies a change of the metadata a moment after its answer. Only a difference that lasts so long counts.
SETTLING_SECONDS = 10

# Values that are valid and that are not. None of them makes retention or compaction run during the test.
CONFIGS = {
    "cleanup.policy": ["delete", "compact", "compact,delete", "", "keep"],
    "compression.gzip.level": ["-1", "0", "9", "10"],
    "compression.lz4.level": ["1", "18"],
    "compression.zstd.level": ["-5", "22", "23"],
    "delete.retention.ms": ["0", "-1"],
    "errors.deadletterqueue.group.enable": ["true", "maybe"],
    "flush.ms": ["1000", " 5 ", "1.5"],
    "max.compaction.lag.ms": ["999999999", "0"],
    "max.decompressed.message.bytes": ["500", "0"],
    "max.message.bytes": ["300", "5000000", "-1", "2147483648"],
    "message.timestamp.after.max.ms": ["60000", "9223372036854775807", "-1"],
    "message.timestamp.before.max.ms": ["60000", "-1"],
    "min.cleanable.dirty.ratio": ["0.25", "1", "2"],
    "min.compaction.lag.ms": ["0", "5000", "-1"],
    "preallocate": ["FALSE", "1"],
    "remote.copy.lag.ms": ["-1", "-2"],
    "retention.bytes": ["-1", "1000000000"],
    "retention.ms": ["-1", "864000000", "-2", "1d"],
    "segment.bytes": ["1048576", "13"],
    "segment.ms": ["864000000", "0"],
    "no.such.config": ["1"],
}
# KNOWN: these defaults are those of the server's settings, and the last one is ours alone.
OWN_DEFAULTS = ["segment.bytes", "segment.ms", "max.compaction.lag.ms", "liftbridge.mirror"]


@dataclass
class Producer:
    """An idempotent producer in one partition. `ids` has its id at each side."""

    ids: dict
    epoch: int = 0
    next: int = 0
    stored: tuple = ()


class Comparison:
    """Each step sends a request to both sides. What it compares leaves out texts, and ids that a broker chooses."""

    def __init__(self, sides, seed):
        self.sides, self.random, self.topic, self.history = sides, random.Random(seed), f"topic-{seed}", []
        self.now, self.producers, self.ends = int(time.time() * 1000), {}, [0] * PARTITIONS
        self.trimmed, self.configs = set(), {}
        topic = {"name": self.topic, "num_partitions": PARTITIONS, "replication_factor": 1}
        self.both("CreateTopics", 4, lambda it: it.topics[0].error_code, topics=[topic], timeout_ms=30_000)
        for side in sides:
            wait_until(lambda side=side: self.is_ready(side), "the partitions and the coordinator")

    def is_ready(self, side):
        side.call("FindCoordinator", 1, key=self.topic, key_type=0)
        partitions = [{"partition_index": number, "timestamp": -1} for number in range(PARTITIONS)]
        found = side.call("ListOffsets", 2, replica_id=-1, topics=[{"name": self.topic, "partitions": partitions}])
        is_led = not any(it.error_code for it in found.topics[0].partitions)
        return is_led and not side.call("OffsetFetch", 5, group_id=self.topic, topics=None).error_code

    def both(self, name, version, view, settles=False, each=lambda side: {}, **values):
        """Returns the view of the answers, which must be equal. `each` gives the fields that differ for each side."""
        end = time.monotonic() + (SETTLING_SECONDS if settles else 0)
        while True:
            ours, theirs = (view(side.call(name, version, **values, **each(side))) for side in self.sides)
            if ours == theirs or time.monotonic() > end:
                break
        self.history.append(f"{name} {values} -> {str(theirs)[:200]}")
        assert ours == theirs, "after\n" + "\n".join(self.history[-8:])
        return ours

    def place(self):
        """A topic and a partition, which mostly exist."""
        usual = [(self.topic, number) for number in range(PARTITIONS)]
        return self.random.choice(usual * 10 + [(self.topic, PARTITIONS), (self.topic, -1), ("missing", 0)])

    def offset(self, partition):
        end = self.ends[partition % PARTITIONS]
        return self.random.choice([0, end, end + 1, -5, *(self.random.randint(0, end) for _ in range(4))])

    def records(self, count):
        choose = self.random.choice
        times = [self.now - self.random.randrange(9000) for _ in range(20)] + [self.now + 7_200_000, self.now - 600_000]
        keys, values = [b"a", b"b", b""] * 5 + [None], [b"v", b"w" * 20, b"", None] * 4 + [b"x" * 1000]
        records = [(choose(times), choose(keys), choose(values)) for _ in range(count)]
        # KNOWN: a request with two faults may get the code of either.
        has_odd_time = any(abs(time - self.now) > 60_000 for time, _, _ in records)
        return [(time, b"a", b"v") for time, _, _ in records] if has_odd_time else records

    def send(self, topic, partition, bytes_for, what):
        def data(side):
            return {
                "topic_data": [{"name": topic, "partition_data": [{"index": partition, "records": bytes_for(side)}]}]
            }

        def view(answer):
            [it] = answer.responses[0].partition_responses
            return it.error_code, it.base_offset

        self.history.append(f"to {topic} {partition}: {str(what)[:300]}")
        return self.both("Produce", 8, view, each=data, transactional_id=None, acks=-1, timeout_ms=30_000)

    def produce(self):
        (topic, partition), records = self.place(), self.records(self.random.randint(1, 4))
        encoded = batch(records, self.random.choice([0, 0, 1, 4]))
        code, offset = self.send(topic, partition, lambda _: encoded, records)
        if not code:
            self.ends[partition] = offset + len(records)

    def producer(self, number, partition):
        def new_id(side):
            def given():
                answer = side.call("InitProducerId", 0, transactional_id=None, transaction_timeout_ms=1000)
                return not answer.error_code and [answer.producer_id]

            return wait_until(given, "a producer id")[0]

        if (number, partition) not in self.producers:
            self.producers[number, partition] = Producer({side: new_id(side) for side in self.sides})
        return self.producers[number, partition]

    def produce_with_sequences(self):
        partition, choose = self.random.randrange(PARTITIONS), self.random.choice
        producer = self.producer(self.random.randrange(3), partition)
        epoch, first, count = producer.epoch, producer.next, self.random.randint(1, 3)
        # KNOWN: Kafka stores an unknown producer's batch even if the one before it was refused. So a producer begins
        # with sequence 0.
        if producer.stored:
            near = max(0, first + self.random.randint(-5, 2))
            odd = [(epoch, near, count), (epoch, *choose(producer.stored[-5:])), (max(0, epoch - 1), first, count)]
            epoch, first, count = choose(
                [(epoch, first, count)] * 3 + odd * 2 + [(epoch + 1, choose([0, first]), count)]
            )
            # KNOWN: Kafka recognises the last 5 batches, and Liftbridge some more.
            if (first, count) in producer.stored[:-5]:
                return
        records = [(self.now, b"key", b"value")] * count
        encode = lambda side: batch(records, 0, producer.ids[side], epoch, first)
        code, offset = self.send(self.topic, partition, encode, (epoch, first, count, producer))
        if not code and offset >= self.ends[partition]:
            producer.stored = (*(producer.stored if epoch == producer.epoch else ()), (first, count))
            producer.epoch, producer.next, self.ends[partition] = epoch, first + count, offset + count

    def fetch(self):
        topic, partition = self.place()
        offset, room = self.offset(partition), self.random.choice([1, 1 << 20])

        def view(answer):
            [it] = answer.responses[0].partitions
            batches = iter(MemoryRecords(bytes(it.records or b"")).next_batch, None)
            records = [(each.offset, each.timestamp, each.key, each.value) for one in batches for each in one]
            ends = None if it.error_code else (it.log_start_offset, it.high_watermark, it.last_stable_offset)
            # How much a fetch with too little room has is the broker's choice.
            return it.error_code, ends, [record for record in records if record[0] >= offset][:room]

        asked = {
            "partition": partition,
            "fetch_offset": offset,
            "partition_max_bytes": room,
        }
        topics = [{"topic": topic, "partitions": [asked]}]
        self.both("Fetch", 11, view, replica_id=-1, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20, topics=topics)

    def list_offsets(self):
        topic, partition = self.place()
        wanted = self.random.choice([-1, -2, -3, 0, self.now - self.random.randrange(9000), self.now + 9_000_000])
        # KNOWN: for the latest time, Kafka also names records that were deleted.
        if wanted == -3 and partition in self.trimmed:
            return
        # KNOWN: Kafka fails a search by time at a stored record that is above this limit.
        if wanted not in [-1, -2] and self.configs.get("max.decompressed.message.bytes", [None])[0] == ["500"]:
            return
        topics = [{"name": topic, "partitions": [{"partition_index": partition, "timestamp": wanted}]}]
        view = lambda answer: [(it.error_code, it.offset, it.timestamp) for it in answer.topics[0].partitions]
        self.both("ListOffsets", 7, view, replica_id=-1, topics=topics)

    def delete_records(self):
        topic, partition = self.place()
        offset = self.random.choice([self.offset(partition) // 3] * 6 + [self.offset(partition), -1])
        topics = [{"name": topic, "partitions": [{"partition_index": partition, "offset": offset}]}]
        view = lambda answer: [(it.error_code, it.low_watermark) for it in answer.topics[0].partitions]
        [(_, start)] = self.both("DeleteRecords", 1, view, topics=topics, timeout_ms=30_000)
        self.trimmed |= {partition} if start > 0 else set()

    def commit(self):
        choose, topics = self.random.choice, []
        for _ in range(self.random.randint(1, 3)):
            topic, partition = self.place()
            note = choose(["", "note", "", None, "x" * 5000])
            committed = {"committed_offset": self.offset(partition), "committed_metadata": note}
            topics.append({"name": topic, "partitions": [{"partition_index": partition} | committed]})

        def view(answer):
            return {
                (topic.name, it.partition_index, it.error_code) for topic in answer.topics for it in topic.partitions
            }

        member = {"generation_id_or_member_epoch": -1}
        # KNOWN: a request with two faults may get the code of either.
        if self.random.random() < 0.2 and "xxx" not in str(topics) and self.commits(None):
            member = {"generation_id_or_member_epoch": 3, "member_id": "a"}
        self.both("OffsetCommit", 7, view, group_id=self.topic, topics=topics, **member)

    def commits(self, topics):
        def view(answer):
            rows = [(topic.name, it) for topic in answer.topics for it in topic.partitions]
            return {(name, it.partition_index, it.committed_offset, it.metadata, it.error_code) for name, it in rows}

        return self.both("OffsetFetch", 5, view, group_id=self.topic, topics=topics)

    def fetch_commits(self):
        topic, partition = self.place()
        self.commits(self.random.choice([None, [{"name": topic, "partition_indexes": [partition]}]]))

    def delete_commit(self):
        topic, partition = self.place()
        topics = [{"name": topic, "partitions": [{"partition_index": partition}]}]
        ours, theirs = (side.call("OffsetDelete", 0, group_id=self.topic, topics=topics) for side in self.sides)
        codes = [(it.error_code, [each.partitions[0].error_code for each in it.topics]) for it in (ours, theirs)]
        # KNOWN: a group without members and offsets is gone at once. Kafka removes it some minutes later.
        is_gone = ours.error_code == GROUP_ID_NOT_FOUND and not self.commits(None)
        assert is_gone or codes[0] == codes[1], topics

    def alter_configs(self):
        changes = []
        for name in self.random.sample(sorted(CONFIGS), self.random.randint(1, 2)):
            operation = self.random.choice([0, 0, 0, 1, 1] + ([2, 3] if name == "cleanup.policy" else []))
            changes.append({"name": name, "config_operation": operation, "value": self.random.choice(CONFIGS[name])})
        resources = [{"resource_type": TOPIC, "resource_name": self.topic, "configs": changes}]
        self.both("IncrementalAlterConfigs", 0, lambda it: it.responses[0].error_code, resources=resources)
        self.describe_configs()
        self.wait_until_kafka_has_applied_it()

    def describe_configs(self):
        def view(answer):
            known = lambda it: it.name in OWN_DEFAULTS and it.config_source != 1
            configs = [it for it in answer.results[0].configs if not known(it)]
            return {it.name: (sorted(it.value.split(",")), it.config_source == 1, it.config_type) for it in configs}

        resources = [{"resource_type": TOPIC, "resource_name": self.topic, "configuration_keys": None}]
        ours, theirs = (view(side.call("DescribeConfigs", 3, resources=resources)) for side in self.sides)
        names = ours.keys() & theirs.keys() | {name for name in theirs if name not in OWN_DEFAULTS}
        self.configs = self.both(
            "DescribeConfigs", 3, lambda it: {name: view(it).get(name) for name in names}, True, resources=resources
        )

    def wait_until_kafka_has_applied_it(self):
        """Kafka shows a config before its log has it. It applies changes in their order, so a later one proves it."""
        kafka, name = self.sides[1], f"User:{self.topic}-{len(self.history)}"
        acl = {"resource_type": GROUP, "resource_name": "x", "resource_pattern_type": 3, "principal": name, "host": "*"}
        kafka.call("CreateAcls", 1, creations=[acl | {"operation": 3, "permission_type": 3}])
        wait_until(lambda: kafka.call("DescribeAcls", 1, **any_acl(principal_filter=name)).resources, "the ACL")

    def acl(self):
        choose = self.random.choice
        kind = choose([TOPIC, TOPIC, GROUP, CLUSTER, 5, 6, 7])
        name = choose(["kafka-cluster"] * 5 + ["other"]) if kind == CLUSTER else choose(["a", "ab", "__a", "*", ""])
        pattern = 3 if kind == CLUSTER or name == "*" else choose([3, 4])
        acl = {"resource_type": kind, "resource_name": name, "resource_pattern_type": pattern, "host": "*"}
        acl |= {
            "principal": f"User:{self.topic}",
            "operation": self.random.randint(2, 14),
            "permission_type": choose([2, 3]),
        }
        self.both("CreateAcls", 1, lambda it: it.results[0].error_code, creations=[acl])

        def view(answer):
            rows = [(each, it) for each in answer.resources for it in each.acls]
            acls = {
                (of.resource_type, of.resource_name, of.pattern_type, it.operation, it.permission_type)
                for of, it in rows
            }
            # KNOWN: `Create` on the cluster and on all topics are one rule. It is listed and deleted as both.
            return acls - {(*resource, 3, CREATE, permission) for resource in ALL_TOPICS for permission in [2, 3]}

        wanted = {"principal_filter": acl["principal"]}
        self.both("DescribeAcls", 1, view, True, **any_acl(**wanted))
        if self.random.random() < 0.5:
            wanted |= {
                "resource_name_filter": choose(["a", "ab", "__a", None]),
                "pattern_type_filter": choose([1, 2, 3, 4]),
            }
            self.both("DeleteAcls", 1, lambda it: it.filter_results[0].error_code, filters=[any_acl(**wanted)])
            self.both("DescribeAcls", 1, view, True, **any_acl(principal_filter=acl["principal"]))


def any_acl(**wanted):
    numbers = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
    return numbers | {"resource_name_filter": None, "principal_filter": None, "host_filter": None} | wanted


@pytest.fixture(scope="module")
def kafka_with_acls(tmp_path_factory):
    acls = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    acls |= {"super.users": "User:ANONYMOUS", "auto.create.topics.enable": "false"}
    with ExitStack() as stack:
        yield ApacheKafka(stack, tmp_path_factory.mktemp("kafka"), acls)


def compare(start_server, kafka, seeds):
    server = start_server({"kafka.topics.auto.create": "false"})
    for command in [["acl", "add", "anonymous", "--allow", "all", "--cluster"], ["acl", "mode", "observe"]]:
        server.admin(*command)
    for seed in seeds:
        print(f"SEED={seed}")
        with closing(Connection(server.address)) as ours, closing(Connection(kafka.address)) as theirs:
            it = Comparison([ours, theirs], seed)
            steps = {it.produce: 4, it.produce_with_sequences: 8, it.fetch: 4, it.list_offsets: 3, it.delete_records: 1}
            steps |= {it.commit: 2, it.fetch_commits: 2, it.delete_commit: 1, it.alter_configs: 2, it.acl: 1}
            for step in it.random.choices(list(steps), list(steps.values()), k=STEPS):
                step()


def test_both_give_the_same_answers(start_server, kafka_with_acls):
    compare(start_server, kafka_with_acls, [int(os.environ.get("SEED", "1"))])


@pytest.mark.full
def test_both_give_the_same_answers_with_new_seeds(start_server, kafka_with_acls):
    compare(start_server, kafka_with_acls, random.sample(range(100, 10**9), 20))
