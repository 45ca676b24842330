"""Streams and groups under `/v1`. `liftbridge-admin` must show the same."""

import httpx
import pytest
from server import PLAIN_HTTP, Server


@pytest.fixture
def api(server):
    with httpx.Client(base_url=f"{server.url}/v1", **PLAIN_HTTP) as client:
        yield client


def refusal(answer):
    return answer.status_code, answer.json()["code"]


def test_a_stream_is_created_changed_emptied_and_deleted(server, api):
    new = {"name": "orders", "subject": "shop", "partitions": 2, "settings": {"sync": "never", "encryption": False}}
    assert api.post("/streams", json=new).json() == {"name": "orders", "partition_count": 2, "replicas": 1}
    assert refusal(api.post("/streams", json={"name": "orders"})) == (409, "conflict")
    change = {"partitions": 3, "settings": {"sync": None, "retention-max-age": "1h", "schema-failures": "count"}}
    assert [api.patch("/streams/orders", json=change).status_code for _ in range(2)] == [204, 204]
    api.post("/streams/orders/publish/json?partition=2&ack=all", json=[1, 2, 3]).raise_for_status()

    described, shown = api.get("/streams/orders?skip=2").json(), server.shown("streams", "describe", "orders")
    by_name = {it["name"]: it for it in described["settings"]}
    assert all(by_name[it["name"]].items() >= it.items() for it in shown["settings"])
    assert [it["name"] for it in described["settings"] if it["own"]] == [
        "retention-max-age",
        "encryption",
        "schema-failures",
    ]
    assert (described["subject"], described["created"]) == (shown["subject"], shown["created"])
    assert [(it["partition"], it["start"], it["end"]) for it in described["partitions"]] == [(2, 0, 3)]
    listed = api.get("/streams?sort=messages").json()["streams"]
    assert [(it["name"], it["messages"], it["retention"]) for it in listed] == [
        ("orders", 3, ["1h"]),
        ("weather", 0, ["7d"]),
    ]

    server.admin("streams", "pause", "orders")
    assert [api.post("/streams/orders/empty").json()["removed"] for _ in range(2)] == [3, 0]
    assert api.get("/streams/orders").json()["messages"] == 0 and server.messages("orders", "--resume") == []
    assert api.delete("/streams/orders").status_code == 204
    for answer in [api.get("/streams/orders"), api.delete("/streams/orders"), api.post("/streams/orders/empty")]:
        assert (answer.status_code, answer.json()["error"]) == (404, "there is no stream `orders`")


def test_a_wrong_request_changes_nothing(server, api):
    for body in [{}, {"partition": 2}, {"partitions": 2, "settings": {"retention-max-age": "soon"}}, [None, 2]]:
        assert refusal(api.patch("/streams/weather", json=body)) == (400, "bad_body"), body
    assert refusal(api.patch("/streams/weather", json={"partitions": 2, "replicas": 3})) == (409, "conflict")
    too_many = {"partitions": 1_000_000, "settings": {"retention-max-age": "1s"}}
    assert api.patch("/streams/weather", json=too_many).status_code == 400
    assert not any(it["own"] for it in api.get("/streams/weather").json()["settings"])
    server.admin("groups", "seek", "billing", "--stream", "weather", "--to", "earliest")
    for answer in [
        api.post("/streams/__cursors/empty"),
        api.delete("/streams/__cursors"),
        api.delete("/streams/weather?x=1"),
    ]:
        assert answer.status_code == 400
    assert api.get("/streams/weather").json()["partition_count"] == 1


def test_a_group_is_moved_after_a_preview_and_deleted(server, api):
    server.publish("[1, 2, 3, 4]", "application/json", ack="all")
    path, wish = "/groups/a%2Fb", {"stream": "weather", "to": 3}
    assert (
        api.post(f"{path}/move", json=wish | {"preview": True}).json().items() >= {"skipped": 3, "is_new": True}.items()
    )
    assert refusal(api.get(path)) == (404, "not_found")
    assert refusal(api.post(f"{path}/move", json=wish | {"to": 99})) == (416, "beyond_end")
    for to, position in [(3, 3), ("end", 4), ("-1h", 0), ("1", 1)]:
        assert api.post(f"{path}/move", json=wish | {"to": to}).json()["partitions"][0]["to"] == position
        [own], [shown] = api.get(path).json()["partitions"], server.shown("groups", "lag", "a/b")
        assert (own["position"], own["end"], own["lag"]) == (position, shown["end"], shown["lag"])
    assert [(it["id"], it["lag"]) for it in api.get("/groups").json()["groups"]] == [("a/b", 3)]
    server.admin("streams", "delete", "weather", "--yes")
    assert api.delete(path).status_code == 204
    assert server.shown("groups", "list") == []


def test_pages_and_strangers_on_a_network_cannot_change_anything(tmp_path, watched):
    server = watched(Server(tmp_path, {"http.origins": "*", "http.api": "on"}))
    server.http = server.http.replace("127.0.0.1", "0.0.0.0")
    server.start()
    server.create("weather")
    url = f"{server.url}/v1/streams/weather"
    assert refusal(httpx.delete(url, headers={"Origin": "https://example.com"}, **PLAIN_HTTP)) == (403, "forbidden")
    assert refusal(httpx.delete(url, **PLAIN_HTTP)) == (401, "unauthorized")
    for path in ["queues", "queues/billing/replay", "queues/billing/discard"]:
        change = {"url": f"{server.url}/v1/{path}", "json": {"all": True}, **PLAIN_HTTP}
        assert refusal(httpx.post(headers={"Origin": "https://example.com"}, **change)) == (403, "forbidden")
        assert refusal(httpx.post(**change)) == (401, "unauthorized")
    assert httpx.get(url, **PLAIN_HTTP).status_code == 200


def test_a_listed_page_may_send_the_headers_of_a_delay(tmp_path, watched):
    server = watched(Server(tmp_path, {"http.origins": "*"}))
    server.start()
    names = "liftbridge-delay, liftbridge-deliver-at"
    asked = {"Origin": server.url, "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": names}
    answer = httpx.options(f"{server.url}/v1/streams/weather/publish", headers=asked, **PLAIN_HTTP)
    assert answer.headers["Access-Control-Allow-Headers"] == names
