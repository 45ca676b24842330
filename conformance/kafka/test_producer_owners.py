"""A producer belongs to its user, and one client cannot take the memory of all producers."""

from contextlib import ExitStack, closing

import pytest
from raw_requests import Connection, batch
from server import run

NOT_ENOUGH_REPLICAS = 19
CLUSTER_AUTHORIZATION_FAILED = 31


def local(server, *arguments, **options):
    return run(server.programs / "liftbridge-admin", "--local", server.directory / "data", *arguments, **options)


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def log_in(connection, user):
    assert not connection.call("SaslHandshake", 1, mechanism="PLAIN").error_code
    assert not connection.call("SaslAuthenticate", 1, auth_bytes=f"\0{user}\0{user}-secret".encode()).error_code


def new_id(connection, old_id=-1, old_epoch=-1):
    old = {"producer_id": old_id, "producer_epoch": old_epoch}
    return connection.call("InitProducerId", 3, transactional_id=None, transaction_timeout_ms=1000, **old).producer_id


def produce(connection, *stamps):
    """Sends one batch for each id, epoch and sequence. Returns the code and the offset of each."""
    batches = [{"index": 0, "records": batch([(0, b"k", b"v")], 0, *stamp)} for stamp in stamps]
    topics = [{"name": "orders", "partition_data": batches}]
    response = connection.call("Produce", 7, acks=-1, timeout_ms=10_000, topic_data=topics)
    return [(it.error_code, it.base_offset) for it in response.responses[0].partition_responses]


def test_another_user_can_neither_use_nor_fence_a_producer(start_server, stack):
    server = start_server({"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:r"})
    local(server, "streams", "create", "orders")
    ada, bob = (stack.enter_context(closing(Connection(server.address))) for _ in range(2))
    for user, connection in [("ada", ada), ("bob", bob)]:
        local(server, "users", "add", user, input=f"{user}-secret".encode())
        local(server, "acl", "add", user, "--allow", "read,write", "--stream", "orders")
        log_in(connection, user)
    of_bob = new_id(bob)
    assert produce(bob, (of_bob, 0, 0)) == [(0, 0)]

    assert new_id(ada, of_bob, 0) not in [of_bob, -1]
    assert produce(ada, (of_bob, 0, 1), (of_bob, 32766, 0)) == [(CLUSTER_AUTHORIZATION_FAILED, -1)] * 2

    assert produce(bob, (of_bob, 0, 1)) == [(0, 1)]
    assert produce(bob, (of_bob, 1, 0)) == [(0, 2)], "Kafka's clients raise their own epoch"


def test_a_client_that_fills_the_memory_for_producers_leaves_room_for_others(start_server, stack):
    server = start_server({"limits.producers.bytes": "1MiB"})
    local(server, "streams", "create", "orders")
    greedy, other = (stack.enter_context(closing(Connection(server.address, f"127.0.0.{n}"))) for n in [1, 2])

    codes = [code for code, _ in produce(greedy, *((made_up, 0, 0) for made_up in range(2200)))]

    assert codes.count(0) > 2100 and codes[-1] == NOT_ENOUGH_REPLICAS
    assert produce(other, (new_id(other), 0, 0))[0][0] == 0
    assert produce(other, (0, 0, 1))[0][0] == 0, "a client without a name keeps its producer at another address"
    health = local(server, "cluster", "health").decode()
    assert "the address 127.0.0.1 is at the end of its share of the memory for producers" in health
