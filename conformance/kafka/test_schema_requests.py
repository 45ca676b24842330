"""Each part of a request to the registry is carried out as in Confluent's registry, or refused."""

import pytest
from registries import WHOLE_ORDER, Registry, body, python_client, record

V1, V2, V3 = (record("Order", id="int", **{it: ("string", "") for it in more}) for more in ["", "a", "ab"])
INCOMPATIBLE = record("Order", id="string")
SUBJECT, VERSIONS, CONFIG, MODE = "/subjects/orders", "/subjects/orders/versions", "/config/orders", "/mode/orders"


@pytest.fixture
def registry(cleanup, server):
    return Registry(cleanup, server.url)


def properties(**values):
    return {"properties": values}


def test_a_config_keeps_each_member_until_it_is_set_to_null(server, registry):
    members = {"normalize": True, "compatibilityGroup": "major"}
    members |= {"defaultMetadata": properties(owner="ada"), "overrideMetadata": properties(site="north")}
    assert registry.call("PUT", CONFIG, members) == members
    assert registry.call("PUT", CONFIG, {"compatibility": "FULL"}) == members | {"compatibility": "FULL"}
    server.kill()
    server.start()
    assert registry.get(CONFIG) == members | {"compatibilityLevel": "FULL"}
    registry.call("PUT", CONFIG, {"compatibilityGroup": None, "defaultMetadata": None})
    assert sorted(registry.get(CONFIG)) == ["compatibilityLevel", "normalize", "overrideMetadata"]


def test_what_is_not_carried_out_is_refused_by_name(registry):
    tags = [{"schemaEntity": {"entityPath": "Order.id", "entityType": "sr_field"}, "tags": ["PII"]}]
    calls = [
        ("alias", "PUT", CONFIG, {"compatibility": "NONE", "alias": "other"}),
        ("validateFields", "PUT", CONFIG, {"validateFields": True}),
        ("tags", "POST", VERSIONS, body(V1, schemaTagsToAdd=tags)),
        ("tags", "POST", VERSIONS, body(V1, schemaTagsToRemove=tags)),
        ("context", "POST", "/subjects/:.prod:orders/versions", body(V1)),
    ]
    for name, method, path, content in calls:
        answer = registry.http.request(method, path, json=content)
        assert answer.status_code == 422 and name in answer.text, answer.text
    assert (registry.get("/subjects"), registry.error("GET", CONFIG)) == ([], 40408)


def test_a_version_is_compared_only_within_its_group(registry):
    registry.call("PUT", CONFIG, {"compatibilityGroup": "major"})
    registry.register("orders", V1, metadata=properties(major="1"))
    registry.register("orders", INCOMPATIBLE, metadata=properties(major="2"))
    contents = [body(V2, metadata=properties(major=it)) for it in "123"]
    verdicts = [registry.call("POST", f"/compatibility{VERSIONS}", it)["is_compatible"] for it in contents]
    assert verdicts == [True, False, True]
    # Without metadata, it inherits the group of the latest version.
    assert registry.error("POST", VERSIONS, body(V2)) == 40901
    assert registry.error("POST", VERSIONS, body(INCOMPATIBLE, metadata=properties(major="1"))) == 40901
    assert registry.call("POST", VERSIONS, contents[0])["version"] == 3


def test_own_metadata_comes_between_the_default_and_the_override(registry):
    config = {"defaultMetadata": properties(a="default", b="default"), "overrideMetadata": properties(c="override")}
    registry.call("PUT", CONFIG, config)
    content = body(V1, metadata=properties(b="own", c="own"))
    assert [registry.call("POST", it, content)["version"] for it in [VERSIONS, VERSIONS, SUBJECT]] == [1, 1, 1]
    registry.register("orders", V2)
    merged = properties(a="default", b="own", c="override")
    assert [registry.get(f"{VERSIONS}/{it}")["metadata"] for it in [1, 2]] == [merged, merged]


def test_only_one_of_two_writers_gets_the_version_that_both_expect(registry):
    assert registry.error("POST", VERSIONS, body(V1, version=2)) == 42201
    registry.register("orders", V1, version=1)
    registry.register("orders", V2, version=2)
    assert [registry.error("POST", VERSIONS, body(V3, version=it)) for it in [1, 2, 4]] == [42201] * 3
    assert (registry.get(VERSIONS), registry.call("POST", SUBJECT, body(V2))["version"]) == ([1, 2], 2)
    assert registry.call("POST", VERSIONS, body(V3, version=-1))["version"] == 3


def test_a_resolved_schema_has_its_references_written_out(registry):
    schema_id = registry.register_order("AVRO", "orders")
    by_id, by_guid = f"/schemas/ids/{schema_id}", f"/schemas/guids/{registry.get(f'{VERSIONS}/1')['guid']}"
    texts = [registry.get(f"{it}?format=resolved")["schema"] for it in [by_id, by_guid, f"{VERSIONS}/1"]]
    texts += [registry.get(f"{it}/schema?format=resolved") for it in [by_id, f"{VERSIONS}/1"]]
    assert {registry.register("whole", it) for it in texts} == {registry.register("whole", WHOLE_ORDER)}
    assert "city" not in registry.get(by_id)["schema"]


def test_the_latest_version_with_some_metadata_is_found(registry):
    assert registry.error("GET", f"{SUBJECT}/metadata?key=major&value=1") == 40401
    for schema, major, owner in [(V1, "1", "ada"), (V2, "1", "bob"), (V3, "2", "ada")]:
        registry.register("orders", schema, metadata=properties(major=major, owner=owner))
    client, wanted = python_client(registry.url), [{"major": "1", "owner": "ada"}, {"major": "1"}, {"owner": "ada"}]
    assert [client.get_latest_with_metadata("orders", it).version for it in wanted] == [1, 2, 3]
    registry.call("DELETE", f"{VERSIONS}/3")
    assert registry.error("GET", f"{SUBJECT}/metadata?key=major&value=2") == 40403
    assert registry.get(f"{SUBJECT}/metadata?key=major&value=2&deleted=true")["version"] == 3


def test_a_guid_has_ids_and_the_registry_a_version(registry):
    added = registry.call("POST", VERSIONS, body(V1))
    assert registry.get(f"/schemas/guids/{added['guid']}/ids") == [{"context": ".", "id": added["id"]}]
    assert sorted(registry.get("/v1/metadata/version")) == ["commitId", "version"]


def test_lists_go_by_their_parameters(registry):
    for subject, schema in [("orders", V1), ("orders", V2), ("orders", V3), ("gone", V1)]:
        registry.register(subject, schema)
    for path in [f"{VERSIONS}/2", "/subjects/gone"]:
        registry.call("DELETE", path)
    wanted = {
        f"{VERSIONS}?limit=0": [1, 3],
        f"{VERSIONS}?deletedOnly=true": [2],
        f"{VERSIONS}?deletedAsNegative=true": [1, -2, 3],
        f"{VERSIONS}?deleted=true&offset=1&limit=1": [2],
        "/subjects?limit=0": ["orders"],
        "/subjects?deletedOnly=true": ["gone"],
        "/schemas?limit=0": registry.get("/schemas"),
    }
    assert {it: registry.get(it) for it in wanted} == wanted


def test_readonly_override_stops_changes(registry):
    schema_id, mode = registry.register("orders", V1), {"mode": "READONLY_OVERRIDE"}
    assert registry.call("PUT", MODE, mode) == registry.get(MODE) == mode
    assert registry.error("POST", VERSIONS, body(V2)) == registry.error("DELETE", SUBJECT) == 42205
    assert registry.register("orders", V1) == schema_id
    assert registry.call("DELETE", MODE) == mode
    registry.register("orders", V2)


def test_the_default_context_is_no_part_of_a_name(registry):
    assert registry.register(":.:orders", V1) == registry.register("orders", V1)
    assert registry.get("/subjects") == registry.get("/subjects?subjectPrefix=:.:ord") == ["orders"]
    assert registry.get("/subjects/:.:orders/versions/1") == registry.get(f"{VERSIONS}/1")
    registry.call("PUT", "/config/:.:orders", {"compatibility": "FULL"})
    assert registry.get(CONFIG) == {"compatibilityLevel": "FULL"}
    assert registry.call("DELETE", "/subjects/:.:orders") == [1]


def test_settings_end_with_the_permanent_delete_of_the_last_version(registry):
    for path in [f"{VERSIONS}/1", SUBJECT]:
        registry.register("orders", V1)
        registry.call("PUT", CONFIG, {"compatibility": "NONE"})
        registry.call("PUT", MODE, {"mode": "READWRITE"})
        registry.call("DELETE", path)
        assert registry.get(CONFIG) == {"compatibilityLevel": "NONE"}
        registry.call("DELETE", f"{path}?permanent=true")
        assert [registry.error("GET", it) for it in [CONFIG, MODE]] == [40408, 40409]


def test_a_missing_subject_gets_confluents_codes(registry):
    assert registry.error("POST", f"/compatibility{VERSIONS}/1", body(V1)) == 40402
    assert registry.call("POST", f"/compatibility{VERSIONS}/latest", body(V1))["is_compatible"]
    assert [registry.error("DELETE", it) for it in [CONFIG, MODE]] == [40401, 40401]


def test_harmless_changes_are_compatible(registry):
    def proto(fields):
        return f'syntax = "proto3"; message M {{ {fields} }}'

    def within(part):
        return [{"type": "object", "patternProperties": {"^a": part}}, {"not": part}, {"if": text, "then": part}]

    text = {"type": "string"}
    changes = [("JSON", *it) for it in zip(within(text), within(text | {"description": "new"}), strict=True)]
    changes += [
        ("JSON", {"type": "number", "multipleOf": 0.3}, {"type": "number", "multipleOf": 0.1}),
        ("PROTOBUF", proto("oneof o { int32 a = 1; }"), proto("int32 a = 1;")),
    ]
    for number, (kind, old, new) in enumerate(changes):
        assert registry.register(f"pair-{number}", old, kind) != registry.register(f"pair-{number}", new, kind)


def test_an_imported_package_may_move(registry):
    for package in ["old", "new"]:
        registry.register(package, f'syntax = "proto3"; package {package}; message Part {{ int32 a = 1; }}', "PROTOBUF")
        text = f'syntax = "proto3"; import "part.proto"; message M {{ {package}.Part part = 1; }}'
        part = {"name": "part.proto", "subject": package, "version": 1}
        registry.register("orders", text, "PROTOBUF", references=[part])
    assert registry.get(VERSIONS) == [1, 2]
