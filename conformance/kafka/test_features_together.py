"""Switches the features of a stream in random order, and compares what every listener reads with a model.

`FEATURES_SEEDS=7,8` runs these seeds in their long form, to repeat a failure of `--full`.
"""

import copy
import json
import os
import random
import time
from contextlib import closing

import httpx
import pytest
from clients import consumer, produce
from confluent_kafka import TIMESTAMP_CREATE_TIME, KafkaError, KafkaException, TopicPartition
from server import DEADLINE, wait_until
from stream_model import Message, Partition, Seen, Stored, Stream

QUICK = ["--segment-max-bytes", "1KiB", "--local-retention", "1ms", "--cleaner-interval", "1s"]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PARTITIONS_MAX = 3
SHORT_LIFE = 0.3
# Half of the producers' times are later, and so are all times of appends.
SOUGHT = 10**12 // 2


def seen_in(lines):
    """The messages of each partition, from the JSON of the command line or of HTTP."""
    partitions = {}
    for it in map(json.loads, lines.splitlines()):
        headers, key, value = it.get("headers", {}), it.get("key") or None, it["value"]
        is_null = "Kafka-Null" in headers or (key and value == "" and "Liftbridge-TTL" in headers)
        created = int(headers["Kafka-Timestamp"]) if "Kafka-Timestamp" in headers else None
        partitions.setdefault(it["partition"], []).append(Seen(it["offset"], key, None if is_null else value, created))
    return partitions


def by_grpc_batches(server, stream):
    return seen_in(server.admin("subscribe", stream.name, "--format", "json"))


def by_grpc_backwards(server, stream):
    partitions = seen_in(server.admin("subscribe", stream.name, "--reverse", "--format", "json"))
    return {number: seen[::-1] for number, seen in partitions.items()}


def by_http(server, stream):
    url, headers = f"{server.url}/v1/streams/{stream.name}/messages", {"Accept": "application/x-ndjson"}
    lines = HTTP.get(url, headers=headers, params={"from": "earliest"}).raise_for_status().text.splitlines()
    # Retention can overtake the read. The model judges the offsets of such a gap like all others.
    return seen_in("\n".join(line for line in lines if "gap" not in json.loads(line)))


def by_queue(server, stream):
    """A new queue must give what a subscription gives."""
    server.admin("queues", "create", "reader", "--streams", stream.name, "--dead-letter", "drop")
    taken, deadline = [], time.time() + DEADLINE
    while True:
        assert time.time() < deadline, "the queue does not reach the end"
        part = HTTP.post(f"{server.url}/v1/queues/reader/take?limit=1000").raise_for_status().json()["messages"]
        taken += part
        if not part and all(it["backlog"] == 0 for it in server.shown("queues", "describe", "reader")["partitions"]):
            break
    server.admin("queues", "delete", "reader", "--yes")
    return seen_in("\n".join(map(json.dumps, taken)))


def by_kafka(server, stream):
    partitions, unfinished = {}, set(range(len(stream.partitions)))
    with closing(consumer(server, enable_partition_eof=True, check_crcs=True, fetch_wait_max_ms=5)) as reader:
        # Without the leaders, librdkafka waits half a second before it asks for the start.
        reader.list_topics(stream.name, DEADLINE)
        reader.assign([TopicPartition(stream.name, number, -2) for number in unfinished])
        while unfinished:
            it = reader.poll(DEADLINE)
            assert it is not None, "Kafka's consumer does not reach the end"
            if it.error() and it.error().code() != KafkaError._PARTITION_EOF:
                raise KafkaException(it.error())
            if it.error():
                end, expected = it.offset(), len(stream.partitions[it.partition()].log)
                assert end == expected, f"the end of partition {it.partition()} of `{stream.name}`"
                unfinished.discard(it.partition())
                continue
            key, value = (None if field is None else field.decode() for field in (it.key(), it.value()))
            created = it.timestamp()[1] if it.timestamp()[0] == TIMESTAMP_CREATE_TIME else None
            partitions.setdefault(it.partition(), []).append(Seen(it.offset(), key, value, created))
    return partitions


def offsets_by_time(server, stream):
    """For each partition: the first offset from the time `SOUGHT` on, and the start of the log after that."""
    with closing(consumer(server)) as reader:
        partitions = [TopicPartition(stream.name, number, SOUGHT) for number in range(len(stream.partitions))]
        found = {it.partition: it.offset for it in reader.offsets_for_times(partitions, DEADLINE)}
        return [(found[it.partition], reader.get_watermark_offsets(it, DEADLINE)[0]) for it in partitions]


LISTENERS = [by_grpc_batches, by_grpc_backwards, by_http, by_queue, by_kafka]
HTTP = httpx.Client(timeout=DEADLINE, limits=httpx.Limits(max_keepalive_connections=0))


def check(server, stream):
    reads = []
    for listener in LISTENERS:
        began = time.time()
        reads.append((listener, began, listener(server, stream), time.time()))
    found, starts = zip(*offsets_by_time(server, stream))
    stream.allow_retention(time.time())
    for listener, began, partitions, ended in reads:
        for number, start in enumerate(starts):
            seen, where = partitions.get(number, []), f"{listener.__name__}, partition {number} of `{stream.name}`"
            faults = list(stream.faults(number, seen, began, ended, start))
            assert not faults, f"{where}: {faults[:5]}"
            # Each fetch stands alone. Compaction can remove a value and end its expired tombstone between two of them.
            if listener in (by_kafka, by_queue) and stream.returned_keys(number, seen):
                seen = listener(server, stream).get(number, [])
            assert not stream.returned_keys(number, seen), f"{where}: a deleted key is back"
    for number, start in enumerate(starts):
        right = list(stream.first_offsets_from(number, SOUGHT, start))
        assert found[number] in right, f"the search by time in partition {number} of `{stream.name}`"
        stream.partitions[number].start_min = start


class World:
    """A server with a folder as its store, and the model of its streams. Each method changes both."""

    def __init__(self, start_server, directory):
        (directory / "store").mkdir()
        (directory / "keys").write_text(f"first {'ab' * 32}\n")
        (directory / "keys").chmod(0o600)
        self.start_server, self.store = start_server, f"file://{directory}/store"
        self.keys = {"encryption.key.file": directory / "keys"}
        tiers = {"enabled": "true", "remote.type": "local", "remote.path": directory / "store"}
        self.server = start_server(self.keys | {f"storage.tiered.{name}": value for name, value in tiers.items()})
        self.server.create("clock")
        self.other, self.streams, self.backups, self.name_count = None, [], [], 0

    def new_name(self):
        self.name_count += 1
        return f"name-{self.name_count}"

    def create(self):
        self.streams.append(Stream(self.new_name(), [Partition()]))
        self.server.admin("streams", "create", self.streams[-1].name, *QUICK)
        return self.streams[-1]

    def alter(self, stream, flag, value):
        self.server.admin("streams", "alter", stream.name, flag, str(value).lower())
        stream.allow_retention(time.time())

    def publish(self, stream, number, messages):
        """Through HTTP, or through Kafka if the messages have a producer's time."""
        log, sent = stream.partitions[number].log, time.time()
        if messages[0].created is None:
            first = self.post(stream.name, number, messages)
        else:
            records = [
                {"key": it.key, "value": it.value, "timestamp": it.created, "partition": number} for it in messages
            ]
            # An idempotent producer needs half a second for its start, so few are.
            options = {"enable_idempotence": len(records) == 1, "compression_type": CODECS[len(log) % len(CODECS)]}
            first = produce(self.server, stream.name, records, **options)[0].offset()
        assert first == len(log)
        log.extend(Stored(message, sent, time.time()) for message in messages)

    def post(self, name, number, messages):
        def row(it):
            headers = {"Liftbridge-TTL": f"{int(it.time_to_live * 1000)}ms"} if it.time_to_live else {}
            return {"partition": number, "value": it.value, "headers": headers} | ({"key": it.key} if it.key else {})

        url, parameters = f"{self.server.url}/v1/streams/{name}/publish/json", {"as": "messages", "ack": "all"}
        answer = HTTP.post(url, params=parameters, json=[row(it) for it in messages]).raise_for_status()
        return answer.json()["partitions"][0]["first"]

    def switch_compaction(self, stream):
        stream.is_compacted, stream.was_compacted = not stream.is_compacted, True
        self.alter(stream, "--compact-enabled", stream.is_compacted)

    def switch_tiering(self, stream):
        stream.is_tiered = not stream.is_tiered
        self.alter(stream, "--tiered", stream.is_tiered)

    def switch_encryption(self, stream):
        stream.is_encrypted = not stream.is_encrypted
        self.alter(stream, "--encryption", stream.is_encrypted)

    def switch_retention_by_count(self, stream):
        limit = 0 if stream.messages_max else 50
        self.alter(stream, "--retention-max-messages", limit)
        stream.messages_max = limit

    def switch_retention_by_age(self, stream):
        limit = 0 if stream.seconds_max else 8
        self.alter(stream, "--retention-max-age", f"{limit}s")
        stream.seconds_max = limit

    def add_partition(self, stream):
        if len(stream.partitions) < PARTITIONS_MAX:
            stream.partitions.append(Partition())
            self.alter(stream, "--partitions", len(stream.partitions))

    def truncate(self, stream):
        """Removes the oldest third of partition 0."""
        partition = stream.partitions[0]
        partition.start_min += (len(partition.log) - partition.start_min) // 3
        partition.start_max = max(partition.start_max, partition.start_min)
        which = ["--partition", "0", "--before", str(partition.start_min)]
        self.server.admin("streams", "truncate", stream.name, *which, "--yes")

    def upload(self, _stream=None):
        self.server.admin("archive", "upload")

    def let_clean(self, _stream=None):
        """Returns when the server's clock has passed a cleaning interval, and so the short times to live."""
        self.post("clock", 0, [Message(None, "tick", 1.1)])
        wait_until(lambda: not by_http(self.server, Stream("clock", [])), "the end of a time to live")

    def kill(self, _stream):
        self.server.kill()
        self.server.start()

    def back_up(self, stream):
        name = self.new_name()
        self.server.admin("backup", "create", name)
        stream.allow_retention(time.time())
        self.backups.append((name, copy.deepcopy(stream)))

    def restore(self, stream, *flags):
        """Restores the last backup under a new name. Later steps work on that stream."""
        if not self.backups:
            self.back_up(stream)
        (backup, restored), name = self.backups.pop(), self.new_name()
        source = ["--from", self.store, "--backup", backup, "--streams", restored.name]
        self.server.admin("restore", *source, "--as", name, "--yes", *flags)
        restored.name = name
        self.streams.append(restored)

    def restore_by_copy(self, stream):
        self.restore(stream, "--copy")

    def mount(self, stream):
        """Checks the stream as another cluster reads it from the store."""
        self.back_up(stream)
        self.upload()
        self.other, mounted = self.other or self.start_server(self.keys), copy.deepcopy(stream)
        mounted.name = self.new_name()
        self.other.admin("streams", "mount", stream.name, "--from", self.store, "--as", mounted.name, "--pin")
        check(self.other, mounted)


def random_messages(rng, stream, by_kafka):
    for _ in range(rng.randint(1, 8)):
        # Most keys are rare, so that a tombstone stays the newest message of its key for some steps.
        key = rng.choice([f"key-{rng.randrange(3)}", f"key-{rng.randrange(25)}", f"key-{rng.randrange(25)}", None])
        value = rng.randbytes(rng.choice([40, 40, 300])).hex()
        if by_kafka:
            key = key or ("key-0" if stream.is_compacted else None)
            yield Message(key, rng.choice([value, value, value, "", None]), created=rng.randrange(1, 10**12))
        elif key and rng.random() < 0.3:
            yield Message(key, "", SHORT_LIFE)
        else:
            yield Message(key, rng.choice([value] * 9 + [""]), rng.choice([None, None, None, SHORT_LIFE, 3600]))


STEPS = [
    *[World.switch_compaction, World.upload, World.let_clean] * 3,
    *[World.switch_tiering, World.switch_encryption, World.switch_retention_by_count, World.switch_retention_by_age],
    *[World.add_partition, World.truncate, World.kill],
    *[World.back_up, World.restore, World.restore_by_copy, World.mount],
]


def run_seed(world, seed, round_count):
    """Each round has every step, in another order."""
    print(f"seed {seed}")
    rng = random.Random(seed)
    world.create()
    for step in [step for _ in range(round_count) for step in rng.sample(STEPS, len(STEPS))]:
        stream = world.streams[-1]
        for _ in range(rng.randrange(4)):
            messages = list(random_messages(rng, stream, by_kafka=rng.random() < 0.3))
            world.publish(stream, rng.choice([0, rng.randrange(len(stream.partitions))]), messages)
        print(f"{step.__name__} of `{stream.name}`, which ends at {[len(it.log) for it in stream.partitions]}")
        step(world, stream)
        check(world.server, world.streams[-1])
    for stream in world.streams[:-1]:
        check(world.server, stream)
    world.server.admin("archive", "verify", "--read")


@pytest.fixture
def world(start_server, tmp_path):
    return World(start_server, tmp_path)


def test_every_listener_reads_what_the_model_has(world):
    run_seed(world, seed=1, round_count=1)


@pytest.mark.full
@pytest.mark.parametrize("seed", os.environ.get("FEATURES_SEEDS", ",".join(["fresh"] * 20)).split(","))
def test_every_listener_reads_what_the_model_has_with_fresh_seeds(world, seed):
    run_seed(world, random.randrange(10**9) if seed == "fresh" else int(seed), round_count=3)


def test_a_deleted_key_does_not_come_back_from_the_archive(world):
    """`late` gets compaction when its value has left the disk. `early` loses compaction when its value was removed."""
    late, early = streams = [world.create(), world.create()]

    def keys(stream):
        return [it.key for it in by_http(world.server, stream)[0]]

    def publish(message):
        for stream in streams:
            for it in [message, *[Message("other", "x" * 1100)] * 3]:
                world.publish(stream, 0, [it])

    world.switch_compaction(early)
    publish(Message("ada", "Ada's address"))
    world.upload()
    files = world.server.partition_directory(late.name)
    wait_until(lambda: all(int(file.stem) > 0 for file in files.glob("*.log")), "the value to leave the disk")
    world.switch_compaction(late)
    publish(Message("ada", "", SHORT_LIFE))
    wait_until(lambda: "ada" not in keys(early), "the end of a tombstone whose value is gone")
    wait_until(lambda: keys(late).count("other") < 6, "compaction")
    check(world.server, late)
    world.switch_compaction(early)
    world.upload()
    wait_until(lambda: "ada" in keys(early), "the archive to take the place of the files")
    check(world.server, early)
