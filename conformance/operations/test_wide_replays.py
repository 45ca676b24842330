"""Replays by Kafka's protocol and by HTTP: of more archived partitions than the cache holds, and over gaps."""

import json
import re
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from server import DEADLINE, MIB, wait_until
from tiers import create

VALUE_BYTES = 100_000
# The large messages of one partition. They make one block, which is more than one read.
COUNT = 6


class Consumer:
    """Sends Fetch in version 4, so that a test sees each response."""

    def __init__(self, address):
        self.socket = socket.create_connection(tuple(address.split(":")), DEADLINE)
        self.answers = self.socket.makefile("rb")
        self.empty_batch_count = 0

    def fetch(self, positions, wait_ms=500):
        """Takes a list of topic, partition and offset. Returns the offsets in each partition of the response."""
        request = struct.pack(">hhihiiiibi", 1, 4, 0, 0, -1, wait_ms, 1, 50 * MIB, 0, len(positions))
        for topic, partition, offset in positions:
            request += struct.pack(f">h{len(topic)}siiqi", len(topic), topic.encode(), 1, partition, offset, 250_000)
        self.socket.sendall(struct.pack(">i", len(request)) + request)
        found = []
        for _ in range(self.take(">iiii")[-1]):
            self.answers.read(*self.take(">h"))
            _, _, error, _, _, _, left = self.take(">iihqqii")
            assert error == 0
            found.append([])
            while left > 0:
                base, size = self.take(">qi")
                [count] = struct.unpack_from(">i", self.answers.read(size), 45)
                found[-1] += range(base, base + count)
                self.empty_batch_count += count == 0
                left -= 12 + size
        return found

    def take(self, form):
        return struct.unpack(form, self.answers.read(struct.calcsize(form)))

    def replay(self, partitions):
        got, end = {partition: [] for partition in partitions}, time.monotonic() + DEADLINE
        while left := [partition for partition in partitions if len(got[partition]) <= COUNT]:
            assert time.monotonic() < end, f"{len(left)} partitions are not read"
            for partition, offsets in zip(left, self.fetch([("old", it, len(got[it])) for it in left]), strict=True):
                got[partition] += offsets
        return [(partition, offset) for partition in partitions for offset in got[partition]]


@pytest.fixture
def wide(double, tiered, full):
    """A server whose stream `old` is in the store."""
    partitions, cached = (200, 20) if full else (12, 5)
    server = tiered(double, settings={"storage.tiered.cache.bytes": cached * COUNT * VALUE_BYTES})
    server.kafka, server.partitions = server.reserve_address(), range(partitions)
    # These apply from its next start on.
    server.configure({"kafka.listen": server.kafka, "storage.tiered.read.timeout": "30s"})
    create(server, "--partitions", str(partitions), stream="old")
    server.admin("streams", "create", "live")

    def is_cold(partition):
        found = re.search(rb"from offset (\d+)", server.admin("partitions", "explain", "old", str(partition)))
        return found and int(found[1]) >= COUNT

    with httpx.Client(base_url=server.url, timeout=DEADLINE) as client:
        for value in [b"." * VALUE_BYTES] * COUNT + [b"last"]:
            for partition in server.partitions:
                client.post(f"/v1/streams/old/publish/raw?partition={partition}", content=value).raise_for_status()
    server.admin("archive", "upload")
    for partition in server.partitions:
        wait_until(lambda partition=partition: is_cold(partition), "the deletion of archived files")
    return server


def by_one_consumer(server):
    return Consumer(server.kafka).replay(server.partitions)


def by_many_consumers(server):
    with ThreadPoolExecutor(50) as pool:
        parts = pool.map(lambda first: Consumer(server.kafka).replay([first]), server.partitions)
        return [message for part in parts for message in part]


def by_pages(server):
    got, query = [], {"from": "earliest", "limit": 1}
    with httpx.Client(base_url=server.url, timeout=DEADLINE) as client:
        while (page := client.get("/v1/streams/old/messages", params=query).raise_for_status().json())["messages"]:
            got += [(message["partition"], message["offset"]) for message in page["messages"]]
            query["from"] = page["next"]
    return got


def by_export(server):
    url, headers = f"{server.url}/v1/streams/old/messages?from=earliest", {"Accept": "application/x-ndjson"}
    with httpx.stream("GET", url, headers=headers, timeout=DEADLINE) as answer:
        return [(message["partition"], message["offset"]) for message in map(json.loads, answer.iter_lines())]


def test_each_block_is_downloaded_about_once_and_a_silent_store_delays_no_live_topic(wide, double, full):
    downloads, is_over = [], threading.Event()

    def slow(request):
        first, last = map(int, (request.headers["Range"] or "0-0").removeprefix("bytes=").split("-"))
        if last - first > VALUE_BYTES:
            downloads.append((request.path, first))
        is_over.wait(0.3 if full else 0.05)

    for replay in [by_one_consumer, by_many_consumers, by_pages, by_export]:
        wide.kill()
        wide.start()
        double.fault, begun = slow, time.monotonic()
        downloads.clear()
        got = sorted(replay(wide))
        took, blocks = time.monotonic() - begun, len(set(downloads))
        print(f"{replay.__name__}: {len(downloads)} requests for {blocks} blocks in {took:.1f} s")
        assert got == [(partition, offset) for partition in wide.partitions for offset in range(COUNT + 1)]
        assert len(downloads) <= blocks * 1.1

    wide.kill()
    wide.start()
    double.fault = lambda request: not is_over.wait(DEADLINE)
    consumer, cold = Consumer(wide.kafka), [("old", partition, 0) for partition in wide.partitions]
    begun = time.monotonic()
    try:
        assert not any(consumer.fetch(cold, wait_ms=50))
        httpx.post(f"{wide.url}/v1/streams/live/publish/raw", content=b"now").raise_for_status()
        # The partition that is named twice is read once, at its last offset.
        assert consumer.fetch([*cold, ("live", 0, 1), ("live", 0, 0)], wait_ms=20_000) == [[]] * len(cold) + [[0]]
        assert time.monotonic() - begun < 4
    finally:
        is_over.set()


def test_a_log_that_ends_in_a_gap_has_a_latest_message_and_sends_a_lone_gap_late(new_server):
    server = new_server("server", {})
    address = server.reserve_address()
    server.configure({"kafka.listen": address})
    server.start()
    server.admin("streams", "create", "live")
    with httpx.Client(base_url=f"{server.url}/v1/streams/live/", timeout=DEADLINE) as client:
        for time_to_live in ["1s", "1s", "1h", "1s", "1s"]:
            client.post(f"publish/raw?ttl={time_to_live}", content=b"value").raise_for_status()
        wait_until(lambda: len(client.get("messages?from=earliest").json()["messages"]) == 1, "the expiry")
        assert [message["offset"] for message in client.get("messages?from=latest").json()["messages"]] == [2]
    consumer = Consumer(address)
    assert (consumer.fetch([("live", 0, 0)]), consumer.empty_batch_count) == ([[2]], 1)
    # kafka-go would go back to the start of the partition after an earlier answer.
    begun = time.monotonic()
    assert (consumer.fetch([("live", 0, 3)], wait_ms=200), consumer.empty_batch_count) == ([[]], 2)
    assert time.monotonic() - begun > 0.2
