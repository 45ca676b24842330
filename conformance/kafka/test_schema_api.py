"""The calls of Confluent's REST API, and their error codes."""

import json

import pytest
from registries import ADDRESSES, Registry, body, closed, record, references

V1 = record("Order", id="int")
V2 = record("Order", id="int", note=("string", ""))
INCOMPATIBLE = record("Order", id="int", zip="string")
ORDERS = "/subjects/orders-value"


@pytest.fixture
def registry(cleanup, server):
    """`orders-value` has two versions, with the ids 1 and 2."""
    registry = Registry(cleanup, server.url)
    assert [registry.register("orders-value", it) for it in [V1, V2]] == [1, 2]
    return registry


def test_schemas_are_found_by_id_guid_version_and_text(registry):
    assert registry.register("a/b c", V1) == 1
    found = registry.get(f"{ORDERS}/versions/2")
    assert [found.get(it) for it in ["subject", "version", "id", "schemaType"]] == ["orders-value", 2, 2, None]
    assert json.loads(found["schema"]) == V2
    assert registry.get(f"{ORDERS}/versions/latest") == registry.get(f"{ORDERS}/versions/-1?unknown=1") == found
    for path in ["/schemas/ids/2", "/schemas/ids/2?subject=orders-value", f"/schemas/guids/{found['guid']}"]:
        assert registry.get(path)["schema"] == found["schema"]
    assert registry.get("/schemas/ids/2/schema") == registry.get(f"{ORDERS}/versions/2/schema") == V2
    respelled = {"fields": [{"type": {"type": "int"}, "name": "id"}], "name": "Order", "type": "record"}
    assert registry.call("POST", f"{ORDERS}?normalize=False", body(respelled))["version"] == 1
    assert registry.get("/subjects") == sorted(registry.get("/schemas/ids/1/subjects")) == ["a/b c", "orders-value"]
    assert registry.get("/schemas/ids/2/versions") == [{"subject": "orders-value", "version": 2}]
    assert registry.get("/subjects/a%2Fb%20c/versions") == [1]
    for query in ["subjectPrefix=ord", "offset=1&limit=1"]:
        assert registry.get(f"/subjects?{query}") == ["orders-value"]
    assert [it["version"] for it in registry.get("/schemas?subjectPrefix=ord")] == [1, 2]
    assert [it["version"] for it in registry.get("/schemas?subjectPrefix=ord&latestOnly=true")] == [2]
    assert sorted(registry.get("/schemas/types")) == ["AVRO", "JSON", "PROTOBUF"]
    assert (registry.get("/contexts"), registry.get("/associations/resources/-/orders")) == (["."], [])
    assert registry.get("/v1/metadata/id")


def test_each_mistake_has_its_code(registry):
    missing = body('"A"', references=[{"name": "A", "subject": "none", "version": 1}])
    calls = [
        (40401, "GET", "/subjects/none/versions", None),
        (40401, "GET", "/subjects/none/versions/1", None),
        (40401, "POST", "/subjects/none", body(V1)),
        (40401, "DELETE", "/subjects/none", None),
        (40402, "GET", f"{ORDERS}/versions/3", None),
        (40402, "POST", "/compatibility/subjects/orders-value/versions/3", body(V1)),
        (40403, "GET", "/schemas/ids/3", None),
        (40403, "POST", ORDERS, body(INCOMPATIBLE)),
        (40408, "GET", "/config/orders-value", None),
        (40901, "POST", f"{ORDERS}/versions", body(INCOMPATIBLE)),
        (42201, "POST", "/subjects/new/versions", body("{")),
        (42201, "POST", "/subjects/new/versions", body("message {", "PROTOBUF")),
        (42201, "POST", "/subjects/new/versions", body('syntax = "proto3"; import "none.proto";', "PROTOBUF")),
        (42201, "POST", "/subjects/new/versions", body({"type": 5}, "JSON")),
        (42201, "POST", "/subjects/new/versions", body({"$ref": "none.json"}, "JSON")),
        (42201, "POST", "/subjects/new/versions", body(V1 | {"doc": "x" * 512 * 1024})),
        (42201, "POST", "/subjects/new/versions", missing),
        (42202, "GET", f"{ORDERS}/versions/0", None),
        (42202, "GET", f"{ORDERS}/versions/first", None),
        (42203, "PUT", "/config", {"compatibility": "SIDEWAYS"}),
        (42204, "PUT", "/mode", {"mode": "ASLEEP"}),
        (42205, "POST", "/subjects/new/versions", body(INCOMPATIBLE, id=50, version=1)),
        (42208, "POST", "/subjects/:.context:new/versions", body(V1)),
        (42208, "POST", f"/subjects/{'x' * 256}/versions", body(V1)),
    ]
    assert [(registry.error(*call), *call[:2]) for _, *call in calls] == [it[:3] for it in calls]
    assert registry.get("/subjects") == ["orders-value"]


@pytest.mark.full
def test_any_json_is_taken_and_metadata_comes_back(registry):
    nulls = {"schema": json.dumps(V1), "schemaType": None, "references": None, "metadata": None, "id": None, "new": 1}
    for media in [None, "application/json; charset=utf-8", "application/vnd.schemaregistry.v1+json"]:
        headers = {"Content-Type": media} if media else {}
        assert registry.http.post(f"{ORDERS}/versions", content=json.dumps(nulls), headers=headers).json()["id"] == 1
    rule = {"name": "positive", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "message.id > 0"}
    more = {"metadata": {"properties": {"owner": "ada"}}, "ruleSet": {"domainRules": [rule]}}
    assert registry.register("orders-value", V2, **more) == 3
    assert {name: registry.get("/schemas/ids/3")[name] for name in more} == more


def test_deleting_takes_two_steps_and_frees_no_id(server, registry):
    assert registry.error("DELETE", f"{ORDERS}/versions/2?permanent=true") == 40407
    assert registry.call("DELETE", f"{ORDERS}/versions/2") == 2
    assert registry.error("DELETE", f"{ORDERS}/versions/2") == 40406
    assert (registry.get(f"{ORDERS}/versions"), registry.get(f"{ORDERS}/versions?deleted=true")) == ([1], [1, 2])
    assert registry.get("/schemas/ids/2/schema") == V2
    assert registry.register("orders-value", V2) == 2
    assert registry.get(f"{ORDERS}/versions") == [1, 3]
    assert registry.error("DELETE", f"{ORDERS}?permanent=true") == 40405
    assert registry.call("DELETE", ORDERS) == [1, 3]
    assert registry.error("DELETE", ORDERS) == 40404
    assert (registry.get("/subjects"), registry.get("/subjects?deleted=true")) == ([], ["orders-value"])
    registry.call("DELETE", f"{ORDERS}?permanent=true")
    server.kill()
    server.start()
    assert (registry.error("GET", "/schemas/ids/2"), registry.get("/subjects?deleted=true")) == (40403, [])
    assert registry.register("orders-value", INCOMPATIBLE) == 3

    registry.register("shop.Address", ADDRESSES["AVRO"])
    registry.register("parcels-value", record("Parcel", to="shop.Address"), references=references("AVRO"))
    assert [registry.error("DELETE", f"/subjects/shop.Address{it}") for it in ["", "/versions/1"]] == [42206, 42206]


def test_levels_decide_and_a_refusal_gives_the_reason(registry):
    def verdict(schema, version=""):
        path = f"/compatibility/subjects/orders-value/versions{version}?verbose=true"
        return registry.call("POST", path, body(schema))

    refused = verdict(INCOMPATIBLE, "/latest")
    assert refused["is_compatible"] is False and "`zip` has no default" in refused["messages"][0]
    assert registry.get("/config/orders-value?defaultToGlobal=true")["compatibilityLevel"] == "BACKWARD"
    # The first reads only version 2. No version reads the second.
    schemas = [record("Order", id="int", note="string"), record("Order", id="long"), INCOMPATIBLE]
    levels = {"BACKWARD": [True, True, False], "BACKWARD_TRANSITIVE": [False, True, False], "NONE": [True] * 3}
    levels |= {"FORWARD": [True, False, True], "FULL": [True, False, False], "FULL_TRANSITIVE": [False] * 3}
    for level, wanted in levels.items():
        assert registry.call("PUT", "/config/orders-value", {"compatibility": level})["compatibility"] == level
        assert [verdict(it)["is_compatible"] for it in schemas] == wanted, level
    registry.call("DELETE", "/config/orders-value")
    assert registry.error("GET", "/config/orders-value") == 40408
    registry.call("PUT", "/config", {"compatibility": "NONE"})
    assert registry.register("orders-value", INCOMPATIBLE) == 3


@pytest.mark.full
def test_modes_stop_changes_or_let_the_caller_give_ids(registry):
    assert registry.call("PUT", "/mode", {"mode": "READONLY"}) == registry.get("/mode") == {"mode": "READONLY"}
    assert registry.register("orders-value", V1) == 1
    assert registry.error("POST", "/subjects/new/versions", body(V1)) == registry.error("DELETE", ORDERS) == 42205
    registry.call("PUT", "/mode", {"mode": "READWRITE"})
    registry.call("PUT", "/mode/old", {"mode": "IMPORT"})
    assert registry.register("old", INCOMPATIBLE, id=50, version=7) == 50
    assert registry.error("POST", "/subjects/old/versions", body('"int"', id=1, version=8)) == 42205
    registry.call("DELETE", "/mode/old")
    assert (registry.get("/subjects/old/versions"), registry.register("new", '"int"')) == ([7], 51)


def proto(fields, more="", syntax="proto3", package="p"):
    return f'syntax = "{syntax}"; package {package}; message M {{ {fields} }} {more}'


@pytest.mark.full
def test_protobuf_is_compared_by_field_number(registry):
    one, two, enum = "int32 a = 1;", "int32 a = 1; int32 b = 2;", "enum E { X = 0; Y = 1; }"
    compatible = [(proto(one), proto(it)) for it in [two, "", "int32 z = 1;", "oneof o { int32 a = 1; }"]]
    compatible += [(proto(one), proto(f"{it} a = 1;", enum)) for it in ["int64", "uint32", "uint64", "bool", "E"]]
    groups = [("sint32", "sint64"), ("fixed32", "sfixed32"), ("fixed64", "sfixed64"), ("string", "bytes")]
    compatible += [(proto(f"{old} a = 1;"), proto(f"{new} a = 1;")) for old, new in groups]
    compatible += [
        (proto(one), proto(one, "message N {}")),
        (proto(one, "message N {}"), f'syntax = "proto3"; package p; message N {{}} message M {{ {one} }}'),
        (proto("E a = 1;", enum), proto(".p.E a = 1;", "enum E { Z = 0; }")),
    ]
    incompatible = [(proto(one), proto(f"{it} a = 1;")) for it in ["sint32", "fixed32", "string", "repeated int32"]]
    required = proto("required int32 a = 1;", syntax="proto2"), proto("", syntax="proto2")
    incompatible += [
        (proto(one), proto(one, package="q")),
        (proto(one, "message N {}"), proto(one)),
        required,
        required[::-1],
        (proto(f"oneof o {{ {two} }}"), proto(f"oneof o {{ {one} }}")),
        (proto(f"oneof o {{ {one} }} int32 b = 2;"), proto(f"oneof o {{ {two} }}")),
    ]
    assert verdicts(registry, "PROTOBUF", compatible + incompatible) == (compatible, incompatible)


@pytest.mark.full
def test_a_json_schema_may_only_become_wider(registry):
    text, number = {"type": "string"}, {"type": "number"}
    optional = {"type": "object", "properties": {"a": text}}
    wider = [
        (text | {"maxLength": 3}, text | {"maxLength": 4}),
        (number | {"minimum": 3}, number | {"minimum": 2}),
        ({"type": "integer"}, number),
        (text, {"type": ["string", "null"]}),
        ({"enum": ["a"]}, {"enum": ["a", "b"]}),
        (optional | {"required": ["a"]}, optional),
        (closed(a=text), closed(a=text, b=text) | {"required": ["a"]}),
        (optional, {"type": "object"}),
    ]
    with_default = {"type": "object", "properties": {"a": text | {"default": ""}}}
    compatible, incompatible = [*wider, (with_default, with_default | {"required": ["a"]})], [it[::-1] for it in wider]
    assert verdicts(registry, "JSON", compatible + incompatible) == (compatible, incompatible)
    registry.register("open", {"type": "object"}, "JSON")
    assert "LENIENT" in registry.http.post("/subjects/open/versions", json=body(optional, "JSON")).json()["message"]
    registry.call("PUT", "/config/open", {"compatibility": "BACKWARD", "compatibilityPolicy": "LENIENT"})
    registry.register("open", optional, "JSON")


def verdicts(registry, kind, pairs):
    """Splits pairs of an old and a new schema into the compatible ones and the others."""
    found = {True: [], False: []}
    for number, (old, new) in enumerate(pairs):
        registry.register(f"pair-{number}", old, kind)
        answer = registry.call("POST", f"/compatibility/subjects/pair-{number}/versions/1", body(new, kind))
        found[answer["is_compatible"]].append((old, new))
    return found[True], found[False]
