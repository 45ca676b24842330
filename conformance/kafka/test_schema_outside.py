"""Checks with an outside registry, also while it does not answer, and imports from one."""

import json
import signal
from contextlib import contextmanager
from pathlib import Path

import pytest
from brokers import QUICK, background
from clients import config, produce, read, values
from confluent_kafka import Producer
from libraries import installed
from listeners import GOOD, LISTENERS, WITH_NATS, assert_checked, by_curl
from parts import free_port
from registries import (
    ORDER,
    TYPES,
    WHOLE_ORDER,
    Registry,
    create_checked,
    curl,
    decoded,
    deserialized,
    framed,
    record,
)
from server import DEADLINE, run
from stand_ins import StandIn, serve

HERE = Path(__file__).parent
NEWER_ORDER = record("shop.Order", id="int", address=WHOLE_ORDER["fields"][1]["type"], note=("string", ""))


@pytest.fixture
def liftbridge(new_server):
    server = new_server()
    address = server.reserve_address()
    server.configure({"schemas.listen": address})
    server.start()
    return f"http://{address}", server.process


@pytest.fixture
def apicurio(cleanup, tmp_path):
    maven = ["mvn", "--batch-mode", "dependency:copy-dependencies", "-DoutputDirectory=.", "-Dmdep.stripVersion"]
    directory = installed(HERE / "apicurio/pom.xml", maven, ["tar", "xzf", "apicurio-registry-app-all.tar.gz"])
    [jar], port = directory.rglob("*-runner.jar"), free_port(cleanup)
    command = ["java", *QUICK, "-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={port}", "-jar", jar]
    process = background(cleanup, command, tmp_path / "apicurio.log", "Listening on")
    return f"http://127.0.0.1:{port}/apis/ccompat/v6", process


@pytest.fixture
def srfake(cleanup, tmp_path):
    run("go", "build", "-o", tmp_path / "registry", "./registry", cwd=HERE / "go")
    address = f"127.0.0.1:{free_port(cleanup)}"
    return f"http://{address}", background(
        cleanup, [tmp_path / "registry", "serve", address], tmp_path / "log", "ready"
    )


@contextmanager
def stopped(process):
    """The program keeps its memory and its port, and answers nothing."""
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)


OTHERS = [pytest.param(name, kind, marks=pytest.mark.full) for name in ["apicurio", "srfake"] for kind in TYPES]


@pytest.mark.parametrize(("name", "kind"), [("liftbridge", "PROTOBUF"), *OTHERS])
def test_each_listener_checks_by_the_outside_registry(request, cleanup, start_server, name, kind):
    url, _ = request.getfixturevalue(name)
    schema_id = Registry(cleanup, url).register_order(kind)
    server = start_server(WITH_NATS | {"schemas.registry": url})
    create_checked(server)
    assert_checked(server, LISTENERS, kind, schema_id)
    assert by_curl(server, [framed(99, GOOD[kind])]) != [None]
    status, answer = curl(f"{server.url}/v1/streams/orders/publish/json", GOOD["JSON"])
    assert (status, answer.get("schema_id")) == (200, schema_id), answer
    assert [it.get("json") for it in decoded(server)] == [ORDER] * (2 * len(LISTENERS) + 1)
    answer = Registry(cleanup, server.url).http.get("/subjects")
    assert answer.status_code == 404 and url in answer.text


def test_the_registrys_own_port_has_nothing_else(cleanup, liftbridge):
    registry = Registry(cleanup, liftbridge[0])
    assert (registry.get("/"), registry.get("/subjects")) == ({}, [])
    assert [registry.http.get(it).status_code for it in ["/v1/streams", "/metrics"]] == [404, 404]


@pytest.mark.full
@pytest.mark.parametrize("name", ["liftbridge", "apicurio", "srfake"])
def test_known_ids_pass_during_an_outage_and_a_new_one_waits(request, cleanup, start_server, name):
    url, process = request.getfixturevalue(name)
    registry, server = Registry(cleanup, url), start_server({"schemas.registry": url})
    create_checked(server)
    known = framed(registry.register("orders-value", WHOLE_ORDER), GOOD["AVRO"])
    produce(server, "orders", [known])
    new = framed(registry.register("orders-value", NEWER_ORDER), GOOD["AVRO"] + b"\0")
    producer, errors = Producer(config(server, enable_idempotence=True)), []
    with stopped(process):
        produce(server, "orders", [known])
        for value in [new, known]:
            producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
        assert curl(f"{server.url}/v1/streams/orders/publish/raw", new)[0] == 503
        assert (producer.flush(0), values(server, "orders")) == (2, [known, known])
    assert (producer.flush(DEADLINE), errors) == (0, [None, None])
    assert values(server, "orders") == [known, known, new, known]


@pytest.mark.full
@pytest.mark.parametrize("name", ["liftbridge", "apicurio"])
def test_an_import_keeps_the_ids_and_old_messages_decode(request, cleanup, server, name):
    url, _ = request.getfixturevalue(name)
    source, ours = Registry(cleanup, url), Registry(cleanup, server.url)
    # A gap in the ids, which counting from 1 would close.
    source.register("gone", '"int"')
    source.call("DELETE", "/subjects/gone")
    for kind in TYPES:
        server.create(kind)
        produce(server, kind, [framed(source.register_order(kind, f"{kind}-value"), GOOD[kind])])
    for schema in [WHOLE_ORDER, NEWER_ORDER]:
        source.register("orders-value", schema)
    source.call("PUT", "/config/orders-value", {"compatibility": "FULL"})

    def ids(registry):
        paths = [f"/subjects/{subject}/versions" for subject in registry.get("/subjects")]
        return {(it, number): registry.get(f"{it}/{number}")["id"] for it in paths for number in registry.get(it)}

    for _ in range(2):
        server.admin("schemas", "import", url)
        assert ids(ours) == ids(source)
    assert ours.get("/config/orders-value")["compatibilityLevel"] == "FULL"
    for kind in TYPES:
        assert [it.get("json") for it in decoded(server, kind)] == [ORDER]
        assert deserialized(server.url, kind, read(server, kind)) == [ORDER]
    assert ours.register("new", '"long"') > max(ids(source).values())


# For each context: a message with the id 1, and its value. It fits the schema of no other context.
IN_CONTEXT = {
    "": (framed(1, b"\x0e"), {"count": 7}),
    ":.prod:": (framed(1, b"\x04ab"), {"city": "ab"}),
    ":.test:": (framed(1, b"\x01\x0e"), {"box": {"is_open": True, "size": 7}}),
}


@pytest.fixture
def with_contexts(cleanup):
    """The id 1 means another schema in each context. So does the reference to `box`."""
    registry, box = StandIn(), [{"name": "Box", "subject": "box", "version": 1}]
    registry.add("orders-value", 1, record("Order", count="int"))
    registry.add("box", 2, record("Box", label="string"))
    registry.add(":.prod:orders-value", 1, record("Order", city="string"))
    registry.add(":.prod:others-value", 2, record("Other", city="string"))
    registry.add(":.test:orders-value", 1, record("Order", box="Box"), references=box)
    registry.add(":.test:box", 2, record("Box", is_open="boolean", size="int"))
    return serve(cleanup, registry)


def assert_goes_by_context(server, stream, context):
    url, (message, value) = f"{server.url}/v1/streams/{stream}/publish", IN_CONTEXT[context]
    answers = {name: curl(f"{url}/raw", it) for name, (it, _) in IN_CONTEXT.items()}
    assert {name: it[0] for name, it in answers.items()} == dict.fromkeys(IN_CONTEXT, 400) | {context: 200}, answers
    assert curl(f"{url}/raw", framed(2, b"\x04ab"))[0] == 400
    status, answer = curl(f"{url}/json", json.dumps(value).encode())
    assert (status, answer.get("schema_id")) == (200, 1), answer
    assert values(server, stream) == [message] * 2
    assert [it.get("json") for it in decoded(server, stream)] == [value] * 2


@pytest.mark.parametrize("context", [".prod", ".test"])
def test_the_address_may_name_a_context(start_server, with_contexts, context):
    server = start_server({"schemas.registry": f"{with_contexts}/contexts/{context}"})
    create_checked(server, "qualified", "full", "--schema-subject", f":{context}:orders-value")
    create_checked(server)
    for stream in ["qualified", "orders"]:
        assert_goes_by_context(server, stream, f":{context}:")


@pytest.mark.full
def test_each_stream_goes_by_the_context_of_its_subject(start_server, with_contexts):
    server = start_server({"schemas.registry": with_contexts})
    for number, context in enumerate(["", ":.prod:", ":.test:", ""]):
        create_checked(server, f"orders-{number}", "full", "--schema-subject", f"{context}orders-value")
        assert_goes_by_context(server, f"orders-{number}", context)


def test_values_and_keys_keep_their_contexts_without_a_check(start_server, cleanup):
    registry = StandIn()
    for context, field in [("", "age"), (":.prod:", "cents"), (":.test:", "id")]:
        registry.add(f"{context}orders-key", 1, record("Order", **{field: "int"}))
    server = start_server({"schemas.registry": serve(cleanup, registry)})
    subjects = ["--schema-subject", ":.prod:%-value", "--schema-key-subject", ":.test:%-key"]
    create_checked(server, "orders", "off", *subjects)
    five = framed(1, b"\x0a").decode()
    message = json.dumps({"key": five, "value": five}).encode()
    assert curl(f"{server.url}/v1/streams/orders/publish/json?as=messages", message)[0] == 200
    assert [(it["key_json"], it["json"]) for it in decoded(server, "orders")] == [({"id": 5}, {"cents": 5})]
