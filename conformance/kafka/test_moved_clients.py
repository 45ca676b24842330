"""Running clients whose address leads to another cluster, and what Kafka's tools see of a takeover.

`test_drill.py` does this with three libraries and clusters of three.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import httpx
import pytest
from clients import SteadyProducer, code_of, commit, committed, config, consumer, numbered, produce, values
from confluent_kafka import KafkaException, Producer, ShareConsumer, TopicPartition
from raw_requests import Connection, batch
from server import DEADLINE, run, wait_until
from sites import Proxy, link, status, wait_for_state

GAP = 1 << 24
COORDINATOR_LOAD_IN_PROGRESS = 14
NOT_ENOUGH_REPLICAS = 19
UNKNOWN_MEMBER_ID = 25
POLICY_VIOLATION = 44
OUT_OF_ORDER_SEQUENCE_NUMBER = 45


class Pair:
    """`us` mirrors `orders` of `eu`. Clients know only `address`, which leads to one of them."""

    def __init__(self, new_server, cleanup, higher_epochs="eu"):
        self.front = Proxy(cleanup, None)
        self.address = self.front.address
        self.eu = self.start(new_server())
        self.us = self.start(new_server())
        self.way_to_eu = Proxy(cleanup, self.eu.grpc)
        link(self.us, "eu", [self.way_to_eu])
        link(self.eu, "us", [self.us])
        # Each change of the metadata raises the epochs of later partitions.
        for number in range(5):
            getattr(self, higher_epochs).admin("streams", "create", f"other-{number}")
        self.eu.admin("streams", "create", "orders")
        self.us.admin("links", "mirror", "eu", "orders")
        wait_for_state(self.us, "copying")
        self.move_to(self.eu)

    def start(self, server):
        server.behind_front = server.reserve_address()
        server.configure({"kafka.listen": f"{server.address},{server.behind_front}"})
        server.configure({"kafka.advertise": f"{server.address},{self.address}"})
        server.start()
        return server

    def move_to(self, server):
        self.front.lead_to(server.behind_front)

    def cut_after(self, count):
        wait_until(lambda: len(values(self.us, "orders")) == count, "the copy")
        self.way_to_eu.lead_to(None)

    def take_over(self):
        self.us.admin("links", "takeover", "orders", "--yes")


@pytest.fixture
def pair(new_server, cleanup):
    return Pair(new_server, cleanup)


def strict_reader(cleanup, broker, offset=0, **more):
    """It reports an error where another one would reset its position."""
    reader = cleanup.enter_context(closing(consumer(broker, auto_offset_reset="error", **more)))
    reader.assign([TopicPartition("orders", 0, offset)])
    return reader


def expect(reader, wanted):
    assert [it.error() or it.value() for it in reader.consume(len(wanted), DEADLINE)] == wanted


def latest(broker):
    with closing(consumer(broker)) as tool:
        return tool.get_watermark_offsets(TopicPartition("orders", 0), DEADLINE)[1]


def described(broker, topic="orders"):
    with closing(Connection(broker.address)) as connection:
        return connection.call("Metadata", 12, topics=[{"name": topic}]).topics[0]


def code_of_batch(broker, value=b"raw", **stamp):
    records = batch([(int(time.time() * 1000), None, value)], **stamp)
    topics = [{"name": "orders", "partition_data": [{"index": 0, "records": records}]}]
    with closing(Connection(broker.address)) as connection:
        answer = connection.call("Produce", 9, transactional_id=None, acks=-1, timeout_ms=10_000, topic_data=topics)
    return answer.responses[0].partition_responses[0].error_code


def publish_by_http(broker):
    url = f"{broker.url}/v1/streams/orders/publish/raw?ack=all"
    return httpx.post(url, content="by http", headers={"Content-Type": "text/plain"})


@pytest.mark.parametrize("higher_epochs", ["eu", "us"])
def test_a_consumer_goes_on_at_its_offset_before_and_after_switches(new_server, cleanup, higher_epochs):
    pair = Pair(new_server, cleanup, higher_epochs)
    # The name of its software decides which epoch a client is told.
    readers = [strict_reader(cleanup, pair), strict_reader(cleanup, pair, client_software_name="unknown")]
    writer = pair.eu
    for turn, server in enumerate([pair.eu, pair.us, pair.eu, pair.us, pair.eu, pair.us]):
        pair.front.lead_to(None)
        if turn >= 3:
            server.admin("links", "switch", "orders")
            writer = server
        wanted = numbered([2 * turn, 2 * turn + 1])
        produce(writer, "orders", wanted)
        pair.move_to(server)
        for reader in readers:
            expect(reader, wanted)


def test_a_mirror_has_the_topic_id_of_its_source_and_never_a_lower_epoch(pair):
    first = described(pair.eu)
    mirror = described(pair.us)
    assert mirror.topic_id == first.topic_id
    assert mirror.partitions[0].leader_epoch > first.partitions[0].leader_epoch
    pair.us.admin("links", "switch", "orders")
    pair.us.kill()
    pair.us.start()
    for server in [pair.eu, pair.us]:
        assert described(server).topic_id == first.topic_id
        assert described(server).partitions[0].leader_epoch == mirror.partitions[0].leader_epoch
    assert described(pair.eu, "other-0").partitions[0].leader_epoch < first.partitions[0].leader_epoch

    pair.us.admin("links", "mirror", "eu", "other-0", "--as", "renamed")
    wait_for_state(pair.us, "copying", "renamed")
    assert described(pair.us, "renamed").topic_id != described(pair.eu, "other-0").topic_id


def test_a_consumer_that_is_ahead_of_a_mirror_waits_for_it(pair, cleanup):
    pair.cut_after(0)
    reader = strict_reader(cleanup, pair)
    produce(pair.eu, "orders", numbered(range(3)))
    expect(reader, numbered(range(3)))
    pair.move_to(pair.us)
    assert reader.poll(2) is None
    produce(pair.eu, "orders", [b"next"])
    pair.way_to_eu.lead_to(pair.eu.grpc)
    expect(reader, [b"next"])


def test_a_consumer_of_a_mirror_that_begins_anew_is_out_of_range(pair, cleanup):
    produce(pair.eu, "orders", numbered(range(10)))
    reader = cleanup.enter_context(closing(consumer(pair.us)))
    reader.assign([TopicPartition("orders", 0, 0)])
    expect(reader, numbered(range(10)))
    pair.eu.admin("streams", "delete", "orders", "--yes")
    pair.eu.admin("streams", "create", "orders")
    produce(pair.eu, "orders", [b"first"])
    wait_for_state(pair.us, "recreated")
    pair.us.admin("links", "reset", "orders", "--yes")
    assert reader.poll(20).value() == b"first"


def test_an_offset_that_the_source_lacks_too_is_out_of_range(pair, cleanup):
    assert strict_reader(cleanup, pair.us, 1000).poll(20).error().name() == "_AUTO_OFFSET_RESET"


@pytest.mark.parametrize("moves", ["before the takeover", "before new messages", "last"])
def test_a_consumer_that_has_read_strays_skips_nothing_after_a_takeover(pair, cleanup, moves):
    reader = strict_reader(cleanup, pair)
    produce(pair.eu, "orders", numbered(range(3)))
    pair.cut_after(3)
    produce(pair.eu, "orders", numbered(range(3, 8)))
    expect(reader, numbered(range(8)))

    if moves == "before the takeover":
        pair.move_to(pair.us)
        assert reader.poll(2) is None
    pair.take_over()
    if moves == "before new messages":
        pair.move_to(pair.us)
        assert reader.poll(2) is None
        assert reader.get_watermark_offsets(TopicPartition("orders", 0), cached=True)[1] == 8
    produce(pair.us, "orders", numbered(range(8, 20)))
    if moves == "last":
        pair.move_to(pair.us)
    expect(reader, numbered(range(8, 20)))


def test_tools_see_no_gap_until_a_message_follows_it(pair, cleanup):
    us = pair.us
    produce(pair.eu, "orders", numbered(range(100)))
    pair.cut_after(100)
    pair.take_over()
    groups = {"behind": 90, "at-start": 100, "ahead": 105, "at-end": 100 + GAP}
    for group, offset in groups.items():
        commit(us, group, "orders", offset)

    assert latest(us) == 100
    assert [committed(us, group, "orders") for group in groups] == [90, 100, 100, 100]
    assert run("kcat", "-b", us.address, "-C", "-t", "orders", "-o", "-5", "-e").split() == numbered(range(95, 100))
    assert values(us, "orders") == numbered(range(100))

    produce(us, "orders", [b"new"])
    assert latest(us) == 101 + GAP
    assert [committed(us, group, "orders") for group in groups] == [90] + [100 + GAP] * 3
    expect(strict_reader(cleanup, us, 99), [b"99", b"new"])


def test_a_consumer_at_a_gap_stays_in_range_when_the_gap_is_deleted(pair, cleanup):
    produce(pair.eu, "orders", [b"old"])
    pair.cut_after(1)
    pair.take_over()
    produce(pair.us, "orders", [b"new"])
    topics = [{"name": "orders", "partitions": [{"partition_index": 0, "offset": 1 + GAP}]}]
    with closing(Connection(pair.us.address)) as connection:
        deleted = connection.call("DeleteRecords", 1, topics=topics, timeout_ms=10_000)
    assert deleted.topics[0].partitions[0].low_watermark == 1 + GAP
    expect(strict_reader(cleanup, pair.us, 1), [b"new"])
    assert strict_reader(cleanup, pair.us, 0).poll(DEADLINE).error().name() == "_AUTO_OFFSET_RESET"


def test_an_idempotent_producer_stores_each_message_once_across_switches(pair, cleanup):
    producer = SteadyProducer(cleanup, pair, "orders", 1)
    for server in [pair.us, pair.eu, pair.us]:
        producer.wait_for_progress()
        server.admin("links", "switch", "orders")
        pair.move_to(server)
    producer.wait_for_progress()
    assert producer.finish() == [values(pair.us, "orders")]


def test_a_switch_lets_publishers_try_again_and_transactions_abort(pair):
    assert code_of_batch(pair.us) == POLICY_VIOLATION
    job = Producer(config(pair, transactional_id="job"))
    job.init_transactions(DEADLINE)
    job.begin_transaction()
    job.produce("orders", "aborted")
    job.flush(DEADLINE)

    with ThreadPoolExecutor() as pool:
        # It waits for the open transaction.
        switch = pool.submit(pair.us.admin, "links", "switch", "orders")
        wait_until(lambda: code_of_batch(pair.eu) == NOT_ENOUGH_REPLICAS, "the demotion")
        assert code_of_batch(pair.us) == NOT_ENOUGH_REPLICAS
        assert [publish_by_http(it).status_code for it in [pair.eu, pair.us]] == [503, 503]
        job.produce("orders", "refused")
        with pytest.raises(KafkaException) as refusal:
            job.commit_transaction(DEADLINE)
        assert refusal.value.args[0].txn_requires_abort()
        job.abort_transaction(DEADLINE)
        switch.result()

    wait_until(lambda: publish_by_http(pair.eu).status_code == 403, "the final refusal")
    assert "the stream mirrors us/orders" in publish_by_http(pair.eu).text
    assert code_of_batch(pair.eu) == NOT_ENOUGH_REPLICAS
    assert code_of(lambda: produce(pair.eu, "orders", ["late"], message_timeout_ms=500)) == "_MSG_TIMED_OUT"
    assert set(values(pair.us, "orders")) <= {b"raw"}


def test_an_idempotent_producer_goes_on_behind_its_strays(pair):
    producer = Producer(config(pair, enable_idempotence=True))

    def send(value):
        producer.produce("orders", value)
        assert producer.flush(DEADLINE) == 0

    send("copied")
    pair.cut_after(1)
    send("stray")
    pair.take_over()
    pair.move_to(pair.us)
    send("new")
    assert values(pair.us, "orders") == [b"copied", b"new"]


def test_a_takeover_excuses_one_hole_in_the_sequences_and_no_duplicate(pair):
    def send(server, sequence):
        return code_of_batch(server, b"%d" % sequence, producer_id=7, epoch=0, sequence=sequence)

    assert [send(pair.eu, it) for it in [0, 5]] == [0, OUT_OF_ORDER_SEQUENCE_NUMBER]
    pair.cut_after(1)
    pair.take_over()
    assert [send(pair.us, it) for it in [0, 5, 5, 9, 6]] == [0, 0, 0, OUT_OF_ORDER_SEQUENCE_NUMBER, 0]
    assert values(pair.us, "orders") == numbered([0, 5, 6])


def test_a_stray_that_its_producer_has_sent_again_is_not_published(pair):
    def send(server, producer, sequence, value):
        assert code_of_batch(server, value, producer_id=producer, epoch=0, sequence=sequence) == 0

    pair.cut_after(0)
    send(pair.eu, 7, 0, b"acknowledged")
    send(pair.eu, 7, 1, b"in doubt")
    send(pair.eu, 8, 0, b"of one producer")
    pair.take_over()
    send(pair.us, 7, 1, b"in doubt")
    send(pair.us, 8, 0, b"of another with its id")
    pair.way_to_eu.lead_to(pair.eu.grpc)
    strays = [b"acknowledged", b"of one producer"]
    new = [b"in doubt", b"of another with its id"]
    wait_until(lambda: values(pair.eu, "orders") == strays + new, "each message once")
    pair.eu.admin("links", "strays", "orders", "--publish")
    assert values(pair.us, "orders") == new + strays


def test_a_member_of_a_share_group_moves_without_joining_again(pair, cleanup):
    pair.eu.admin("queues", "create", "billing", "--streams", "orders")
    pair.us.admin("links", "switch", "orders")
    connection = cleanup.enter_context(closing(Connection(pair.us.address)))

    def heartbeat(member, epoch, topics=None):
        fields = {"member_id": member, "member_epoch": epoch, "subscribed_topic_names": topics}
        return connection.call("ShareGroupHeartbeat", 1, group_id="billing", **fields)

    connection.call("FindCoordinator", 3, key="billing", key_type=0)
    wait_until(lambda: heartbeat("local", 0, ["orders"]).error_code == 0, "the coordinator")
    assert [heartbeat("stubborn", 40).error_code for _ in range(2)] == [COORDINATOR_LOAD_IN_PROGRESS, UNKNOWN_MEMBER_ID]
    assert heartbeat("moved", 40).error_code == COORDINATOR_LOAD_IN_PROGRESS
    admitted = heartbeat("moved", 40, ["orders"])
    assert admitted.member_epoch == 41
    assert [it.partitions for it in admitted.assignment.topic_partitions] == [[0]]
    assert heartbeat("moved", 41).error_code == 0


def test_a_mirror_follows_delete_records_if_it_is_asked_to(pair):
    pair.us.admin("links", "mirror", "eu", "orders", "--follow-deletes")
    produce(pair.eu, "orders", numbered(range(5)))
    wait_until(lambda: values(pair.us, "orders") == numbered(range(5)), "the copy")
    topics = [{"name": "orders", "partitions": [{"partition_index": 0, "offset": 3}]}]
    with closing(Connection(pair.eu.address)) as connection:
        connection.call("DeleteRecords", 1, topics=topics, timeout_ms=10_000)
    wait_until(lambda: values(pair.us, "orders") == numbered([3, 4]), "the deletion")


def test_of_two_mirrors_that_switch_at_once_only_one_becomes_writable(pair, start_server):
    asia = start_server()
    link(asia, "eu", [pair.eu])
    link(pair.eu, "asia", [asia])
    asia.admin("links", "mirror", "eu", "orders")
    wait_for_state(asia, "copying")
    with ThreadPoolExecutor() as pool:
        # A member that is behind its copied position keeps the switch of `asia` from demoting the source.
        with closing(consumer(asia)) as member:
            member.subscribe(["orders"])
            commit(pair.eu, "readers", "orders", 0)
            produce(pair.eu, "orders", [b"first"])
            expect(member, [b"first"])
            commit(pair.eu, "readers", "orders", 1)
            pool.submit(asia.admin, "links", "switch", "orders")
            wait_until(lambda: b"the switch waits" in asia.admin("links", "status"), "the waiting switch")
            pair.us.admin("links", "switch", "orders")
        wait_until(lambda: status(asia)[0]["state"] != "switching", "the end of the switch")
    assert [status(it)[0]["state"] == "writable" for it in [pair.us, asia]] == [True, False]


@pytest.mark.parametrize("ack_mode", ["implicit", "explicit"])
def test_a_share_consumer_with_a_job_in_hand_goes_on_after_a_takeover(pair, ack_mode):
    pair.eu.admin("queues", "create", "billing", "--streams", "orders")
    wait_until(lambda: b"billing" in pair.us.admin("queues", "list"), "the copy of the queue")
    produce(pair.eu, "orders", [b"in hand"])
    pair.cut_after(1)
    seen = []

    def poll():
        for record in worker.poll(0.2):
            assert not record.error()
            seen.append(record.value())
            if ack_mode == "explicit":
                worker.acknowledge(record)
        return seen

    with ShareConsumer(config(pair, group_id="billing", share_acknowledgement_mode=ack_mode)) as worker:
        worker.subscribe(["orders"])
        # The next poll sends the ack, and by then the address leads to the other cluster.
        wait_until(poll, "the job")
        pair.take_over()
        pair.move_to(pair.us)
        produce(pair.us, "orders", [b"new"])
        wait_until(lambda: b"new" in poll(), "the next job")
    assert seen == [b"in hand", b"in hand", b"new"]
