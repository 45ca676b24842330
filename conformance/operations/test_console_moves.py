"""Moves of replicas in the console, and the routes of the HTTP API behind it."""

import os
import re
from pathlib import Path

import httpx
import pytest
from observing.browser import Keyboard, Mouse, browser, page  # noqa: F401
from playwright.sync_api import expect
from server import PLAIN_HTTP, wait_until

MESSAGE_COUNT = 40
MESSAGE_BYTES = 50_000


def call(server, method, path, body=None):
    return httpx.request(method, f"{server.url}/v1/{path}", json=body, **PLAIN_HTTP)


def replicas(server):
    return call(server, "GET", "streams/weather").json()["partitions"][0]["replicas"]


@pytest.fixture
def member(new_cluster):
    """One of three servers. The stream `weather` has messages, and one replica."""
    server = new_cluster().start().a
    call(server, "POST", "streams", {"name": "weather", "replicas": 1}).raise_for_status()
    for _ in range(MESSAGE_COUNT):
        server.publish(os.urandom(MESSAGE_BYTES), "application/octet-stream")
    return server


def preview(user, action, **fields):
    user.press("Plan moves")
    user.choose("Action", action)
    for label, text in fields.items():
        user.fill(label, text)
    user.press("Preview")


def set_limit(user, mib_per_second, shown):
    user.press("Change limits")
    user.fill("MiB per second", mib_per_second)
    user.press("Change")
    user.sees_column("Balancing", "Limit for each server", [shown])


@pytest.mark.parametrize("device", [Mouse, Keyboard])
def test_a_move_is_previewed_limited_watched_and_cancelled(page, member, device):  # noqa: F811
    user = device(page)
    page.goto(f"{member.url}/console/#cluster")
    user.tab("Moves")
    user.press("Turn off automatic balancing")
    user.press("Turn off")
    user.sees_column("Balancing", "Automatic balancing", ["off"])
    set_limit(user, "0.01", "10 KiB/s")
    [old] = replicas(member)
    new = "b" if old == "a" else "a"

    preview(user, "assign", Stream="weather", Partition="0", Servers=new)
    user.sees_column("Preview", "To", [new])
    user.sees("Moves: 1. To copy: 1.9 MiB.")
    assert call(member, "GET", "moves").json()["count"] == 0
    user.fill("Servers", f"{new},")
    expect(page.get_by_role("button", name="Start")).to_have_count(0)
    user.press("Preview")
    user.press("Start")
    user.sees_column("Moves", "Copied", [re.compile("[KM]iB")])
    for label in ["Moves", "All moves"]:
        user.sees_column(label, "Time left", [re.compile(r"\d (s|min)")])
    page.evaluate((Path(os.environ["NODE_PATH"]) / "axe-core/axe.min.js").read_text())
    assert page.evaluate("axe.run().then((it) => it.violations)") == []
    if folder := os.environ.get("CONSOLE_PICTURES"):
        page.screenshot(path=Path(folder) / "moves.png")
    user.press("Cancel the move of weather/0")
    user.press("Cancel the move of weather/0")
    user.sees("No replica is being moved.")
    assert replicas(member) == [old]

    preview(user, "drain", Server=old)
    user.press("Start")
    user.sees_column("Moves", "Reason", ["drain"])
    user.press("Cancel all moves")
    user.press("Cancel all moves")
    user.sees("No replica is being moved.")
    assert replicas(member) == [old]

    set_limit(user, "0", "none")
    preview(user, "rebalance")
    user.press("Start")
    wait_until(lambda: old not in replicas(member), "the move off the drained server")
    assert len(member.messages()) == MESSAGE_COUNT
    user.press("Turn on automatic balancing")
    user.press("Turn on")
    user.sees_column("Balancing", "Automatic balancing", ["on"])


def test_the_routes_answer_as_described_and_a_wrong_request_changes_nothing(member):
    schemas = httpx.get(f"{member.url}/openapi.json", **PLAIN_HTTP).json()["components"]["schemas"]

    def only_row(name, answer):
        [row] = answer.raise_for_status().json()["rows"]
        assert set(row) == set(schemas[name]["properties"]["rows"]["items"]["properties"])
        return row

    settings = {"automatic": False, "bytes_per_second": 1000, "moves_per_server": 2}
    assert call(member, "PATCH", "balancing", settings).status_code == 204
    [old] = replicas(member)
    planned = only_row("ChangedMoves", call(member, "POST", "moves", {"action": "drain", "server": old}))
    assert planned["from"] == [old] and planned["bytes"] >= MESSAGE_COUNT * MESSAGE_BYTES
    back = {"action": "assign", "stream": "weather", "partition": 0, "replicas": [old]}
    for method, path, body, status in [
        ("POST", "moves", {}, 400),
        ("POST", "moves", {"action": "rebalance", "stream": "weather"}, 400),
        ("POST", "moves", {"action": "rebalance", "dry_run": True}, 400),
        ("POST", "moves?preview=true", {"action": "rebalance"}, 400),
        ("POST", "moves", {"action": "drain", "server": "z"}, 404),
        ("POST", "moves", back | {"partition": 1}, 404),
        ("POST", "moves", back | {"replicas": []}, 409),
        ("POST", "moves/cancel", {}, 400),
        ("POST", "moves/cancel", {"all": True, "stream": "weather"}, 400),
        ("POST", "moves/cancel", {"stream": "climate"}, 404),
        ("PATCH", "balancing", {}, 400),
        ("PATCH", "balancing", {"automatic": True, "moves_per_server": 0}, 400),
    ]:
        assert call(member, method, path, body).status_code == status, (path, body)
    assert call(member, "GET", "balancing").json().items() >= settings.items()
    assert only_row("MoveList", call(member, "GET", "moves"))["to"] == planned["to"]
    assert call(member, "GET", "moves?skip=1").json().items() >= {"count": 1, "running": 1, "rows": []}.items()

    assert only_row("ChangedMoves", call(member, "POST", "moves/cancel", {"stream": "weather"}))["to"] == planned["to"]
    assert call(member, "POST", "moves/cancel", {"all": True}).json()["count"] == 0
    call(member, "POST", "moves", {"action": "undrain", "server": old}).raise_for_status()
    remaining = call(member, "POST", "moves", {"action": "rebalance", "preview": True}).json()["rows"]
    assert all(set(it["from"]) == set(it["to"]) for it in remaining), "only leaderships are left to even out"
    assert replicas(member) == [old]
