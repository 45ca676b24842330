"""A bad record costs no other record its life, however its share consumer fails. Apache Kafka is the reference."""

import random
from contextlib import ExitStack
from itertools import chain

import pytest
from clients import numbered, produce
from share_behaviours import AcksRefusedError, Reaction, consume, generate
from share_requests import EARLIEST, ShareGroup
from share_workers import BAD, by_java, by_python


def compare(server, kafka, seed):
    behaviour = generate(seed)
    about = f"seed {seed}: {behaviour}"
    with ExitStack() as cleanup:
        try:
            theirs = consume(ShareGroup(cleanup, kafka), behaviour)
        except AcksRefusedError as refusal:
            # On a busy machine, Kafka sometimes does that. Only the reference gets a second run.
            print(f"Kafka, seed {seed}: {refusal}")
            theirs = consume(ShareGroup(cleanup, kafka), behaviour)
        ours = consume(ShareGroup(cleanup, server), behaviour)

    # Kafka splits no batch under a limit of 2, and one poll can have the last tries of two partitions.
    if behaviour.delivery_limit == 2 or len(behaviour.batches) > 1:
        assert ours.processed >= theirs.processed, about
    else:
        assert ours.processed == theirs.processed, about
    assert ours.processed == behaviour.good, about

    assert max(ours.delivery_counts.values()) <= behaviour.delivery_limit, about
    for record, reaction in behaviour.bad.items():
        if reaction != Reaction.REJECTS:
            assert ours.delivery_counts[record] == theirs.delivery_counts[record], about
        # A last try that has failed beside other records is repeated alone.
        assert 1 <= ours.deliveries[record] <= behaviour.delivery_limit + 1, about
    if set(behaviour.bad.values()) <= {Reaction.REJECTS, Reaction.RELEASES_THE_RECORD}:
        assert ours.deliveries == theirs.deliveries, about


def test_generated_consumers_process_what_they_process_with_kafka(server, kafka):
    for seed in range(30):
        compare(server, kafka, seed)


@pytest.mark.full
def test_generated_consumers_with_fresh_seeds(server, kafka):
    first = random.randrange(1 << 32)
    for seed in range(first, first + 100):
        compare(server, kafka, seed)


@pytest.mark.parametrize("ack_mode", ["explicit", pytest.param("implicit", marks=pytest.mark.full)])
@pytest.mark.parametrize("work", [by_python, pytest.param(by_java, marks=pytest.mark.full)])
@pytest.mark.parametrize("broker", ["server", pytest.param("kafka", marks=pytest.mark.full)], indirect=True)
def test_a_consumer_that_throws_at_one_record_of_500_processes_499(broker, cleanup, work, ack_mode):
    group = ShareGroup(cleanup, broker)
    group.configure(EARLIEST | {"share.heartbeat.interval.ms": "500"})
    good = numbered(range(499))
    produce(broker, group.name, [*good[:5], BAD, *good[5:]], linger_ms=500)
    assert set(chain(*work(group, ack_mode))) == set(good)
