"""Single requests of share groups (KIP-932). Apache Kafka must pass each test, too."""

import time
import uuid

import pytest
from clients import produce, read
from kafka.record import MemoryRecords
from server import wait_until
from share_requests import (
    ACCEPT,
    EARLIEST,
    GAP,
    GROUP,
    REJECT,
    RELEASE,
    RENEW,
    Member,
    ShareGroup,
    partitions_of,
    ranges,
)

UNKNOWN_PARTITION, OTHER_PROTOCOL, UNKNOWN_MEMBER, BAD_CONFIG, BAD_REQUEST, NOT_EMPTY = 3, 23, 25, 40, 42, 68
NO_GROUP, UNKNOWN_TOPIC_ID, FENCED, NOT_HELD, NO_SESSION, BAD_SESSION_EPOCH = 69, 100, 110, 121, 122, 123
LOCK, TRIES = "share.record.lock.duration.ms", "share.delivery.count.limit"
# The start offset and the lag of a partition without a state.
NO_STATE = (-1, -1)
ONLY_RENEW = {"is_renew_ack": True, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 0, "max_records": 0, "batch_size": 0}


@pytest.fixture(params=["server", pytest.param("kafka", marks=pytest.mark.full)])
def broker(request):
    """Kafka's turn only shows that the tests are right. Run it when you change them."""
    return request.getfixturevalue(request.param)


@pytest.fixture
def group(cleanup, broker):
    """The topic exists, and the group does not yet."""
    return ShareGroup(cleanup, broker)


def holder(group, count, configs=None, version=2):
    """A member that holds the first `count` records of partition 0."""
    group.configure(EARLIEST | (configs or {}))
    group.produce(count)
    member = Member(group, version).join()
    assert member.take() == [(0, count - 1, 1)]
    return member


def join_as_consumer(group):
    fields = {"member_id": Member(group).id, "rebalance_timeout_ms": 1000, "subscribed_topic_names": [group.name]}
    return group.call("ConsumerGroupHeartbeat", 1, group_id=group.name, topic_partitions=[], **fields).error_code


def join_as_classic(group):
    fields = {"protocol_type": "other", "protocols": [{"name": "any", "metadata": b""}], "member_id": ""}
    times = {"session_timeout_ms": 30_000, "rebalance_timeout_ms": 1000}
    return group.call("JoinGroup", 3, group_id=group.name, **fields, **times).error_code


def test_the_versions_and_the_feature_are_offered(group):
    offered = group.call("ApiVersions", 3, client_software_name="test", client_software_version="1")
    versions = {it.api_key: (it.min_version, it.max_version) for it in offered.api_keys}
    expected = {76: (1, 1), 77: (1, 1), 78: (1, 2), 79: (1, 2), 90: (0, 1), 91: (0, 0), 92: (0, 0)}
    assert {key: versions.get(key) for key in expected} == expected
    assert {it.name: it.max_version_level for it in offered.finalized_features}["share.version"] == 2


def test_a_member_joins_and_leaves(group):
    member, stranger = Member(group), Member(group)
    assert member.heartbeat(0).error_code == BAD_REQUEST
    assert member.join().assignment == {group.topic_id: [0, 1]}
    epoch, answer = member.epoch, member.heartbeat()
    assert (answer.member_id, answer.member_epoch, answer.heartbeat_interval_ms) == (member.id, epoch, 5000)
    assert epoch > 0 and answer.assignment is None
    assert [member.heartbeat(it).error_code for it in [epoch + 5, -2, epoch]] == [FENCED, BAD_REQUEST, 0]
    assert [stranger.heartbeat(it).error_code for it in [1, -1]] == [UNKNOWN_MEMBER] * 2
    left = member.heartbeat(-1)
    assert (left.error_code, left.member_id, left.member_epoch) == (0, member.id, -1)
    assert member.heartbeat(epoch).error_code == UNKNOWN_MEMBER


@pytest.mark.parametrize("join", [join_as_classic, join_as_consumer])
def test_the_name_of_another_kind_of_group_is_refused(group, join):
    assert join(group) == 0
    joined = Member(group).heartbeat(0, subscribed_topic_names=[group.name])
    answers = [joined, group.described(), group.alter_offsets({0: 0}), group.delete_offsets()]
    assert [it.error_code for it in answers] == [NO_GROUP] * 4


def test_other_kinds_of_members_cannot_join_a_share_group(group):
    member = Member(group).join()
    assert (join_as_consumer(group), join_as_classic(group)) == (NO_GROUP, OTHER_PROTOCOL)
    member.heartbeat(-1)
    assert (join_as_consumer(group), join_as_classic(group)) == (NO_GROUP, OTHER_PROTOCOL)


def test_a_group_is_listed_described_and_deleted(group):
    assert (group.listed(), group.described().error_code, group.delete()) == ([], NO_GROUP, NO_GROUP)
    member = Member(group).join()
    assert group.listed() == group.listed(types_filter=["Share"]) == [("share", "share", "Stable")]
    assert group.listed(types_filter=["classic", "consumer"]) == group.listed(states_filter=["Empty"]) == []
    described = group.described()
    assert (described.group_id, described.group_state, described.assignor_name) == (group.name, "Stable", "simple")
    [it] = described.members
    assert (it.member_id, it.member_epoch, it.subscribed_topic_names) == (member.id, member.epoch, [group.name])
    assert (it.client_id, it.client_host, it.rack_id) == ("kafka-python", "/127.0.0.1", None)
    [topic] = it.assignment.topic_partitions
    assert (topic.topic_id, topic.topic_name, sorted(topic.partitions)) == (group.topic_id, group.name, [0, 1])
    assert group.delete() == NOT_EMPTY
    member.heartbeat(-1)
    assert (group.listed(), group.described().members) == ([("share", "share", "Empty")], [])
    assert group.delete() == 0
    assert (group.listed(), group.described().error_code, group.offsets()) == ([], NO_GROUP, {})


@pytest.mark.parametrize("version", [1, 2])
def test_a_session_takes_only_its_next_epoch(group, version):
    member = holder(group, 2, version=version)
    other = Member(group, version).join()
    for request in [other.fetch, other.acknowledge]:
        assert [request({}, epoch).error_code for epoch in [1, -1]] == [NO_SESSION] * 2
    assert other.fetch({0: [(0, 0, ACCEPT)]}, 0).error_code == BAD_REQUEST
    assert other.acknowledge({}, 0).error_code == BAD_SESSION_EPOCH
    assert member.fetch({}).error_code == member.acknowledge({}).error_code == 0
    for request in [member.fetch, member.acknowledge]:
        wrong = [member.session_epoch - 1, member.session_epoch + 1]
        assert [request({}, epoch).error_code for epoch in wrong] == [BAD_SESSION_EPOCH] * 2
    assert member.fetch({}).error_code == 0
    # A new session replaces the old one, and the member keeps its records.
    assert member.poll(epoch=0) == []
    assert member.ack((0, 1, ACCEPT), epoch=1) == 0


def test_a_session_remembers_its_partitions_until_they_are_forgotten(group):
    member = holder(group, 1)

    def news(**fields):
        found = partitions_of(member.fetch({}, **fields))
        return {index: ranges(it) for index, it in found.items() if it.acquired_records}

    group.produce(1, partition=1)
    assert news() == {}
    assert member.take(1) == [(0, 0, 1)]
    group.produce(1)
    assert wait_until(news, "records") == {0: [(1, 1, 1)]}
    assert news(forgotten_topics_data=[{"topic_id": group.topic_id, "partitions": [0]}]) == {}
    group.produce(1)
    group.produce(1, partition=1)
    assert (wait_until(news, "records"), news()) == ({1: [(1, 1, 1)]}, {})
    assert member.ack((0, 1, ACCEPT)) == 0
    assert member.take() == [(2, 2, 1)]


@pytest.mark.parametrize("request_name", ["fetch", "acknowledge"])
def test_the_last_request_of_a_session_applies_its_acks_and_frees_the_rest(group, request_name):
    member = holder(group, 3)
    group.produce(1, partition=1)
    closed = getattr(member, request_name)({0: [(1, 1, ACCEPT)], 1: []}, -1)
    assert closed.error_code == partitions_of(closed)[0].error_code == 0
    assert member.fetch({}, 1).error_code == NO_SESSION
    other = Member(group).join()
    assert other.take() == [(0, 0, 2), (2, 2, 2)]
    assert other.take(1) == [(0, 0, 1)]


def test_the_end_of_a_connection_frees_the_records(group):
    holder(group, 2, {LOCK: "60000"}).connection.close()
    start = time.monotonic()
    assert Member(group).join().take() == [(0, 1, 2)]
    assert time.monotonic() - start < 50


def test_a_fetch_has_whole_batches_and_a_code_for_each_partition(group):
    member = holder(group, 1)
    group.produce(3)
    has_records = lambda answer: any(map(ranges, partitions_of(answer).values())) and answer
    answer = wait_until(lambda: has_records(member.fetch()), "records")
    [it] = partitions_of(answer).values()
    assert (answer.acquisition_lock_timeout_ms, it.error_code, it.acknowledge_error_code) == (30_000, 0, 0)
    assert ranges(it) == [(1, 3, 1)]
    records = MemoryRecords(bytes(it.records)).next_batch()
    assert [(record.offset, record.value) for record in records] == [(1, b"v0"), (2, b"v1"), (3, b"v2")]
    assert partitions_of(member.fetch({7: []}))[7].error_code == UNKNOWN_PARTITION
    unknown = [{"topic_id": uuid.uuid4(), "partitions": [{"partition_index": 0}]}]
    assert partitions_of(member.fetch(epoch=0, topics=unknown))[0].error_code == UNKNOWN_TOPIC_ID


def test_only_the_strict_mode_must_keep_to_the_most_records(group):
    member = holder(group, 1)
    for _ in range(3):
        group.produce(5)
    assert member.take(max_records=2, share_acquire_mode=1) == [(1, 2, 1)]
    assert member.take(max_records=4, share_acquire_mode=1) == [(3, 6, 1)]
    [(first, last, count)] = member.take(max_records=2)
    assert (first, count) == (7, 1) and 8 <= last <= 10
    assert member.take(max_bytes=1)[0][0] == last + 1


def test_a_group_begins_at_the_end_by_default(group):
    group.produce(3)
    member = Member(group).join()
    # Kafka fixes the start during one of the first fetches.
    [(first, _, count)] = wait_until(lambda: group.produce(1) or member.poll(), "records")
    assert first >= 3 and count == 1


@pytest.mark.parametrize("version", [1, 2])
def test_only_released_records_come_again_until_their_tries_are_used(group, version):
    member = holder(group, 6, {TRIES: "3"}, version)
    assert member.ack((0, 3, GAP, ACCEPT, RELEASE, REJECT), (4, 5, ACCEPT)) == 0
    assert member.take() == [(2, 2, 2)]
    it = partitions_of(member.fetch({0: [(2, 2, RELEASE)]}))[0]
    assert (it.acknowledge_error_code, ranges(it) or member.take()) == (0, [(2, 2, 3)])
    assert member.ack((2, 2, RELEASE)) == 0
    group.produce(1)
    assert member.take() == [(6, 6, 1)]


def test_an_ack_needs_a_record_that_the_member_holds(group):
    member, other = holder(group, 6), Member(group).join()
    assert other.poll() == []
    assert other.ack((0, 0, ACCEPT)) == NOT_HELD
    it = partitions_of(other.fetch({0: [(0, 0, ACCEPT)]}))[0]
    assert (it.error_code, it.acknowledge_error_code) == (0, NOT_HELD)
    assert member.ack((0, 1, ACCEPT), (4, 4, ACCEPT), (5, 5, RELEASE)) == 0
    assert [member.ack((offset, offset, ACCEPT)) for offset in [4, 5]] == [NOT_HELD] * 2
    # Offsets before the oldest open one are skipped.
    assert member.ack((0, 1, RELEASE)) == other.ack((0, 1, REJECT)) == member.ack((1, 2, ACCEPT)) == 0
    assert member.take() == [(5, 5, 2)]


def test_malformed_acks_and_those_beyond_the_acquired_records_change_nothing(group):
    member = holder(group, 4)
    for acks in [
        [(1, 0, ACCEPT)],
        [(2, 2, ACCEPT), (0, 0, ACCEPT)],
        [(0, 2, ACCEPT), (1, 3, ACCEPT)],
        [(0, 2, ACCEPT, ACCEPT)],
        [(0, 0)],
        [(0, 0, 5)],
        [(0, 0, -1)],
        [(0, 0, RENEW)],
        [(4, 4, ACCEPT)],
        [(3, 9, ACCEPT)],
        [(0, 0, ACCEPT), (9, 9, ACCEPT)],
    ]:
        assert member.ack(*acks) == BAD_REQUEST, acks
    it = partitions_of(member.fetch({0: [(1, 0, ACCEPT)]}))[0]
    assert (it.error_code, it.acknowledge_error_code) == (0, BAD_REQUEST)
    assert member.ack((0, 3, RELEASE)) == 0
    assert member.take() == [(0, 3, 2)]


def test_the_acks_of_a_partition_count_together_or_not_at_all(group):
    member = holder(group, 3)
    group.produce(1, partition=1)
    assert (member.take(1), member.ack((2, 2, ACCEPT))) == ([(0, 0, 1)], 0)
    answer = member.acknowledge({0: [(0, 0, ACCEPT), (2, 2, ACCEPT)], 1: [(0, 0, RELEASE)]})
    assert {index: it.error_code for index, it in partitions_of(answer).items()} == {0: NOT_HELD, 1: 0}
    assert member.take(1) == [(0, 0, 2)]
    assert member.ack((0, 1, RELEASE)) == 0
    assert member.take() == [(0, 1, 2)]


def test_a_record_comes_again_after_its_lock_unless_the_lock_is_renewed(group):
    member, other = holder(group, 2, {LOCK: "2000"}), Member(group)

    def renew_and_poll():
        answer = member.acknowledge({0: [(1, 1, RENEW)]}, is_renew_ack=True)
        assert (answer.acquisition_lock_timeout_ms, partitions_of(answer)[0].error_code) == (2000, 0)
        return other.poll()

    assert other.heartbeat(0, subscribed_topic_names=[group.name]).error_code == 0
    assert wait_until(renew_and_poll, "the end of a lock") == [(0, 0, 2)]
    assert (member.ack((0, 0, ACCEPT)), member.ack((1, 1, ACCEPT))) == (NOT_HELD, 0)


def test_an_ack_after_the_lock_is_refused_although_nobody_else_has_the_record(group):
    member = holder(group, 1, {LOCK: "1000"})
    # A probe with an ack would end the lock, so the test sleeps.
    time.sleep(2)
    assert member.ack((0, 0, ACCEPT)) == NOT_HELD
    assert member.take() == [(0, 0, 2)]


def test_a_fetch_that_renews_acquires_nothing(group):
    member = holder(group, 1)
    group.produce(1)
    renewal = {0: [(0, 0, RENEW)]}
    assert member.fetch(renewal, is_renew_ack=True).error_code == BAD_REQUEST
    it = partitions_of(member.fetch(renewal, **ONLY_RENEW))[0]
    assert (it.error_code, it.acknowledge_error_code, ranges(it)) == (0, 0, [])
    group.configure({"share.renew.acknowledge.enable": "false"})
    wait_until(lambda: member.ack(*renewal[0], is_renew_ack=True) == NOT_HELD, "a refused renewal")
    member.version = 1
    assert member.ack(*renewal[0]) == BAD_REQUEST
    assert member.take() == [(1, 1, 1)]


def test_the_offsets_of_an_unknown_group(group):
    assert (group.offsets(), group.offsets(0)) == ({}, {0: NO_STATE})
    [topic] = group.describe_offsets([{"topic_name": "missing", "partitions": [0]}]).topics
    assert [(it.error_code, it.start_offset, it.lag) for it in topic.partitions] == [(0, *NO_STATE)]
    assert (group.delete_offsets().error_code, group.listed()) == (NO_GROUP, [])


def test_the_lag_counts_the_records_that_are_not_done(group):
    member = holder(group, 6)
    # Kafka stores a new start offset only with the next ack.
    assert member.ack((0, 1, ACCEPT)) == member.ack((4, 4, REJECT)) == 0
    wait_until(lambda: group.offsets(0) == {0: (2, 3)}, "the start offset and the lag")
    assert group.offsets()[0] == (2, 3)
    [topic] = group.describe_offsets([{"topic_name": group.name, "partitions": [0]}], version=0).topics
    assert (topic.topic_name, topic.topic_id, topic.partitions[0].start_offset) == (group.name, group.topic_id, 2)
    assert group.alter_offsets({0: 0}).error_code == group.delete_offsets().error_code == NOT_EMPTY


def test_offsets_are_altered_and_deleted_while_a_group_has_no_members(group):
    codes = lambda answer: {index: it.error_code for index, it in partitions_of(answer).items()}
    group.produce(10)
    # Kafka's coordinator learns of a new topic later than its leader.
    wait_until(lambda: codes(group.alter_offsets({0: 1})) != {0: UNKNOWN_PARTITION}, "the topic at the coordinator")
    altered = group.alter_offsets({0: 4, 7: 0})
    assert (altered.error_code, codes(altered)) == (0, {0: 0, 7: UNKNOWN_PARTITION})
    assert codes(group.alter_offsets({0: 0}, "missing")) == {0: UNKNOWN_PARTITION}
    assert (group.listed(), group.offsets()[0]) == ([("share", "share", "Empty")], (4, 6))
    member = Member(group).join()
    assert member.take() == [(4, 9, 1)]
    assert member.acknowledge({0: [(4, 9, ACCEPT)]}, -1).error_code == member.heartbeat(-1).error_code == 0
    assert (codes(group.alter_offsets({0: 2})), group.offsets()[0]) == ({0: 0}, (2, 8))
    deletions = [group.delete_offsets(topic) for topic in ["missing", group.name, group.name]]
    assert [it.responses[0].error_code for it in deletions] == [UNKNOWN_PARTITION, 0, UNKNOWN_PARTITION]
    assert (group.offsets(), group.offsets(0)) == ({}, {0: NO_STATE})
    assert group.listed() == [("share", "share", "Empty")]


def test_the_configs_of_a_group_have_defaults(group):
    boolean, text, number, default = 1, 2, 3, 5
    expected = {
        "consumer.heartbeat.interval.ms": ("5000", number),
        "consumer.session.timeout.ms": ("45000", number),
        "errors.deadletterqueue.copy.record.enable": ("false", boolean),
        "errors.deadletterqueue.topic.name": ("", text),
        "share.auto.offset.reset": ("latest", text),
        "share.delivery.count.limit": ("5", number),
        "share.heartbeat.interval.ms": ("5000", number),
        "share.isolation.level": ("read_uncommitted", text),
        "share.partition.max.record.locks": ("2000", number),
        "share.record.lock.duration.ms": ("30000", number),
        "share.renew.acknowledge.enable": ("true", boolean),
        "share.session.timeout.ms": ("45000", number),
    }
    configs = group.configs()
    assert {name: (configs[name].value, configs[name].config_type) for name in expected} == expected
    assert {(configs[name].config_source, configs[name].read_only) for name in expected} == {(default, False)}


def test_the_configs_of_a_group_are_set_deleted_replaced_and_listed(group):
    def is_listed():
        listed = group.call("ListConfigResources", 1, resource_types=[GROUP]).config_resources
        return (group.name, GROUP) in [(it.resource_name, it.resource_type) for it in listed]

    for name in ["unknown", "share.auto.offset.reset", "share.isolation.level", LOCK]:
        assert group.alter_configs({name: "wrong"}).error_code == BAD_CONFIG, name
    assert group.alter_configs({LOCK: "999"}).error_code == group.alter_configs({TRIES: "0"}).error_code == BAD_CONFIG
    assert group.alter_configs({TRIES: "4"}, validate_only=True).error_code == 0
    assert not is_listed()
    kept = {"share.auto.offset.reset": "by_duration:PT1H", "share.heartbeat.interval.ms": "500"}
    group.configure(kept | {LOCK: "3000"})
    assert is_listed() and Member(group).join().heartbeat().heartbeat_interval_ms == 500
    assert group.alter_configs({LOCK: None}).error_code == 0
    wait_until(lambda: group.own_configs() == kept, "a deleted config")
    resources = group.resources(configs=[{"name": TRIES, "value": "3"}])
    assert group.call("AlterConfigs", 2, lambda it: it.responses[0], resources=resources).error_code == 0
    wait_until(lambda: group.own_configs() == {TRIES: "3"}, "replaced configs")


@pytest.mark.parametrize("copies", [False, True])
def test_rejected_records_and_those_without_tries_become_dead_letters(broker, group, copies):
    target = f"dlq.{group.name}"
    group.admin.create(target, 1, {"errors.deadletterqueue.group.enable": "true"})
    letters = {"topic.name": target, "copy.record.enable": str(copies).lower()}
    group.configure(EARLIEST | {TRIES: "2"} | {f"errors.deadletterqueue.{k}": v for k, v in letters.items()})
    produce(broker, group.name, [{"key": b"key", "value": b"value", "partition": 1}] * 4)
    member = Member(group).join()
    wait_until(lambda: member.take(1)[-1][1] == 3, "all records")
    assert member.acknowledge({1: [(0, 3, GAP, ACCEPT, REJECT, RELEASE)]}).error_code == 0
    assert member.take(1) == [(3, 3, 2)]
    assert member.acknowledge({1: [(3, 3, RELEASE)]}).error_code == 0
    found = wait_until(lambda: len(it := read(broker, target)) >= 2 and it, "two dead letters")
    assert [(it.key(), it.value()) for it in found] == [(b"key", b"value") if copies else (None, None)] * 2
    prefix = "__dlq.errors."
    headers = [{k.removeprefix(prefix): v.decode() for k, v in it.headers() if k.startswith(prefix)} for it in found]
    origin = {"topic": group.name, "partition": "1", "group": group.name}
    assert sorted(headers, key=lambda it: it["offset"]) == [
        origin | {"offset": "2", "delivery.count": "1", "message": "Offset rejected by client."},
        origin | {"offset": "3", "delivery.count": "2", "message": "Offset delivery count exceeded the threshold."},
    ]
