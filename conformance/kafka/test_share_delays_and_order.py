"""Kafka's clients with delayed delivery and order by key. Both make a share consumer get batches with holes."""

import random
import time
from contextlib import closing
from datetime import UTC, datetime
from itertools import chain

import pytest
from clients import code_of, numbered, produce, values
from kafka import KafkaProducer
from kafka.errors import KafkaError
from server import DEADLINE, wait_until
from share_requests import ACCEPT, EARLIEST, REJECT, RELEASE, Member, ShareGroup
from share_workers import BAD, by_java, by_python

DELAY = "Liftbridge-Delay"
DELIVER_AT = "Liftbridge-Deliver-At"
ORDER = "liftbridge.order"
BAD_CONFIG = 40
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
WORKERS = [by_python, pytest.param(by_java, marks=pytest.mark.full)]
# librdkafka compresses only a batch that shrinks.
PADDING = {"padding": "x" * 200}


@pytest.fixture
def group(cleanup, server):
    group = ShareGroup(cleanup, server)
    group.configure(EARLIEST)
    return group


def produce_batch(group, records, codec="none"):
    padded = [record | {"headers": record.get("headers", {}) | PADDING} for record in records]
    produce(group.broker, group.name, padded, compression_type=codec, linger_ms=500)


@pytest.mark.parametrize("work", WORKERS)
def test_a_consumer_gets_the_records_between_delayed_ones(server, group, work):
    sent = []
    expected = []
    for codec in CODECS:
        records = [{"value": f"{codec}-{number}".encode()} for number in range(7)]
        for record in records[::3]:
            record["headers"] = {DELAY: "1h"}
        produce_batch(group, records, codec)
        sent += [record["value"] for record in records]
        expected += [record["value"] for record in records if "headers" not in record]
    assert list(chain(*work(group, "explicit"))) == expected
    assert server.shown("queues", "describe", group.name)["partitions"][0]["delayed"] == 3 * len(CODECS)
    assert values(server, group.name) == sent


@pytest.mark.parametrize(("header", "codec"), [(DELAY, "zstd"), (DELIVER_AT, "none")])
def test_a_delayed_record_comes_at_its_time_with_its_first_try(group, header, codec):
    member = Member(group).join()
    due = int(time.time()) + 3
    text = "3" if header == DELAY else datetime.fromtimestamp(due, UTC).isoformat()
    produce_batch(group, [{"value": b"later", "headers": {header: text}}], codec)
    assert member.take(max_wait_ms=10_000) == [(0, 0, 1)]
    assert time.time() >= due


def test_a_delayed_record_is_part_of_the_lag_only_when_it_is_due(group):
    assert group.alter_offsets({0: 0}).error_code == 0
    produce_batch(group, [{"value": b"job", "headers": {DELAY: delay}} for delay in ["1h", "1"]])
    wait_until(lambda: group.offsets(0) == {0: (0, 1)}, "one due record")
    member = Member(group).join()
    assert member.take() == [(1, 1, 1)]
    assert member.ack((1, 1, ACCEPT)) == 0
    assert group.offsets(0) == {0: (0, 0)}


@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_a_bad_delay_is_refused(server, group, codec):
    for headers in [{DELAY: "soon"}, {DELAY: "31d"}, {DELIVER_AT: "noon"}, {DELIVER_AT: "2200-01-01T00:00:00Z"}]:
        records = [{"value": b"job", "headers": headers}]
        assert code_of(lambda records=records: produce_batch(group, records, codec)) == "INVALID_RECORD"
    assert values(server, group.name) == []


@pytest.mark.parametrize("header", [DELAY, DELIVER_AT])
def test_the_refusal_of_a_bad_delay_names_the_header(server, group, header):
    with closing(KafkaProducer(bootstrap_servers=server.address, compression_type="gzip")) as producer:
        sent = producer.send(group.name, b"x" * 200, headers=[(header, b"soon")])
        with pytest.raises(KafkaError, match=header):
            sent.get(DEADLINE)


def test_the_order_is_a_config_of_the_group(server, group):
    assert group.configs()[ORDER].value == "none"
    assert group.alter_configs({ORDER: "value"}).error_code == BAD_CONFIG
    group.configure({ORDER: "key"})
    assert server.shown("queues", "describe", group.name)["settings"]["order"] == "key"
    assert group.alter_configs({ORDER: None}).error_code == 0
    assert group.configs()[ORDER].value == "none"


def test_a_record_waits_for_the_one_before_it_of_its_key_and_is_part_of_the_lag(group):
    group.configure({ORDER: "key"})
    produce_batch(group, [{"key": key, "value": b"job"} for key in [b"a", b"a", b"b", b"b", None, None]])
    first = Member(group).join()
    second = Member(group).join()
    assert first.take() == [(0, 0, 1), (2, 2, 1), (4, 5, 1)]
    assert second.poll() == []
    assert group.offsets(0) == {0: (0, 6)}

    assert first.ack((2, 2, ACCEPT), (4, 5, ACCEPT)) == 0
    assert group.offsets(0) == {0: (0, 3)}
    assert second.take() == [(3, 3, 1)]
    assert second.ack((3, 3, ACCEPT)) == 0
    assert first.ack((0, 0, RELEASE)) == 0
    assert second.take() == [(0, 0, 2)]
    assert second.ack((0, 0, REJECT)) == 0
    assert group.offsets(0) == {0: (1, 1)}
    assert first.take() == [(1, 1, 1)]


@pytest.mark.parametrize("ack_mode", ["explicit", "implicit"])
@pytest.mark.parametrize("work", WORKERS)
def test_a_consumer_gets_each_key_in_order_and_once_in_a_poll(group, work, ack_mode):
    group.configure({ORDER: "key"})
    chance = random.Random(1)
    key_of = {value: b"%d" % chance.randrange(12) for value in numbered(range(20 * len(CODECS)))}
    records = [{"key": key, "value": value} for value, key in key_of.items()]
    for number, codec in enumerate(CODECS):
        produce_batch(group, records[20 * number : 20 * (number + 1)], codec)
    polls = work(group, ack_mode)
    for polled in polls:
        assert len({key_of[value] for value in polled}) == len(polled)
    # The sort keeps the order within each key.
    assert sorted(chain(*polls), key=key_of.get) == sorted(key_of, key=key_of.get)


def test_a_key_goes_on_when_its_bad_record_is_dropped(group):
    group.configure({ORDER: "key", "share.delivery.count.limit": "2"})
    key_of = {BAD: b"a", b"a1": b"a", b"b1": b"b", b"a2": b"a", b"b2": b"b"}
    produce_batch(group, [{"key": key, "value": value} for value, key in key_of.items()])
    assert sorted(chain(*by_python(group, "explicit")), key=key_of.get) == [b"a1", b"a2", b"b1", b"b2"]
