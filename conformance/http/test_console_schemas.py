"""Chromium shows the console's schemas and decoded messages."""

import json
from contextlib import closing
from urllib.parse import quote

import httpx
import pytest
from chromium import Chromium
from server import PLAIN_HTTP, wait_until

PLANTED = "<img src=x onerror=alert(1)>"
CITY = {"name": "city", "type": "string"}
NOTE = {"name": "note", "type": "string", "default": "", "doc": PLANTED}


def register(server, subject, schema, kind="AVRO"):
    url = f"{server.url}/subjects/{quote(subject, safe='')}/versions"
    return httpx.post(url, json={"schema": schema, "schemaType": kind}, **PLAIN_HTTP).raise_for_status().json()["id"]


def report(*fields):
    return json.dumps({"type": "record", "name": "Report", "fields": fields})


@pytest.fixture
def tab(server, tmp_path):
    with closing(Chromium(tmp_path / "profile")) as browser, browser.open(f"{server.url}/console/icon.svg") as tab:
        yield tab


def texts(tab, selector):
    return tab.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map(it => it.textContent)")


def wait_for(tab, selector, text):
    """Waits for an element with this text in it. No text may have become an element by then."""
    wait_until(lambda: any(text in it for it in texts(tab, selector)), f"`{text}` in {selector}")
    assert texts(tab, "img[src=x], [onerror]") == []


def click(tab, selector, text):
    wait_until(lambda: text in texts(tab, selector), f"`{text}` in {selector}")
    found = f"[...document.querySelectorAll({json.dumps(selector)})]"
    tab.evaluate(f"{found}.find(it => it.textContent === {json.dumps(text)}).click()")


def test_subjects_versions_and_decoded_messages_are_shown_as_text(server, full, request):
    if not full:
        pytest.skip("needs --full")
    first = register(server, "weather-value", report(CITY))
    second = register(server, "weather-value", report(CITY, NOTE))
    proto = f'syntax = "proto3";\n// </pre>{PLANTED}\nmessage Planted {{}}\n'
    register(server, PLANTED, proto, "PROTOBUF")
    server.admin("streams", "alter", "weather", "--schema-check", "full")
    for row in [{"city": "Bern"}, {"city": "Chur", "note": PLANTED}]:
        server.admin("publish", "weather", json.dumps(row), "--encode", "--ack", "all")
    tab = request.getfixturevalue("tab")

    tab.load(f"{server.url}/console/#schemas")
    wait_for(tab, "td", "weather-value")
    assert texts(tab, "td a") == [PLANTED, "1", "weather-value", "1", "2"]
    click(tab, "td a", PLANTED)
    wait_for(tab, "h1", PLANTED)
    assert texts(tab, "pre") == [proto]

    click(tab, "nav a", "Schemas")
    click(tab, "td a", "weather-value")
    wait_for(tab, "main", f"Id {second}, AVRO, compatibility BACKWARD")
    assert json.loads(*texts(tab, "pre"))["fields"] == [CITY, NOTE]
    tab.load(f"{server.url}/console/#schema?subject=weather-value&version=1")
    wait_for(tab, "main", f"Id {first}, AVRO")
    assert json.loads(*texts(tab, "pre"))["fields"] == [CITY]

    # Avro's bytes have no names of fields, so only the decoded text can match.
    search = quote('"city":"Chur"', safe="")
    tab.load(f"{server.url}/console/#stream?stream=weather&text={search}")
    wait_for(tab, "main", "1 found")
    wait_for(tab, "td", PLANTED)
    click(tab, "td button", "1")
    wait_for(tab, "dialog pre", PLANTED)
    assert json.loads(*texts(tab, "dialog pre")) == {"city": "Chur", "note": PLANTED}
    click(tab, "dialog a", f"Schema {second}")
    wait_for(tab, "h1", f"Schema {second}")
    assert texts(tab, "td a") == ["weather-value version 2"]


def submit(tab, form, **values):
    wait_until(lambda: texts(tab, form), form)
    found = f"document.querySelector({json.dumps(form)})"
    for name, value in values.items():
        tab.evaluate(f"{found}.elements[{json.dumps(name)}].value = {json.dumps(value)}")
    tab.evaluate(f"{found}.requestSubmit()")


def test_a_schema_is_created_compared_and_used_in_the_console(server, full, request):
    if not full:
        pytest.skip("needs --full")
    tab = request.getfixturevalue("tab")
    tab.load(f"{server.url}/console/#schemas")
    click(tab, "button", "New schema")
    submit(tab, "dialog form", subject="weather-value", text=report(CITY))
    click(tab, "button", "New version")
    submit(tab, "dialog form", text=report(CITY | {"type": "int"}))
    wait_for(tab, "dialog [role=alert]", "`int` cannot read `string`")
    submit(tab, "dialog form", text=report(CITY, NOTE))
    wait_for(tab, "main", "Id 2")
    submit(tab, "main form")
    wait_for(tab, "pre .good", PLANTED)
    assert (len(texts(tab, "pre .good")), texts(tab, "pre .bad")) == (6, [])

    server.admin("streams", "alter", "weather", "--schema-check", "full")
    assert register(server, "weather-key", report(CITY)) == 1
    tab.load(f"{server.url}/console/#publish?stream=weather")
    wait_for(tab, "h1", "Publish")
    for offset, key in enumerate(["\0\0\0\0\0\0\0*", "\0\0\0\0\1\4ZH"]):
        submit(tab, "main form", key=key, partition=0, value=json.dumps({"city": "Be\u202ern\a"}))
        wait_for(tab, "[role=status]", f"offset {offset}")
    tab.load(f"{server.url}/console/#stream?stream=weather")
    for shown in ["hex 00 00 00 00 00 00 00 2a", '{"city":"ZH"}', r"Be\u{202e}rn\u{7}"]:
        wait_for(tab, "td", shown)
    exported = httpx.get(f"{server.url}/console/api/export?stream=weather&format=csv&from=earliest", **PLAIN_HTTP).text
    assert ",0x000000000000002a," in exported
    assert "\0" not in exported
