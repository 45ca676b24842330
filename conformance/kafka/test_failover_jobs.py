"""A job that commits its results and its position in one transaction stays exact in a failover."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from clients import commit, committed, config, consumer, numbered, produce
from confluent_kafka import Producer, TopicPartition
from server import DEADLINE, wait_until
from sites import link


@pytest.fixture
def eu(start_server):
    server = start_server()
    for stream in ["orders", "invoices"]:
        server.admin("streams", "create", stream)
    produce(server, "orders", numbered(range(20)))
    commit(server, "job", "orders", 0)
    return server


@pytest.fixture
def us(start_server, eu):
    server = start_server()
    link(server, "eu", [eu])
    link(eu, "us", [server])
    for stream in ["invoices", "orders"]:
        server.admin("links", "mirror", "eu", stream)
    wait_until(lambda: position(server) == 0, "the first position")
    return server


def position(server, group="job"):
    return committed(server, group, "orders")


def result_count(server):
    return len(server.admin("subscribe", "invoices", "--values").split())


def wait_for_note(server, text):
    wait_until(lambda: text in server.admin("links", "status").decode(), text)


def begin(server, name, results):
    producer = Producer(config(server) | {"transactional.id": name})
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    for number in range(results):
        producer.produce("invoices", str(number))
    assert producer.flush(DEADLINE) == 0
    return producer


def begin_job(server, results, up_to):
    producer = begin(server, "job", results)
    with closing(consumer(server, "job")) as reader:
        offsets = [TopicPartition("orders", 0, up_to)]
        producer.send_offsets_to_transaction(offsets, reader.consumer_group_metadata(), DEADLINE)
    return producer


@pytest.mark.parametrize("results", [10, 0])
def test_a_switch_takes_the_output_along_and_waits_for_an_open_transaction(eu, us, results):
    begin_job(eu, results=10, up_to=10).commit_transaction(DEADLINE)
    job = begin_job(eu, results, up_to=20)
    with ThreadPoolExecutor() as pool:
        switch = pool.submit(us.admin, "links", "switch", "orders")
        wait_for_note(us, "`invoices` lacks its last" if results else "has a position in an open transaction")
        job.commit_transaction(DEADLINE)
        assert switch.result() == b"invoices  is writable here\norders  is writable here\n"
    assert position(us) == 20
    assert result_count(us) == 10 + results


def test_after_a_takeover_no_position_is_ahead_of_its_results(eu, us):
    begin_job(eu, results=10, up_to=10).commit_transaction(DEADLINE)
    wait_until(lambda: position(us) == 10, "the position of the copied results")
    _left_open = begin(eu, "other", results=1)
    begin_job(eu, results=10, up_to=20).commit_transaction(DEADLINE)
    commit(eu, "plain", "orders", 15)
    wait_until(lambda: position(us, "plain") == 15, "the position of another group")
    wait_for_note(us, "until its results in `invoices` are copied")
    eu.kill()

    assert b"`kafka/job` has an older position here" in us.admin("links", "takeover", "orders", "--dry-run")
    assert b"invoices  is writable here" in us.admin("links", "takeover", "orders", "--yes")
    assert position(us) == 10
    assert result_count(us) == 10
