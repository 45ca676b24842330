"""Reassignments with Kafka's own tool and with single requests: throttles, queued moves, and cancelling."""

import json
import os
from contextlib import closing

import httpx
import pytest
from brokers import tool
from clients import Admin, commit, produce, values
from raw_requests import Connection
from server import DEADLINE, PLAIN_HTTP, wait_until

TOPIC, BROKER = 2, 4
SET, DELETE, APPEND = 0, 1, 2
UNKNOWN_TOPIC_OR_PARTITION, INVALID_REPLICATION_FACTOR, INVALID_CONFIG, INVALID_REQUEST = 3, 38, 40, 42
NO_REASSIGNMENT_IN_PROGRESS = 85
LEADER_RATE, FOLLOWER_RATE = (f"{role}.replication.throttled.rate" for role in ["leader", "follower"])
LEADER_REPLICAS = "leader.replication.throttled.replicas"
# At this many bytes per second, copying a filled partition takes longer than any wait of a test.
CRAWL = 1000


def set_balancing(server, **changes):
    httpx.patch(f"{server.url}/v1/balancing", json=changes, **PLAIN_HTTP).raise_for_status()


def limit(server):
    return httpx.get(f"{server.url}/v1/balancing", **PLAIN_HTTP).json()["bytes_per_second"]


class Orders:
    """A topic with one replica of each partition, in a cluster that moves nothing by itself."""

    def __init__(self, cluster, partitions):
        set_balancing(cluster.a, automatic=False)
        self.cluster = cluster
        self.admin = Admin(cluster)
        self.admin.create("orders", partitions, replication_factor=1)
        self.brokers = sorted(self.admin.list_topics(timeout=DEADLINE).brokers)
        self.at_first = wait_until(self.replicas, "the topic")
        following = dict(zip(self.brokers, self.brokers[1:] + self.brokers[:1], strict=True))
        self.shifted = {partition: [following[broker]] for partition, [broker] in self.at_first.items()}

    def replicas(self):
        return {partition: it.replicas for partition, it in self.admin.partitions("orders").items()}

    def fill(self):
        sent = [os.urandom(50_000) for _ in range(40)]
        records = [{"value": value, "partition": partition} for partition in self.at_first for value in sent]
        produce(self.cluster, "orders", records, batch_size=60_000)
        return sent

    def run_tool(self, *flags):
        plan = self.cluster.a.directory / "plan.json"
        rows = [{"topic": "orders", "partition": number, "replicas": to} for number, to in self.shifted.items()]
        plan.write_text(json.dumps({"version": 1, "partitions": rows}))
        file = [] if "--list" in flags else ["--reassignment-json-file", plan]
        return tool("reassign.ReassignPartitionsCommand", self.cluster, *file, *flags)

    def call(self, name, version, **fields):
        with closing(Connection(self.cluster.a.address)) as connection:
            return connection.call(name, version, **fields)

    def reassign(self, plan, **fields):
        """The answer for each partition. `None` in place of replicas cancels."""
        partitions = [{"partition_index": number, "replicas": to} for number, to in plan.items()]
        topics = [{"name": "orders", "partitions": partitions}]
        return self.call("AlterPartitionReassignments", 1, topics=topics, **fields).responses[0].partitions

    def wait_for(self, replicas):
        wait_until(lambda: not self.call("ListPartitionReassignments", 0, topics=None).topics, "the end of the moves")
        wait_until(lambda: self.replicas() == replicas, "the replicas")


def codes(answers):
    return [it.error_code for it in answers]


def test_the_tool_throttles_lists_cancels_and_verifies(cluster):
    orders = Orders(cluster, 6)
    sent = orders.fill()
    set_balancing(cluster.a, moves_per_server=1)

    orders.run_tool("--execute", "--throttle", CRAWL)
    assert limit(cluster.a) == CRAWL
    moves = httpx.get(f"{cluster.a.url}/v1/moves", **PLAIN_HTTP).json()
    assert moves["running"] > 0 and moves["queued"] > 0
    listed = orders.run_tool("--list")
    for partition, [old] in orders.at_first.items():
        [new] = orders.shifted[partition]
        assert f"orders-{partition}: replicas: {new},{old}. adding: {new}. removing: {old}." in listed
    assert orders.run_tool("--verify").count("is still in progress") == 6
    assert limit(cluster.a) == CRAWL

    assert "Successfully cancelled" in orders.run_tool("--cancel")
    orders.wait_for(orders.at_first)
    assert limit(cluster.a) == 0
    assert codes(orders.reassign({0: None, 6: None})) == [NO_REASSIGNMENT_IN_PROGRESS, UNKNOWN_TOPIC_OR_PARTITION]

    orders.run_tool("--execute", "--throttle", CRAWL)
    orders.run_tool("--execute", "--additional", "--throttle", 50_000_000)
    orders.wait_for(orders.shifted)
    assert limit(cluster.a) == 50_000_000 and orders.admin.configs("orders")[LEADER_REPLICAS]
    assert orders.run_tool("--verify").count("is completed") == 6
    assert limit(cluster.a) == 0
    wait_until(lambda: not orders.admin.configs("orders")[LEADER_REPLICAS], "the removal of the topic's throttle")
    assert all(values(cluster, "orders", partition) == sent for partition in orders.shifted)


def test_the_tool_moves_hundreds_of_partitions_with_a_throttle(cluster):
    orders = Orders(cluster, 300)
    # The tool fails if its one request takes more than a minute.
    orders.run_tool("--execute", "--throttle", 50_000_000)
    orders.wait_for(orders.shifted)
    assert orders.admin.configs("orders")[LEADER_REPLICAS] == "*"


def test_assigning_the_former_replicas_ends_running_and_queued_moves_also_under_a_quota(cluster):
    orders = Orders(cluster, 6)
    orders.fill()
    set_balancing(cluster.a, moves_per_server=1, bytes_per_second=CRAWL)
    cluster.a.admin("quotas", "set", "default", "--changes", "2")
    for plan in [orders.shifted, orders.at_first]:
        assert codes(orders.reassign(plan)) == [0] * 6
    orders.wait_for(orders.at_first)


def test_the_replication_factor_changes_only_for_the_whole_topic_and_is_not_cancelled(cluster):
    orders = Orders(cluster, 2)
    sent = orders.fill()
    set_balancing(cluster.a, bytes_per_second=CRAWL)
    doubled = {partition: old + orders.shifted[partition] for partition, old in orders.at_first.items()}
    [refusal] = orders.reassign({0: doubled[0]})
    assert refusal.error_code == INVALID_REPLICATION_FACTOR and "give every partition" in refusal.error_message
    assert codes(orders.reassign(doubled, allow_replication_factor_change=False)) == [INVALID_REPLICATION_FACTOR] * 2

    assert codes(orders.reassign(doubled)) == [0, 0]
    for refusal in orders.reassign({0: None, 1: None}):
        assert refusal.error_code == INVALID_REPLICATION_FACTOR and "the former replicas" in refusal.error_message
    assert codes(orders.reassign(orders.at_first)) == [0, 0]
    orders.wait_for(orders.at_first)
    assert values(cluster, "orders") == sent


@pytest.fixture
def connection(server):
    with closing(Connection(server.address)) as opened:
        yield opened


def alter(connection, kind, name, operation, configs, **fields):
    changes = [{"name": key, "value": value, "config_operation": operation} for key, value in configs.items()]
    resources = [{"resource_type": kind, "resource_name": name, "configs": changes}]
    return connection.call("IncrementalAlterConfigs", 1, resources=resources, **fields).responses[0].error_code


@pytest.mark.parametrize("name", ["1", ""])
def test_the_rates_of_a_broker_are_the_limit_of_the_cluster(server, connection, name):
    def rates():
        resource = {"resource_type": BROKER, "resource_name": name, "configuration_keys": [LEADER_RATE, FOLLOWER_RATE]}
        return [it.value for it in connection.call("DescribeConfigs", 4, resources=[resource]).results[0].configs]

    assert alter(connection, BROKER, name, SET, {LEADER_RATE: "5000", FOLLOWER_RATE: "7000"}) == 0
    for wrong in ["0", "-1", "fast", None, str(2**63)]:
        assert alter(connection, BROKER, name, SET, {LEADER_RATE: wrong}) == INVALID_CONFIG
    assert alter(connection, BROKER, name, SET, {LEADER_RATE: "9000", "num.partitions": "2"}) == INVALID_REQUEST
    assert alter(connection, BROKER, name, APPEND, {LEADER_RATE: "9000"}) == INVALID_REQUEST
    assert alter(connection, BROKER, name, SET, {LEADER_RATE: "9000"}, validate_only=True) == 0
    assert alter(connection, BROKER, name, DELETE, {"num.partitions": None}) == 0
    assert (rates(), limit(server)) == (["5000", "5000"], 5000)
    assert alter(connection, BROKER, name, DELETE, {FOLLOWER_RATE: None}) == 0
    assert (rates(), limit(server)) == ([], 0)


def test_an_internal_stream_accepts_the_list_of_throttled_replicas_and_nothing_else(server, connection):
    Admin(server).create("orders")
    commit(server, "billing", "orders", 0)
    assert alter(connection, TOPIC, "__kafka_groups", SET, {LEADER_REPLICAS: "0:1"}) == 0
    assert alter(connection, TOPIC, "__kafka_groups", SET, {LEADER_REPLICAS: "0:1", "segment.ms": "1000"}) != 0
