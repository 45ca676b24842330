"""Quotas, SCRAM users, the quorum, features and pages of partitions. Most tests also run against Apache Kafka."""

import re
from contextlib import closing

import pytest
from brokers import tool
from clients import Admin, produce, result
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion
from raw_requests import Connection
from server import wait_until

ADA = [{"entity_type": "user", "entity_name": "ada"}]
APP = [{"entity_type": "client-id", "entity_name": "app"}]
ANY_USER = {"entity_type": "user", "match_type": 2, "match": None}


@pytest.fixture
def wire(broker):
    with closing(Connection(broker.address)) as connection:
        yield connection


def alter_quota(wire, entity, validate_only=False, **values):
    ops = [{"key": key, "value": float(value or 0), "remove": value is None} for key, value in values.items()]
    entries = [{"entity": entity, "ops": ops}]
    return wire.call("AlterClientQuotas", 1, entries=entries, validate_only=validate_only).entries[0].error_code


def quotas(wire, *components, strict=False):
    entries = wire.call("DescribeClientQuotas", 1, components=list(components), strict=strict).entries
    return {
        frozenset(it.entity_name for it in entry.entity): {it.key: it.value for it in entry.values} for entry in entries
    }


def test_quotas_are_set_filtered_and_removed(wire):
    default = [{"entity_type": "user", "entity_name": None}]
    assert [alter_quota(wire, it, producer_byte_rate=2e9) for it in (ADA, ADA + APP, APP, default)] == [0] * 4
    assert alter_quota(wire, ADA, validate_only=True, consumer_byte_rate=1) == 0
    assert [alter_quota(wire, ADA, **it) for it in ({"producer_byte_rate": -1}, {"unknown": 1})] == [42, 42]
    wait_until(lambda: len(quotas(wire)) == 4, "the quotas")
    limit = {"producer_byte_rate": 2e9}
    assert quotas(wire, ANY_USER | {"match_type": 0, "match": "ada"}, strict=True) == {frozenset(["ada"]): limit}
    assert quotas(wire, ANY_USER | {"match_type": 1}) == {frozenset([None]): limit}
    assert set(quotas(wire, ANY_USER)) == {frozenset(["ada"]), frozenset(["ada", "app"]), frozenset([None])}
    removal = {"producer_byte_rate": None, "consumer_byte_rate": None, "request_percentage": None}
    assert [alter_quota(wire, it, **removal) for it in (ADA, ADA + APP, APP, default)] == [0] * 4
    wait_until(lambda: not quotas(wire), "the end of the quotas")


def test_the_passwords_of_a_user_are_set_and_deleted_one_by_one(wire):
    def alter(upsertions=(), deletions=()):
        answer = wire.call("AlterUserScramCredentials", 0, upsertions=list(upsertions), deletions=list(deletions))
        return [it.error_code for it in answer.results]

    def known():
        [user] = wire.call("DescribeUserScramCredentials", 0, users=[{"name": "bob"}]).results
        return user.error_code or sorted((it.mechanism, it.iterations) for it in user.credential_infos)

    old, strong = {"name": "bob", "mechanism": 1}, {"name": "bob", "mechanism": 2}
    salted = {"iterations": 4096, "salt": b"salt", "salted_password": bytes(32)}
    assert (known(), alter(deletions=[old])) == (91, [91])
    assert alter([old | salted | {"iterations": 10}]) + alter([old | salted | {"mechanism": 7}]) == [93, 33]
    assert alter([old | salted, strong | salted | {"salted_password": bytes(64)}]) == [92]
    assert alter([old | salted]) + alter([strong | salted | {"salted_password": bytes(64)}]) == [0, 0]
    wait_until(lambda: known() == [(1, 4096), (2, 4096)], "both passwords")
    assert alter(deletions=[old]) + alter(deletions=[strong]) == [0, 0]
    wait_until(lambda: known() == 91, "the end of the user")


def test_partitions_come_in_pages(broker, wire):
    for topic in ["paged-a", "paged-b"]:
        Admin(broker).create(topic, 3)
    topics, cursor, pages = [{"name": name} for name in ["paged-b", "paged-a", "paged-c"]], None, []
    while cursor or not pages:
        answer = wire.call("DescribeTopicPartitions", 0, topics=topics, response_partition_limit=2, cursor=cursor)
        pages.append([(it.name, it.error_code, [p.partition_index for p in it.partitions]) for it in answer.topics])
        cursor = answer.next_cursor
    assert pages[:2] == [[("paged-a", 0, [0, 1])], [("paged-a", 0, [2]), ("paged-b", 0, [0])]]
    assert [it for page in pages[2:] for it in page] == [("paged-b", 0, [1, 2]), ("paged-c", 3, [])]


def test_a_user_of_kafkas_tools_logs_in_everywhere_and_needs_the_rights(start_server, tmp_path):
    server = start_server(
        {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
    )

    def login(user, mechanism):
        sasl = {"sasl_mechanism": mechanism, "sasl_username": user, "sasl_password": f"{user}-secret"}
        return sasl | {"security_protocol": "SASL_PLAINTEXT"}

    def put(admin, user):
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 8192)
        result(
            admin.alter_user_scram_credentials([UserScramCredentialUpsertion(user, info, f"{user}-secret".encode())])
        )

    root = Admin(server, **login("root", "PLAIN"))
    server.environment |= {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
    (tmp_path / "password").write_text("an-earlier-secret")
    server.admin("users", "add", "ada", "--new-password-file", tmp_path / "password")
    put(root, "ada")
    root.create("orders")
    server.admin("acl", "add", "ada", "--allow", "write", "--stream", "orders")
    for mechanism in ["SCRAM-SHA-512", "PLAIN"]:
        produce(server, "orders", ["v"], **login("ada", mechanism))
    server.environment |= {"LIFTBRIDGE_USER": "ada", "LIFTBRIDGE_PASSWORD": "ada-secret"}
    assert b"ada" in server.admin("whoami")
    ada = Admin(server, **login("ada", "PLAIN"))
    with pytest.raises(Exception, match="CLUSTER_AUTHORIZATION_FAILED"):
        put(ada, "eve")


def test_kafkas_tools_show_and_change_what_the_command_line_shows(cluster):
    user = ["--entity-type", "users", "--entity-name", "ada"]
    tool("ConfigCommand", cluster, "--alter", *user, "--add-config", "producer_byte_rate=1048576")
    tool("ConfigCommand", cluster, "--alter", *user, "--add-config", "SCRAM-SHA-256=[password=ada-secret]")
    assert b"1MiB" in cluster.b.admin("quotas", "list") and b"ada" in cluster.b.admin("users", "list")
    described = tool("ConfigCommand", cluster, "--describe", "--entity-type", "users")
    assert "producer_byte_rate=1048576" in described and "SCRAM-SHA-256=iterations=4096" in described

    replicas = [
        line.split() for line in tool("MetadataQuorumCommand", cluster, "describe", "--replication").splitlines()
    ]
    assert sorted(it[-1] for it in replicas[1:]) == ["Follower", "Follower", "Leader"]
    assert all(int(it[2]) > 1 for it in replicas[1:])
    features = tool("FeatureCommand", cluster, "describe")
    assert re.search(r"metadata.version.*FinalizedVersionLevel: 4.4-IV2", features) and "group.version" in features


@pytest.mark.full
def test_a_feature_stays_as_it_is_and_a_stopped_voter_shows(cluster):
    assert "was upgraded to 2" in tool("FeatureCommand", cluster, "upgrade", "--feature", "transaction.version=2")
    with pytest.raises(AssertionError, match="cluster upgrade finalize"):
        tool("FeatureCommand", cluster, "downgrade", "--feature", "transaction.version=1")
    cluster.c.stop()
    status = tool("MetadataQuorumCommand", cluster, "describe", "--status")
    assert re.search(r"MaxFollowerLag:\s+[1-9]", status) and status.count('"id"') == 3
