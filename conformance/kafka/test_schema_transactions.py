"""Transactions on a stream that checks schemas."""

import pytest
from clients import config, values
from confluent_kafka import KafkaError, KafkaException, Producer
from listeners import GOOD, WRONG
from registries import WHOLE_ORDER, Registry, create_checked, framed
from server import DEADLINE, wait_until


@pytest.mark.parametrize("wrong_one_is_first", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_wrong_record_fails_its_transaction_and_the_producer_goes_on(cleanup, server, wrong_one_is_first):
    create_checked(server)
    server.create("notes")
    schema_id = Registry(cleanup, server.url).register("orders-value", WHOLE_ORDER)
    # Avro has the order's id in the first byte.
    before, aborted, after = (framed(schema_id, bytes([it]) + GOOD["AVRO"][1:]) for it in [2, 4, 6])
    producer, errors = Producer(config(server, transactional_id="billing")), []
    producer.init_transactions(DEADLINE)

    def send(topic, value):
        """Each record is a batch of its own, so those before a wrong one are stored."""
        producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error and error.code()))
        assert producer.flush(DEADLINE) == 0

    def commit_or_abort():
        """Returns the code with which the commit has failed."""
        try:
            return producer.commit_transaction(DEADLINE)
        except KafkaException as failure:
            [error] = failure.args
            assert error.txn_requires_abort(), error
            producer.abort_transaction(DEADLINE)
            return error.code()

    producer.begin_transaction()
    send("orders", before)
    send("notes", b"before")
    assert commit_or_abort() is None

    stored = [] if wrong_one_is_first else [aborted]
    producer.begin_transaction()
    send("notes", b"aborted")
    for value in [*stored, framed(schema_id, WRONG["AVRO"])]:
        send("orders", value)
    assert commit_or_abort() == KafkaError.INVALID_RECORD
    assert [it for it in errors if it] == [KafkaError.INVALID_RECORD]

    # librdkafka has spent a sequence number on the refused record. It notices the gap in the next transaction, and gets
    # a new epoch only by aborting that one too. It does the same with Apache Kafka.
    producer.begin_transaction()
    send("orders", after)
    if code := commit_or_abort():
        assert code == KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER
        producer.begin_transaction()
        send("orders", after)
        assert commit_or_abort() is None
    producer.begin_transaction()
    send("notes", b"after")
    assert commit_or_abort() is None

    for topic, wanted in [("orders", [before, after]), ("notes", [b"before", b"after"])]:
        # A commit may be answered before its markers are written.
        wait_until(lambda topic=topic, last=wanted[-1]: last in values(server, topic), "the last commit")
        assert values(server, topic, isolation_level="read_committed") == wanted
    assert values(server, "orders", isolation_level="read_uncommitted") == [before, *stored, after]
