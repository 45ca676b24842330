"""Classic groups and their offsets."""

from contextlib import closing

import pytest
from confluent_kafka import TopicPartition

from clients import Admin, code_of, commit, committed, consumer, numbered, produce, result
from server import wait_until


def member(cleanup, server, **more):
    joined = consumer(server, "billing", heartbeat_interval_ms=100, **more)
    cleanup.callback(joined.close)
    joined.subscribe(["orders"])
    return joined


def wait_for_shares(members, shares):
    def has_shares():
        for each in members:
            each.poll(0)
        return sorted(len(each.assignment()) for each in members) == shares

    wait_until(has_shares, f"the shares {shares}")


@pytest.mark.parametrize("strategy", ["range", "cooperative-sticky"])
def test_members_share_the_partitions_also_the_added_ones(server, cleanup, strategy):
    Admin(server).create("orders", 4)
    options = {"partition_assignment_strategy": strategy, "topic_metadata_refresh_interval_ms": 200}
    members = [member(cleanup, server, **options)]
    wait_for_shares(members, [4])
    members.append(member(cleanup, server, **options))
    wait_for_shares(members, [2, 2])
    server.admin("streams", "alter", "orders", "--partitions", "6")
    wait_for_shares(members, [3, 3])
    members.pop().close()
    wait_for_shares(members, [6])


def test_a_static_member_comes_back_without_a_rebalance(server, cleanup):
    Admin(server).create("orders", 2)
    members = [member(cleanup, server, group_instance_id=name) for name in "ab"]
    wait_for_shares(members, [1, 1])
    generation = server.shown("groups", "describe", "billing")["epoch"]
    members.pop().close()
    members.append(member(cleanup, server, group_instance_id="b"))
    wait_for_shares(members, [1, 1])
    assert server.shown("groups", "describe", "billing")["epoch"] == generation


def test_offsets_may_go_back_survive_a_kill_and_end_with_their_topic(server):
    produce(server, "orders", numbered(range(10)))
    for offset in [7, 4]:
        commit(server, "billing", "orders", offset)
    server.kill()
    server.start()
    assert committed(server, "billing", "orders") == 4
    server.admin("streams", "delete", "orders", "--yes")
    produce(server, "orders", numbered(range(10)))
    assert committed(server, "billing", "orders") < 0


def test_the_admin_tool_shows_a_group_which_can_be_deleted_only_without_members(server, cleanup):
    admin = Admin(server)
    produce(server, "orders", numbered(range(10)))
    commit(server, "billing", "orders", 4)
    reader = member(cleanup, server, client_id="ada")
    wait_for_shares([reader], [1])
    [listed] = server.shown("groups", "list")
    assert (listed["id"], listed["members"], listed["protocol"]) == ("billing", 1, "kafka")
    [described] = server.shown("groups", "describe", "billing")["consumers"]
    assert described["id"].startswith("ada-") and described["partitions"] == [{"stream": "orders", "partition": 0}]
    assert [row["lag"] for row in server.shown("groups", "lag", "billing")] == [6]

    assert code_of(lambda: result(admin.delete_consumer_groups(["billing"]))) == "NON_EMPTY_GROUP"
    with closing(consumer(server, "billing")) as outsider:
        offsets = [TopicPartition("orders", 0, 9)]
        assert code_of(lambda: outsider.commit(offsets=offsets, asynchronous=False)) == "UNKNOWN_MEMBER_ID"
    reader.close()
    result(admin.delete_consumer_groups(["billing"]))
    assert server.shown("groups", "list") == [] and committed(server, "billing", "orders") < 0
