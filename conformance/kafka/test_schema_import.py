"""`schemas import` and `schemas export`, with stand-ins for other makers' registries."""

import json
from itertools import count

import pytest
from registries import Registry, record
from stand_ins import StandIn, WithFixedMode, WithoutGuids, WithOwnGuids, serve

SUBJECTS = ["inherits", "inherits-too", "unchecked"]
VERSIONS = [1, 2, 3]
INVALID = record("Broken", id="NoSuchType")
EXPORTED = {("counts", 1): 1, ("counts", 2): 2, ("names", 1): 3}


def answer(path, query):
    def page(items):
        return items[int(query.get("offset", 0)) :][:2]

    match path:
        case ["subjects"]:
            return page(SUBJECTS)
        case ["subjects", _, "versions"]:
            return page(VERSIONS)
        case ["subjects", subject, "versions", "latest"]:
            return {"subject": subject, "version": VERSIONS[-1]} | answer([*path[:-1], VERSIONS[-1]], query)
        case ["subjects", _, "versions", version]:
            return {"id": int(version), "schema": json.dumps(record(f"Record{version}"))}
        case ["config", subject] if subject == "unchecked" or "defaultToGlobal" not in query:
            return {"compatibilityLevel": "NONE"}
        case _:
            return {"compatibilityLevel": "FULL"}


@pytest.fixture
def source(cleanup):
    """It cuts its lists, limits its rate, and reports `NONE` for an inherited level."""
    requests = count()
    return serve(cleanup, lambda it: (429 if next(requests) == 5 else 200, answer(it.path, it.query)))


def test_an_import_gets_all_pages_and_keeps_the_checks_on(cleanup, server, source):
    done = server.try_admin("schemas", "import", source)
    assert done.returncode == 0, done.stderr
    assert "`unchecked` gets the level NONE" in done.stderr

    ours = Registry(cleanup, server.url)
    assert [ours.get(f"/subjects/{it}/versions") for it in SUBJECTS] == [VERSIONS] * 3
    levels = [ours.get(f"/config/{it}?defaultToGlobal=true")["compatibilityLevel"] for it in SUBJECTS]
    assert levels == ["FULL", "FULL", "NONE"]


def ids(versions):
    return {(it["subject"], it["version"]): it["id"] for it in versions}


def test_an_import_lists_what_it_skips_and_copies_the_rest(cleanup, server):
    source, ours = StandIn(), Registry(cleanup, server.url)
    source.add("frozen", 1, record("Frozen"))
    source.add("grouped", 2, record("Grouped"), metadata={"properties": {"major": "1"}})
    source.add("mended", 3, INVALID)
    source.add("mended", 4, record("Broken"))
    broken = [{"name": "Broken", "subject": "mended", "version": 1}]
    source.add("dependent", 5, record("Dependent", on="Broken"), references=broken)
    source.add(":.prod:orders", 1, record("InContext"))
    source.add("nickname", 2, record("Grouped"), metadata={"properties": {"major": "1"}})
    grouped = {"compatibilityLevel": "FULL", "normalize": True, "compatibilityGroup": "major"}
    frozen = {"compatibilityLevel": "FORWARD", "defaultMetadata": {"properties": {"owner": "ada"}}}
    source.configs = {"grouped": grouped, "frozen": frozen, "nickname": {"alias": "grouped"}}
    source.modes = {"frozen": "READONLY"}
    url = serve(cleanup, source)

    for _ in range(2):
        done = server.try_admin("schemas", "import", url)
        said = done.stdout + done.stderr
        assert done.returncode == 1, said
        assert [it for it in ["mended", "dependent", ":.prod:orders", "nickname", "alias"] if it not in said] == []
        copied = [it for it in ours.get("/schemas") if it["subject"] != "nickname"]
        assert ids(copied) == {("frozen", 1): 1, ("grouped", 1): 2, ("mended", 2): 4}
        assert ours.get("/schemas/ids/1/schema") == record("Frozen")
        assert (ours.get("/config/grouped"), ours.get("/config/frozen")) == (grouped, frozen)
        assert (ours.get("/mode/frozen"), ours.error("GET", "/mode/mended")) == ({"mode": "READONLY"}, 40409)


@pytest.mark.parametrize(("subject", "schema"), [("invalid", INVALID), (":.prod:orders", record("InContext"))])
@pytest.mark.full
def test_no_new_schema_gets_a_skipped_id(cleanup, server, subject, schema):
    source, ours = StandIn(), Registry(cleanup, server.url)
    source.add("good", 1, record("Good"))
    source.add(subject, 2, schema)
    assert server.try_admin("schemas", "import", serve(cleanup, source)).returncode == 1
    server.kill()
    server.start()
    assert ours.get("/subjects?deleted=true") == ["good"]
    assert ours.register("new", record("New")) > 2
    assert ours.error("GET", "/schemas/ids/2") == 40403


@pytest.mark.full
def test_a_later_import_brings_a_skipped_id(cleanup, server):
    source = StandIn()
    source.add("mended", 7, INVALID)
    url = serve(cleanup, source)
    assert server.try_admin("schemas", "import", url).returncode == 1
    source.versions[0]["schema"] = '"int"'
    server.admin("schemas", "import", url)
    assert ids(Registry(cleanup, server.url).get("/schemas")) == {("mended", 1): 7}


@pytest.fixture
def export(cleanup, server):
    """Exports the versions of `EXPORTED` to a stand-in."""
    ours = Registry(cleanup, server.url)
    for subject, schema in [("counts", '"int"'), ("counts", '"long"'), ("names", '"string"')]:
        ours.register(subject, schema)
    return lambda target: server.try_admin("schemas", "export", serve(cleanup, target))


def test_an_export_repeats_without_the_guid_where_it_is_refused(export):
    done = export(target := WithoutGuids())
    assert (done.returncode, ids(target.versions), target.modes) == (0, EXPORTED, {}), done.stderr


def test_an_export_warns_only_where_the_guids_change(export):
    for target, warns in [(StandIn(), False), (WithOwnGuids(), True)]:
        done = export(target)
        assert (done.returncode, ids(target.versions), "guid" in done.stderr) == (0, EXPORTED, warns), done.stderr


def test_an_export_says_that_a_target_without_modes_cannot_keep_ids(export):
    for status in [404, 405]:
        done = export(target := WithFixedMode(refusal=status))
        assert done.returncode != 0 and target.versions == []
        assert all(it in done.stderr for it in ["PUT /mode", "cannot keep the ids"]), done.stderr
