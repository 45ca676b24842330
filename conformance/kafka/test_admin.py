"""Topics, partitions, configs and records, through Kafka's admin client."""

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions

from clients import Admin, code_of, numbered, produce, result, values


def alter(admin, topic, name, value, operation=AlterConfigOpType.SET):
    entry = ConfigEntry(name, value, incremental_operation=operation)
    result(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))


def test_a_topic_is_created_grown_cut_and_deleted(server):
    admin = Admin(server)
    admin.create("orders", 2)
    result(admin.create_partitions([NewPartitions("orders", 3)]))
    assert len(admin.partitions("orders")) == 3
    assert code_of(lambda: result(admin.create_partitions([NewPartitions("orders", 3)]))) == "INVALID_PARTITIONS"
    produce(server, "orders", numbered(range(5)))
    assert result(admin.delete_records([TopicPartition("orders", 0, 3)])).low_watermark == 3
    assert values(server, "orders") == numbered([3, 4])
    result(admin.delete_topics(["orders"]))
    assert admin.partitions("orders") == {}


@pytest.mark.parametrize(
    ("topic", "options", "code"),
    [
        ("there", {}, "TOPIC_ALREADY_EXISTS"),
        ("there", {"replication_factor": 2}, "TOPIC_ALREADY_EXISTS"),
        ("there", {"configs": {"retention.ms": "soon"}}, "TOPIC_ALREADY_EXISTS"),
        ("a b", {}, "TOPIC_EXCEPTION"),
        ("__kafka_groups", {}, "TOPIC_EXCEPTION"),
        ("new", {"replication_factor": 2}, "INVALID_REPLICATION_FACTOR"),
        ("new", {"partitions": 100_000}, "INVALID_PARTITIONS"),
        ("new", {"configs": {"retention.ms": "soon"}}, "INVALID_CONFIG"),
        ("new", {"configs": {"retention": "1"}}, "INVALID_CONFIG"),
    ],
)
def test_an_invalid_topic_gets_kafkas_code(server, topic, options, code):
    admin = Admin(server)
    admin.create("there")
    assert code_of(lambda: admin.create(topic, **options)) == code


def test_configs_are_the_settings_of_the_stream(server):
    admin = Admin(server)
    admin.create("orders", configs={"retention.ms": "60000"})
    assert "1m" in server.admin("streams", "describe", "orders").decode()
    server.admin("streams", "alter", "orders", "--retention-max-age", "2min")
    alter(admin, "orders", "cleanup.policy", "compact", AlterConfigOpType.APPEND)
    alter(admin, "orders", "max.message.bytes", "5000")
    server.kill()
    server.start()
    expected = {"retention.ms": "120000", "cleanup.policy": "compact,delete", "max.message.bytes": "5000"}
    assert expected.items() <= admin.configs("orders").items()
    alter(admin, "orders", "max.message.bytes", None, AlterConfigOpType.DELETE)
    assert admin.configs("orders")["max.message.bytes"] == "1048588"


def test_topics_are_not_created_by_use_if_that_is_off(start_server):
    server = start_server({"kafka.topics.auto.create": "false"})
    refusal = code_of(lambda: produce(server, "typo", ["v"], topic_metadata_propagation_max_ms=10))
    assert refusal in ["UNKNOWN_TOPIC_OR_PART", "_UNKNOWN_TOPIC"] and b"typo" not in server.admin("streams", "list")
