"""Quotas and the end of a login, on connections that repeat nothing."""

import select
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from raw_requests import Connection, batch
from server import DEADLINE, run, wait_until

GZIP = 1
NOT_ENOUGH_REPLICAS = 19
# 9 MB, which a quota of 100 kB a second takes 90 seconds for.
REPETITIVE = [(0, b"k", b"a" * 900_000)] * 10


def local(server, *arguments, **options):
    return run(server.programs / "liftbridge-admin", "--local", server.directory / "data", *arguments, **options)


@pytest.fixture
def server(start_server):
    server = start_server({})
    local(server, "streams", "create", "orders")
    return server


@pytest.fixture
def connect(server):
    with ExitStack() as stack:
        yield lambda: stack.enter_context(closing(Connection(server.address)))


def produce(connection, *batches):
    """Returns the codes and the time to wait."""
    topic = {"name": "orders", "partition_data": [{"index": 0, "records": records} for records in batches]}
    response = connection.call("Produce", 7, acks=-1, timeout_ms=1000, topic_data=[topic])
    return [it.error_code for it in response.responses[0].partition_responses], response.throttle_time_ms


def fetch(connection):
    """Returns the bytes of the batches and the time to wait."""
    topic = {"topic": "orders", "partitions": [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1 << 25}]}
    response = connection.call("Fetch", 4, replica_id=-1, max_wait_ms=0, min_bytes=1, max_bytes=1 << 25, topics=[topic])
    return len(response.responses[0].partitions[0].records or b""), response.throttle_time_ms


def test_compressed_batches_count_in_full_and_pass_one_by_one_on_any_connection(server, connect):
    local(server, "quotas", "set", "default", "--produce", "100KB", "--fetch", "100KB")
    records = batch(REPETITIVE, GZIP)
    with ThreadPoolExecutor(3) as pool:
        produced = sorted(pool.map(lambda it: produce(it, records), [connect() for _ in range(3)]))
        fetched = sorted(pool.map(fetch, [connect() for _ in range(3)]))
    assert [codes for codes, _ in produced] == [[0], [NOT_ENOUGH_REPLICAS], [NOT_ENOUGH_REPLICAS]]
    assert [size for size, _ in fetched] == [0, 0, len(records)]
    assert all(wait_ms > 30_000 for _, wait_ms in produced + fetched)
    assert fetch(connect())[0] == 0


def test_refused_batches_end_the_checks_of_their_request_and_count_for_the_quota(server, connect):
    local(server, "quotas", "set", "default", "--produce", "100KB")
    # The time of the last record is too far in the future.
    codes, wait_ms = produce(connect(), *[batch([*REPETITIVE, (1 << 60, b"k", b"v")], GZIP)] * 50)
    assert 0 not in codes[:2] and NOT_ENOUGH_REPLICAS not in codes[:2]
    assert codes[2:] == [NOT_ENOUGH_REPLICAS] * 48
    assert wait_ms > 120_000


def text(value):
    return struct.pack(">h", len(value)) + value


def blob(value):
    return struct.pack(">i", len(value)) + value


def send(connection, key, version, body):
    connection.socket.sendall(blob(struct.pack(">hhi", key, version, 1) + text(b"test") + body))


def ask(connection, *request):
    send(connection, *request)
    return connection.responses.read(*struct.unpack(">i", connection.responses.read(4)))[4:]


def test_a_waiting_fetch_and_a_waiting_join_end_with_their_user(server, connect):
    local(server, "users", "add", "ada", input=b"ada-secret")
    fetcher, joiner, member = connect(), connect(), connect()
    for connection in [fetcher, joiner]:
        ask(connection, 17, 1, text(b"PLAIN"))
        assert ask(connection, 36, 0, blob(b"\0ada\0ada-secret"))[:2] == b"\0\0"
    one = struct.pack(">i", 1)
    join = text(b"g") + struct.pack(">ii", 600_000, 600_000) + text(b"") + text(b"test") + one + text(b"p") + blob(b"")
    wait_until(lambda: ask(member, 10, 0, text(b"g"))[:2] == b"\0\0", "a coordinator")
    wait_until(lambda: ask(member, 11, 1, join)[:2] == b"\0\0", "the first member")
    # The first member never joins again, so this join waits.
    send(joiner, 11, 1, join)
    partition = one + text(b"orders") + one + struct.pack(">iqi", 0, 0, 1000)
    send(fetcher, 1, 4, struct.pack(">iiiib", -1, 300_000, 1, 1000, 0) + partition)
    wait_until(lambda: b"PreparingRebalance" in ask(member, 15, 0, one + text(b"g")), "the second join")
    local(server, "users", "remove", "ada")
    for connection in [fetcher, joiner]:
        assert select.select([connection.socket], [], [], DEADLINE)[0] and connection.responses.read(4) == b""
