"""Clients in Node.js, Java and Go with our registry, and a registry of three servers whose leader is killed."""

import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import httpx
import pytest
from brokers import QUICK
from clients import produce, read
from confluent_kafka.schema_registry import header_schema_id_serializer
from google.protobuf import descriptor_pb2
from libraries import installed
from registries import (
    ORDER,
    ORDERS,
    TYPES,
    WHOLE_ORDER,
    Registry,
    body,
    create_checked,
    deserialized,
    pool,
    record,
    references,
    serializer,
)
from server import run, wait_until

pytestmark = pytest.mark.full

HERE = Path(__file__).parent


def flink_avro(source, *arguments, **options):
    """Runs a program of `flink_avro`, and returns its lines."""
    maven = ["mvn", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=jars"]
    jars = installed(HERE / "flink_avro/pom.xml", maven) / "jars"
    command = ["java", *QUICK, "-cp", f"{jars}/*", HERE / "flink_avro" / source, *arguments]
    return run(*command, **options).decode().splitlines()


@pytest.mark.parametrize(("client", "kind"), [*(("confluent", it) for it in TYPES), ("kafkajs", "AVRO")])
def test_node_and_python_read_each_other(cleanup, server, client, kind):
    npm = ["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund"]
    environment = os.environ | {"NODE_PATH": str(installed(HERE / "registry_node/package.json", npm) / "node_modules")}
    registry = Registry(cleanup, server.url)
    registry.register_order(kind)
    create_checked(server)
    ways = [{}, {"schema_id_serializer": header_schema_id_serializer}][: 2 if client == "confluent" else 1]
    produce(server, "orders", [serializer(server.url, kind, **way)(ORDER) for way in ways])

    files = descriptor_pb2.FileDescriptorSet()
    for name in ["address.proto", "order.proto"]:
        pool().FindFileByName(name).CopyToProto(files.file.add())
    task = {"kind": kind, "schema": ORDERS[kind], "references": references(kind), "order": ORDER}
    task["descriptors"] = files.SerializeToString().hex()
    task["messages"] = [
        {"value": it.value().hex(), "headers": {name: value.hex() for name, value in it.headers() or []}}
        for it in read(server, "orders")
    ]
    command = ["node", HERE / "registry_node/exchange.js", client, server.url]
    answer = json.loads(run(*command, input=json.dumps(task).encode(), env=environment))
    assert answer["read"] == [ORDER] * len(ways)

    def unpacked(value, headers):
        return {"value": bytes.fromhex(value), "headers": {name: bytes.fromhex(it) for name, it in headers.items()}}

    produce(server, "orders", [unpacked(**it) for it in answer["written"]])
    assert deserialized(server.url, kind, read(server, "orders")) == [ORDER] * (2 * len(ways) + 1)
    assert registry.get("/subjects/orders-value/versions") == [1]


def test_flinks_format_and_python_read_each_other(cleanup, server):
    Registry(cleanup, server.url).register_order("AVRO")
    create_checked(server)
    sent = serializer(server.url, "AVRO")(ORDER)["value"]
    order, written = flink_avro("Format.java", server.url, json.dumps(WHOLE_ORDER), sent.hex())
    produce(server, "orders", [sent, bytes.fromhex(written)])
    assert [json.loads(order), *deserialized(server.url, "AVRO", read(server, "orders"))] == [ORDER] * 3


def test_franz_go_makes_its_calls(server):
    run("go", "run", "./registry", "call", server.url, cwd=HERE / "go")


def test_each_answered_id_is_at_once_on_every_server(cleanup, cluster):
    registries, ids = [Registry(cleanup, it.url) for it in cluster], {}

    def schema(number):
        return record(f"Record{number}", id="int")

    def answer(registry, method, path, content=None):
        """None from a server that is down, or that says it cannot know."""
        with suppress(httpx.TransportError):
            found = registry.http.request(method, path, json=content)
            assert found.status_code in (200, 503), f"{method} {path}: {found.text}"
            return found.json() if found.is_success else None

    def register(number):
        call = registries[number % 3], "POST", f"/subjects/s{number}/versions", body(schema(number))
        ids[number] = wait_until(lambda: answer(*call), "a registration")["id"]
        for registry in registries:
            assert answer(registry, "GET", f"/schemas/ids/{ids[number]}/schema") in (schema(number), None)

    with ThreadPoolExecutor(6) as threads:
        registrations = [threads.submit(register, number) for number in range(1000)]
        for count in [300, 600]:
            registrations[count].result()
            leader = cluster.servers[leader_of_schemas(cluster.a)]
            leader.kill()
            # The threads that use the killed server wait for it, and soon that is all of them.
            other = registries[next(index for index, it in enumerate(cluster) if it is not leader)]
            call = other, "POST", f"/subjects/without-{count}/versions", body('"int"')
            wait_until(lambda call=call: answer(*call), "a registration by the other two")
            leader.start()
            cluster.wait_until_whole()
        for it in registrations:
            it.result()
    assert len(set(ids.values())) == 1000
    wanted = {f"s{number}": (schema_id, 1, schema(number)) for number, schema_id in ids.items()}
    for registry in registries:
        listed = registry.get("/schemas?subjectPrefix=s")
        assert {it["subject"]: (it["id"], it["version"], json.loads(it["schema"])) for it in listed} == wanted


def leader_of_schemas(server):
    return server.shown("streams", "describe", "__schemas")["partitions"][0]["leader"]
