"""Queues and their dead letters in the console."""

import json

import httpx
from observing.browser import Mouse, browser, page  # noqa: F401
from playwright.sync_api import expect
from server import DEADLINE, wait_until

CLIENT = httpx.Client(timeout=DEADLINE, headers={"Connection": "close"})
TRACEBACK = "Traceback (most recent call last):\n  File \"bill.py\", line 1\nKeyError: 'iban'\n"


def described(server):
    return CLIENT.get(f"{server.url}/v1/queues/billing").json()


def reject_next(server):
    url = f"{server.url}/v1/queues/billing"
    [job] = CLIENT.post(f"{url}/take?wait=20").json()["messages"]
    CLIENT.post(f"{url}/settle", json=[{"ticket": job["ticket"], "outcome": "reject", "error": TRACEBACK}])
    wait_until(lambda: described(server)["open"] == 0, "the dead letter")


def test_a_queue_is_created_changed_paused_and_resumed(page, server):  # noqa: F811
    CLIENT.post(f"{server.url}/v1/streams/weather/publish/json", json=[1, 2, 3]).raise_for_status()
    user = Mouse(page)
    page.goto(f"{server.url}/console/#groups")
    user.press("Create a queue")
    for label, text in {"Name": "billing", "Streams": "weather", "Order: none or key": "key"}.items():
        user.fill(label, text)
    user.press("Create")
    user.sees_column("Summary", "State", ["no workers"])
    user.sees_column("Summary", "Backlog", ["3"])

    user.press("Change")
    server.admin("queues", "alter", "billing", "--lock", "45s")
    user.fill("Tries", "7")
    user.press("Change")
    assert described(server)["settings"].items() >= {"order": "key", "tries": "7", "lock": "45s"}.items()
    for verb, state in [("Pause", "paused"), ("Resume", "no workers")]:
        user.press(verb)
        user.press(verb)
        user.sees_column("Summary", "State", [state])
    user.go("Streams")
    user.sees_column("Streams", "Worst lag", ["–", "3"])


def test_the_form_encodes_values_and_their_letters_are_decoded_replayed_and_discarded(page, server):  # noqa: F811
    schema = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
    CLIENT.post(f"{server.url}/subjects/weather-value/versions", json={"schema": json.dumps(schema)}).raise_for_status()
    server.admin("streams", "alter", "weather", "--schema-check", "full")
    server.admin("queues", "create", "billing", "--streams", "weather")
    user = Mouse(page)
    page.goto(f"{server.url}/console/#publish?stream=weather")
    for value, complaint in [('{"id":"many"}', "id"), ("rain", "JSON")]:
        user.fill("Value", value)
        user.press("Publish")
        expect(page.get_by_role("alert")).to_contain_text(complaint)
    values = ['{"id":-9007199254740993}', '{"id":1}', '{"id":2}']
    for offset, value in enumerate(values):
        user.fill("Value", value)
        user.press("Publish")
        user.sees(f"partition 0, offset {offset}")
        reject_next(server)

    page.goto(f"{server.url}/console/#queue?queue=billing")
    user.sees_column("Dead letters", "Value", values)
    user.sees_column("Dead letters", "Error", ["KeyError: 'iban'"] * 3)
    page.get_by_role("button", name="KeyError").first.click()
    user.sees('File "bill.py", line 1')
    user.press("Close")
    user.press("Discard letter 0/2")
    user.press("Discard")
    user.press("Replay letter 0/1")
    user.press("Replay")
    user.sees_column("Dead letters", "Value", values[:1])
    user.press("Discard all")
    user.fill("Type its name", "billing")
    user.press("Discard all")
    user.sees("No dead letter waits.")
    user.sees_column("Partitions", "Retrying", ["1"])


def test_the_age_of_a_message_that_cannot_be_read_is_unknown(page, server):  # noqa: F811
    server.admin("queues", "create", "billing", "--streams", "weather")
    server.admin("groups", "seek", "readers", "--stream", "weather", "--to", "earliest")
    server.admin("publish", "weather", "rain", "--ack", "all")
    server.admin("streams", "pause", "weather")
    page.goto(f"{server.url}/console/#stream?stream=weather&tab=groups")
    Mouse(page).sees_column("Groups", "Lag in time", ["unknown", "unknown"])
