"""Unchanged nats-py uses key-value buckets and object stores."""

import asyncio
import base64
import hashlib
import io
import itertools

import httpx
import nats
import pytest
from nats.js.errors import KeyNotFoundError, KeyWrongLastSequenceError, ObjectNotFoundError
from server import DEADLINE, PLAIN_HTTP, wait_until

pytestmark = pytest.mark.anyio
MEBIBYTE = 1024 * 1024


@pytest.fixture
async def jetstream(server):
    connection = await nats.connect(server.nats_url, reconnect_time_wait=0.1, max_reconnect_attempts=-1)
    yield connection.jetstream(timeout=DEADLINE)
    await connection.close()


async def updates(watcher, count):
    entries = [await watcher.updates(DEADLINE) for _ in range(count)]
    return [entry and (entry.key, entry.operation or entry.value) for entry in entries]


async def test_a_bucket_has_history_conditions_and_deletes(jetstream):
    bucket = await jetstream.create_key_value(bucket="settings", history=2)
    first = await bucket.create("colour", b"red")
    second = await bucket.update("colour", b"green", last=first)
    with pytest.raises(KeyWrongLastSequenceError):
        await bucket.update("colour", b"late", last=first)
    await bucket.put("colour", b"blue")
    await bucket.put("size", b"9")
    assert [entry.value for entry in await bucket.history("colour")] == [b"green", b"blue"]
    assert (await bucket.get("colour", revision=second)).value == b"green"
    await bucket.delete("size")
    assert await bucket.keys() == ["colour"]
    await bucket.purge("colour")
    with pytest.raises(KeyNotFoundError):
        await bucket.get("colour")
    await bucket.purge_deletes(olderthan=-1)
    assert (await bucket.status()).values == 0
    await bucket.create("colour", b"again")


async def test_a_watcher_gets_the_last_values_and_then_each_change(jetstream):
    bucket = await jetstream.create_key_value(bucket="settings", history=3)
    for key, value in [("a", b"1"), ("b", b"2"), ("a", b"3")]:
        await bucket.put(key, value)
    watcher = await bucket.watchall()
    assert await updates(watcher, 3) == [("b", b"2"), ("a", b"3"), None]
    await bucket.put("b", b"4")
    await bucket.delete("a")
    assert await updates(watcher, 2) == [("b", b"4"), ("a", "DEL")]


@pytest.mark.parametrize("history", [1, 2])
async def test_a_listing_of_many_keys_ends_and_has_them_all_while_they_are_overwritten(jetstream, history):
    bucket = await jetstream.create_key_value(bucket="many", history=history)
    keys = {str(number) for number in range(9000)}
    for key in [*keys, *keys]:
        await jetstream.publish_async(f"$KV.many.{key}", b"x" * 200)
    await jetstream.publish_async_completed()

    async def overwrite():
        for key in itertools.cycle(keys):
            await bucket.put(key, b"new")

    writing = asyncio.create_task(overwrite())
    listed = await asyncio.wait_for(bucket.keys(), DEADLINE)
    writing.cancel()
    assert set(listed) == keys


async def test_an_object_is_replaced_and_deleted_with_its_chunks(jetstream):
    store = await jetstream.create_object_store("files")
    await store.put("a b.txt", b"x" * 300_000)
    await store.put("a b.txt", b"y" * 200_000)
    assert (await store.get("a b.txt")).data == b"y" * 200_000
    assert [info.name for info in await store.list()] == ["a b.txt"]
    assert (await jetstream.stream_info("OBJ_files")).state.messages == 3
    await store.delete("a b.txt")
    with pytest.raises(ObjectNotFoundError):
        await store.get("a b.txt")
    assert (await jetstream.stream_info("OBJ_files")).state.messages == 1


class Zeros(io.BufferedIOBase):
    """A file of zeros that keeps only the digest of what is written to it."""

    def __init__(self, size=0):
        self.unread = size
        self.digest = hashlib.sha256()

    def readinto(self, buffer):
        count = min(len(buffer), self.unread)
        self.unread -= count
        return count

    def write(self, chunk):
        self.digest.update(chunk)
        return len(chunk)


async def test_a_large_object_passes_in_bounded_memory(jetstream, server, full, record_property):
    size = (1024 if full else 256) * MEBIBYTE
    store = await jetstream.create_object_store("files")
    before = server.memory()
    info = await store.put("large", Zeros(size))
    copy = Zeros()
    await store.get("large", writeinto=copy)
    assert (info.size, info.digest) == (size, f"SHA-256={base64.urlsafe_b64encode(copy.digest.digest()).decode()}")
    growth = server.memory_peak() - before
    record_property(f"MiB of memory for an object of {size // MEBIBYTE} MiB", growth // MEBIBYTE)
    assert growth < 128 * MEBIBYTE
    await store.delete("large")
    wait_until(lambda: server.shown("streams", "list")[0]["bytes"] < size // 4, "the space of the object")


async def test_the_console_lists_buckets_and_their_keys(jetstream, server):
    def shown(path):
        return httpx.get(f"{server.url}/console/api/{path}", **PLAIN_HTTP).raise_for_status().json()

    bucket = await jetstream.create_key_value(bucket="settings", history=2)
    for number in reversed(range(150)):
        await bucket.put(f"key.{number:03}", b"x" * 1000)
    await bucket.delete("key.149")
    await (await jetstream.create_object_store("files")).put("ø <b>.txt", b"12345")
    await jetstream.add_stream(name="KV_other", subjects=["other"])
    assert [(row["name"], row["history"]) for row in shown("buckets")["rows"]] == [("settings", "2"), ("files", None)]
    page = shown("keys?stream=KV_settings&skip=100")
    assert (page["count"], [row["name"] for row in page["rows"]]) == (150, [f"key.{it}" for it in range(100, 150)])
    assert [row["name"] for row in page["rows"] if row["is_deleted"]] == ["key.149"]
    [row] = shown("keys?stream=KV_settings&find=007")["rows"]
    assert (row["value"]["size"], base64.b64decode(row["value"]["base64"])) == (1000, b"x" * 256)
    [row] = shown("keys?stream=OBJ_files&find=ø")["rows"]
    assert (row["name"], row["value"]["size"]) == ("ø <b>.txt", 5)
