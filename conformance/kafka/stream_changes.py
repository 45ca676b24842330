"""Every command, HTTP route and Kafka call that could change a stream, aimed at the stream with a given name.

The lists are held against what the programs say of themselves. So a new way to name a stream fails the test until it
is added here, either as a change or as harmless.
"""

import json
import os
import re
import zipfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import httpx
from raw_requests import Connection, batch
from server import PLAIN_HTTP

COMMANDS_PAGE = Path(__file__).parents[2] / "docs/reference/commands.md"


@dataclass
class Attempt:
    """A change that was tried. `refusal` is None if it was accepted."""

    name: str
    refusal: str | None


# `@` stands for the name of the stream.
COMMANDS = {
    "streams create": ["@"],
    "streams truncate": ["@ --partition 0 --before 1 --yes", "@ --before 2100-01-01 --yes"],
    "streams delete": ["@ --yes"],
    "streams pause": ["@"],
    "streams set-readonly": ["@"],
    "streams mount": ["orders --from ARCHIVE --as @"],
    "publish": ["@ garbage", "@ garbage --key garbage"],
    "partitions prefer": ["@ 0 b"],
    "partitions elect": ["@ 0 c --yes"],
    "partitions discard": ["@ 0 c --yes"],
    "queues create": ["letters-to-@ --streams orders --dead-letter @", "jobs-of-@ --streams @"],
    "queues alter": ["mail --dead-letter @"],
    "links mirror": ["other orders --as @"],
    "links merge": ["other orders --as @"],
    "links switch": ["@"],
    "links takeover": ["@ --yes"],
    "links rejoin": ["@"],
    "links accept": ["@"],
    "links reset": ["@ --yes"],
    "links strays": ["@ --publish"],
    "restore": ["--from ARCHIVE --streams orders --as @ --yes"],
    "bench publish": ["--stream @ --count 1"],
}
# They only read a stream, name it in a rule or a position, or have a test of their own.
OTHER_COMMANDS = {
    *["streams alter", "partitions assign", "cluster moves cancel"],
    *["streams describe", "subscribe", "export", "partitions explain", "partitions producers", "bench subscribe"],
    *["groups lag", "groups seek", "groups delete", "queues seek", "cursors get", "cursors set", "cursors delete"],
    *["acl add", "acl remove", "acl list", "archive verify", "import", "bridge", "tables create"],
    *["log dump", "log verify", "log stats", "log export", "log repair"],
    # It changes a stream only by the call of `publish`, which is tried above.
    "streams delete-key",
}
# The value for an option of `streams alter`, by the word that stands for it in the manual.
VALUES = {
    "SIZE": ["4KiB"],
    "COUNT": ["1", "9"],
    "TIME": ["1s"],
    "BOOL": ["true", "false"],
    "CODEC": ["zstd"],
    "POLICY": ["never"],
    "NUMBER": ["9"],
    "SUBJECT": ["orders-value"],
}


def described_commands() -> dict[str, str]:
    """The text about each command. A test of `liftbridge-admin` keeps that page equal to its help."""
    parts = re.split(r"^#+ (.*)$", COMMANDS_PAGE.read_text(), flags=re.MULTILINE)
    return dict(zip(parts[1::2], parts[2::2], strict=True))


def alterations() -> Iterator[tuple[str, str]]:
    """Each option of `streams alter` with some values."""
    for option, word, about in re.findall(
        r"^\| `--([a-z-]+) (\w+)` \|(.*)", described_commands()["streams alter"], re.MULTILINE
    ):
        if option == "unset":
            yield from ((option, setting) for setting in re.findall(r"`([a-z-]+)`", about))
        elif word == "WORD":
            yield from ((option, value) for value in re.findall(r"`(\w+)`", about.split("One of")[1]))
        elif option not in {"name", "throttle"}:
            yield from ((option, value) for value in VALUES[word])


def by_commands(server, stream: str, archive: Path) -> Iterator[Attempt]:
    names_stream = re.compile(r"^\| `(STREAMS?|--streams? \w+|--topics \w+|NAME` \| Name of the stream)", re.MULTILINE)
    naming = {command for command, text in described_commands().items() if names_stream.search(text)}
    assert naming - OTHER_COMMANDS - set(COMMANDS) == set(), "these commands name a stream, and are not tried"
    lines = [f"{command} {arguments}" for command, variants in COMMANDS.items() for arguments in variants]
    for line in lines + [f"streams alter @ --{option} {value}" for option, value in alterations()]:
        done = server.try_admin(*line.replace("@", stream).replace("ARCHIVE", str(archive)).split())
        assert "Usage:" not in done.stderr, done.stderr
        yield Attempt(line, done.stderr + done.stdout if done.returncode else None)


def by_routes(server, stream: str) -> Iterator[Attempt]:
    def text(body, kind="text/plain", **query):
        return {"content": body, "headers": {"Content-Type": kind}, "params": query}

    line, publish = b"weather temp=1", "/v1/streams/{stream}/publish"
    settings = [{"settings": {option: value}} for option, value in alterations() if option != "unset"]
    unset = [{"settings": {value: None}} for option, value in alterations() if option == "unset"]
    requests = {
        f"post {publish}": [{"json": {"temp": 1}}],
        f"post {publish}/json": [{"json": {"temp": 1}}],
        f"post {publish}/csv": [text(b"temp\n1\n", "text/csv")],
        f"post {publish}/lineprotocol": [text(line)],
        f"post {publish}/msgpack": [text(b"\x81\xa1t\x01", "application/msgpack")],
        f"post {publish}/msgpack-columnar": [text(b"\x81\xa1t\x91\x01", "application/msgpack")],
        f"post {publish}/raw": [text(b"garbage", "application/octet-stream")],
        "post /api/v2/write": [text(line, bucket=stream)],
        "post /write": [text(line, db=stream)],
        "post /api/v3/write_lp": [text(line, db=stream)],
        "post /query": [{"params": {"q": f'DROP DATABASE "{stream}"'}}],
        "post /v1/streams": [{"json": {"name": stream}}],
        "patch /v1/streams/{stream}": [
            {"json": it} for it in [{"partitions": 9}, {"readonly": True}, *settings, *unset]
        ],
        "delete /v1/streams/{stream}": [{}],
        "post /v1/streams/{stream}/empty": [{}],
        "post /v1/queues": [{"json": {"name": "letters", "streams": ["orders"], "settings": {"dead-letter": stream}}}],
        "patch /v1/queues/{queue}": [{"json": {"settings": {"dead-letter": stream}}}],
    }
    with httpx.Client(base_url=server.url, **PLAIN_HTTP) as client:
        paths = client.get("/openapi.json").json()["paths"]
        routes = {
            f"{method} {path}"
            for path in paths
            for method in paths[path]
            if method not in {"get", "head", "parameters"}
        }
        others = {route for route in routes if re.search("/v1/((groups|queues|auth)/|moves|balancing|tables)", route)}
        assert routes == others | set(requests), "these routes are not tried"
        for route, variants in requests.items():
            method, path = route.split()
            for request in variants:
                answer = client.request(method, path.format(stream=stream, queue="mail"), **request)
                is_refused = answer.is_error or '"error"' in answer.text
                name = f"{route} {json.dumps(request['json'])}" if method == "patch" else route
                yield Attempt(name, answer.text if is_refused else None)


TOPIC = 2
TOPIC_CONFIGS = {
    "cleanup.policy": "delete",
    "retention.ms": "1",
    "retention.bytes": "1",
    "min.insync.replicas": "9",
    "max.message.bytes": "1",
    "message.timestamp.type": "CreateTime",
    "delete.retention.ms": "0",
    "segment.ms": "1000",
    "compression.type": "zstd",
}
# They only read a topic, name it in a rule or a position, or have a test of their own.
OTHER_CALLS = {
    *["AlterPartitionReassignments", "ListPartitionReassignments"],
    *[
        "Fetch",
        "ListOffsets",
        "Metadata",
        "OffsetForLeaderEpoch",
        "DescribeConfigs",
        "DescribeLogDirs",
        "DescribeQuorum",
    ],
    *["DescribeProducers", "DescribeTopicPartitions", "CreateAcls", "OffsetCommit", "OffsetFetch", "OffsetDelete"],
    *["TxnOffsetCommit", "ConsumerGroupHeartbeat", "ShareGroupHeartbeat", "ShareFetch", "ShareAcknowledge"],
    *["DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets"],
}


def calls_that_name_a_topic(connection: Connection) -> set[str]:
    served = {it.api_key for it in connection.call("ApiVersions", 0).api_keys}
    [jar] = Path(os.environ["KAFKA_JARS"]).glob("kafka-clients-*.jar")
    schemas = {it.name: it.read_text() for it in zipfile.Path(jar, "common/message/").iterdir() if "Request" in it.name}
    return {
        name.removesuffix("Request.json")
        for name, schema in schemas.items()
        if (key := re.search(r'"apiKey":\s*(\d+)', schema)) and int(key[1]) in served
        if re.search(r'"topicName"|"TopicId"|"ResourceName"', schema)
    }


def kafka_requests(connection: Connection, topic: str) -> Iterator[tuple[str, int, dict]]:
    def resource(name, value, **more):
        return [{"resource_type": TOPIC, "resource_name": topic, "configs": [{"name": name, "value": value, **more}]}]

    records = [{"index": 0, "records": batch([(0, b"garbage", b"garbage")])}]
    yield "Produce", 7, {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": topic, "partition_data": records}]}
    yield "CreateTopics", 4, {"topics": [{"name": topic, "num_partitions": 1, "replication_factor": 1}]}
    yield "CreatePartitions", 1, {"topics": [{"name": topic, "count": 9, "assignments": None}]}
    yield "DeleteRecords", 1, {"topics": [{"name": topic, "partitions": [{"partition_index": 0, "offset": -1}]}]}
    yield "DeleteTopics", 5, {"topic_names": [topic]}
    [described] = connection.call("Metadata", 12, topics=[{"name": topic}]).topics
    yield "DeleteTopics", 6, {"topics": [{"name": None, "topic_id": described.topic_id}]}
    for election_type in [0, 1]:
        elect = {"election_type": election_type, "topic_partitions": [{"topic": topic, "partitions": [0]}]}
        yield "ElectLeaders", 2, elect
    for name, value in TOPIC_CONFIGS.items():
        yield "AlterConfigs", 1, {"resources": resource(name, value)}
        yield "IncrementalAlterConfigs", 1, {"resources": resource(name, value, config_operation=0)}
        yield "IncrementalAlterConfigs", 1, {"resources": resource(name, None, config_operation=1)}
    opened = connection.call("InitProducerId", 1, transactional_id="intruder", transaction_timeout_ms=1000)
    join = {"transactional_id": "intruder", "producer_id": opened.producer_id, "producer_epoch": opened.producer_epoch}
    join["topics"] = [{"name": topic, "partitions": [0]}]
    yield "AddPartitionsToTxn", 3, {f"v3_and_below_{name}": value for name, value in join.items()}


def by_kafka(server, stream: str) -> Iterator[Attempt]:
    with closing(Connection(server.address)) as connection:
        tried = set()
        for call, version, fields in kafka_requests(connection, stream):
            tried.add(call)
            response = repr(connection.call(call, version, **fields))
            name = f"{call} {fields['resources'][0]['configs'][0]}" if "resources" in fields else call
            yield Attempt(name, response if re.search(r"error_code=[1-9]", response) else None)
        assert calls_that_name_a_topic(connection) - OTHER_CALLS == tried, "these calls are not tried"
