"""MirrorMaker 2 copies topics with their configs from Kafka to Liftbridge, and back."""

import pytest
from brokers import background, java, tool, write_properties
from clients import Admin, numbered, produce, result, values
from confluent_kafka.admin import ConfigResource
from server import DEADLINE, wait_until


def start_mirror_maker(cleanup, folder, kafka, liftbridge):
    internal_topics = ["checkpoints.topic", "heartbeats.topic", "offset-syncs.topic"]
    internal_topics += ["offset.storage", "status.storage", "config.storage"]
    properties = {
        "clusters": "kafka,liftbridge",
        "kafka.bootstrap.servers": kafka.address,
        "liftbridge.bootstrap.servers": liftbridge.address,
        "kafka->liftbridge.enabled": "true",
        "kafka->liftbridge.topics": "moving-in",
        "liftbridge->kafka.enabled": "true",
        "liftbridge->kafka.topics": "moving-back",
        "replication.factor": 1,
        "sync.topic.acls.enabled": "false",
        "sync.topic.configs.interval.seconds": 1,
    }
    properties |= {f"{topic}.replication.factor": 1 for topic in internal_topics}
    file = write_properties(folder / "mirror-maker.properties", properties)
    background(cleanup, java("org.apache.kafka.connect.mirror.MirrorMaker", file), folder / "mirror-maker.log")


def check_copy(source, topic, target, copy):
    admin = Admin(target)
    wait_until(lambda: copy in admin.list_topics(timeout=DEADLINE).topics, f"the topic {copy}")
    assert len(admin.partitions(copy)) == 3
    wait_until(lambda: values(target, copy, 2) == numbered(range(10)), f"the records of {copy}")
    assert admin.configs(copy)["cleanup.policy"] == "compact"
    tool("ConfigCommand", source, "--alter", "--topic", topic, "--add-config", "segment.ms=77777")
    wait_until(lambda: admin.configs(copy)["segment.ms"] == "77777", f"the later change in {copy}")


@pytest.mark.full
def test_topics_keep_their_configs_in_both_directions(kafka, server, cleanup, tmp_path):
    for broker, topic in [(kafka, "moving-in"), (server, "moving-back")]:
        Admin(broker).create(topic, 3, {"cleanup.policy": "compact"})
        produce(broker, topic, [{"key": value, "value": value, "partition": 2} for value in numbered(range(10))])
    server.admin("streams", "alter", "moving-back", "--schema-check", "id", "--segment-max-bytes", "64KiB")
    start_mirror_maker(cleanup, tmp_path, kafka, server)
    check_copy(kafka, "moving-in", server, "kafka.moving-in")
    check_copy(server, "moving-back", kafka, "liftbridge.moving-back")


@pytest.mark.full
def test_kafka_takes_each_config_that_is_not_shown_as_read_only(kafka, server):
    server.create("plain")
    admin = Admin(server)
    entries = result(admin.describe_configs([ConfigResource("topic", "plain")])).values()
    writable = {it.name: it.value for it in entries if not it.is_read_only}
    assert {"cleanup.policy", "retention.ms", "segment.bytes"} <= set(writable)
    Admin(kafka).create("with-all-configs", configs=writable)


@pytest.mark.full
def test_kafkas_tool_sets_shows_and_deletes_our_own_configs(server):
    def configs(*arguments):
        return tool("ConfigCommand", server, "--topic", "orders", *arguments)

    server.create("orders")
    configs("--alter", "--add-config", "liftbridge.schema.check=id")
    assert "liftbridge.schema.check=id" in configs("--describe")
    configs("--alter", "--delete-config", "liftbridge.schema.check")
    assert "liftbridge.schema.check" not in configs("--describe")
