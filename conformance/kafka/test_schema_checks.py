"""Streams that check schemas, and who may see and change a schema."""

import asyncio
import json
from contextlib import suppress

import httpx
import nats
import pytest
from clients import Admin, code_of, produce, values
from listeners import GOOD, LISTENERS, WITH_NATS, WRONG, assert_checked, by_curl, by_java, by_nats, nats_url
from nats.errors import NoRespondersError
from registries import ORDER, TYPES, WHOLE_ORDER, Registry, body, create_checked, curl, decoded, framed, record
from server import PLAIN_HTTP, run, wait_until


@pytest.fixture
def registry(cleanup, server):
    return Registry(cleanup, server.url)


@pytest.mark.parametrize("kind", ["AVRO", *(pytest.param(it, marks=pytest.mark.full) for it in ["PROTOBUF", "JSON"])])
def test_each_listener_refuses_a_wrong_message_and_stores_the_next(cleanup, start_server, kind):
    server = start_server(WITH_NATS)
    create_checked(server)
    assert_checked(server, LISTENERS, kind, Registry(cleanup, server.url).register_order(kind))


@pytest.mark.full
@pytest.mark.parametrize("kind", TYPES)
def test_javas_producer_learns_the_field_and_goes_on(server, registry, kind):
    create_checked(server)
    assert_checked(server, [by_java], kind, registry.register_order(kind))


@pytest.mark.full
def test_a_message_from_an_attached_nats_server_is_checked(cleanup, start_server):
    """The endpoint of a second server stands for nats-server."""
    endpoint = start_server(WITH_NATS | {"clustering.namespace": "other"})
    server = start_server({"nats.servers": nats_url(endpoint)})
    create_checked(server)
    schema_id = Registry(cleanup, server.url).register_order("AVRO")

    def refusal():
        with suppress(NoRespondersError):
            return by_nats(server, [b"{}"])[0]

    assert "not with a schema id" in wait_until(refusal, "the stream's subscription")
    assert_checked(server, [by_nats], "AVRO", schema_id)


@pytest.mark.full
def test_large_messages_from_an_attached_nats_server_wait_for_their_check(cleanup, start_server):
    endpoint = start_server(WITH_NATS | {"clustering.namespace": "other"})
    server = start_server({"nats.servers": nats_url(endpoint)})
    create_checked(server, "orders", "plain")
    Registry(cleanup, server.url).register("orders-value", '{"type": "array"}', "JSON")

    def is_stored():
        with suppress(NoRespondersError):
            return by_nats(server, [b"[]"]) == [None]

    async def send_without_acks():
        async with await nats.connect(nats_url(server)) as client:
            for _ in range(60):
                await client.publish("orders", json.dumps(["abcdef"] * 10_000).encode())
            await client.flush()

    wait_until(is_stored, "the stream's subscription")
    asyncio.run(send_without_acks())
    wait_until(lambda: len(decoded(server)) == 61, "all messages")


def test_a_value_must_name_a_live_version_of_the_streams_subject(server, registry):
    """The topic is made with Confluent's name for the check, which does not look behind the id."""
    Admin(server).create("orders", configs={"confluent.value.schema.validation": "true"})
    assert Admin(server).configs("orders")["liftbridge.schema.check"] == "id"
    ours, foreign = registry.register("orders-value", WHOLE_ORDER), registry.register("other-value", '"int"')
    sent = [framed(ours, WRONG["AVRO"]), framed(foreign, b"\2"), framed(99, b"\2"), b"{}"]
    passed, *refusals = by_curl(server, sent)
    assert passed is None and all(refusals) and "not with a schema id" in refusals[-1]
    produce(server, "orders", [{"key": "a tombstone", "value": None}])
    registry.call("DELETE", "/subjects/orders-value/versions/1")
    wait_until(lambda: by_curl(server, sent[:1]) != [None], "the refusal of a deleted version")


@pytest.mark.full
def test_one_wrong_record_refuses_its_batch_and_one_bad_row_its_body(server, registry):
    create_checked(server)
    schema_id = registry.register("orders-value", WHOLE_ORDER)
    batch = [framed(schema_id, it["AVRO"]) for it in [GOOD, WRONG, GOOD]]
    assert code_of(lambda: produce(server, "orders", batch, linger_ms=60000, batch_num_messages=3)) in {
        "INVALID_RECORD",
        "_INVALID_DIFFERENT_RECORD",
    }
    url = f"{server.url}/v1/streams/orders/publish/csv"
    rows = "id,address.city,address.zip\n7,Zürich,8001\n1.5,Bern,3001\n".encode()
    status, answer = curl(url, rows)
    assert (status, answer["code"], answer["line"], answer["column"]) == (400, "bad_row", 3, "id")
    assert values(server, "orders") == []
    status, answer = curl(f"{url}?bad_rows=skip", rows)
    assert (status, answer["published"], answer["refused"]["count"]) == (200, 1, 1)
    assert values(server, "orders") == batch[:1]


@pytest.mark.full
def test_plain_checks_json_without_an_id(server, registry):
    create_checked(server, "orders", "plain")
    registry.register_order("JSON")
    passed, refusal = by_curl(server, [GOOD["JSON"], WRONG["JSON"]])
    assert passed is None and "`address.zip`" in refusal
    assert server.rows("orders") == [ORDER]


@pytest.mark.full
def test_count_stores_a_wrong_message_and_a_read_passes_it(server, registry):
    create_checked(server, "orders", "full", "--schema-failures", "count")
    schema_id = registry.register("orders-value", WHOLE_ORDER)
    produce(server, "orders", [framed(schema_id, WRONG["AVRO"]), framed(schema_id, GOOD["AVRO"])])
    wrong, good = decoded(server)
    assert wrong["decode_error"] and "value_base64" in wrong and good["json"] == ORDER
    assert "Zürich" not in server.logged()


def test_a_reader_of_one_stream_sees_no_other_schema(cleanup, start_server):
    access = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
    server = start_server(access)
    admin = [server.programs / "liftbridge-admin", "--local", server.directory / "data"]
    for user, right in [("ada", "read"), ("bob", "write")]:
        run(*admin, "users", "add", user, input=f"{user}-secret".encode())
        run(*admin, "acl", "add", user, "--allow", right, "--stream", "orders")
    run(*admin, "streams", "create", "orders")
    root, ada, bob = (Registry(cleanup, server.url, auth=(it, f"{it}-secret")) for it in ["root", "ada", "bob"])
    ours = bob.register("orders-value", WHOLE_ORDER)
    hidden = root.register("salaries-value", record("Salary", bonus="int"))
    assert root.register("salaries-key", WHOLE_ORDER) == ours
    guid = root.get("/subjects/salaries-value/versions/1")["guid"]

    assert ada.get("/subjects") == ada.get(f"/schemas/ids/{ours}/subjects") == ["orders-value"]
    assert ada.get(f"/schemas/ids/{ours}/versions") == [{"subject": "orders-value", "version": 1}]
    assert [it["subject"] for it in ada.get("/schemas?deleted=true")] == ["orders-value"]
    for path in [f"ids/{hidden}{it}" for it in ["", "/schema", "/subjects", "/versions"]] + [f"guids/{guid}"]:
        assert ada.error("GET", f"/schemas/{path}") == 40403, path
    salary = body(record("Salary", bonus="int"))
    borrowed = body('"Salary"', references=[{"name": "Salary", "subject": "salaries-value", "version": 1}])
    for user, method, path, content in [
        (ada, "GET", "/subjects/salaries-value/versions/1", None),
        (ada, "POST", "/subjects/salaries-value", salary),
        (ada, "POST", "/compatibility/subjects/salaries-value/versions/1", salary),
        (ada, "POST", "/subjects/orders-key/versions", salary),
        (bob, "POST", "/subjects/salaries-value/versions", salary),
        (bob, "DELETE", "/subjects/orders-value", None),
        (bob, "PUT", "/config/orders-value", {"compatibility": "NONE"}),
        (bob, "PUT", "/mode", {"mode": "READONLY"}),
    ]:
        assert user.http.request(method, path, json=content).status_code == 403, path
    assert bob.error("POST", "/subjects/orders-key/versions", borrowed)
    assert httpx.get(f"{server.url}/subjects", **PLAIN_HTTP).status_code == 401

    url = f"{server.url}/v1/streams/orders/publish/raw"
    assert curl(url, framed(hidden, b"\2"), "--user", "bob:bob-secret")[0] == 200
    [item] = decoded(server, auth=("ada", "ada-secret"))
    assert item["decode_error"] and "bonus" not in json.dumps(item)
    assert decoded(server, auth=("root", "root-secret"))[0]["json"] == {"bonus": 1}
