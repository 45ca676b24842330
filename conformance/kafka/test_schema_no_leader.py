"""The registry while `__schemas` has no leader, or too few replicas."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from brokers import Brokers
from registries import Registry, body, record
from server import wait_until

pytestmark = pytest.mark.full


def leader_of_schemas(cluster):
    return cluster.servers[cluster.a.shown("streams", "describe", "__schemas")["partitions"][0]["leader"]]


def refusal(registry, method, path, content=None):
    answer = registry.http.request(method, path, json=content)
    return answer.status_code, answer.json()["error_code"]


def test_without_a_leader_a_known_id_is_answered_and_nothing_is_called_missing(cleanup, cluster):
    schema = record("Order", id="int")
    known = Registry(cleanup, cluster.a.url).register("orders-value", schema)
    cluster.wait_until_whole()
    leader = leader_of_schemas(cluster)
    survivor, follower = (it for it in cluster if it is not leader)
    registry = Registry(cleanup, survivor.url)
    assert registry.get(f"/schemas/ids/{known}/schema") == schema
    # The leader dies last, so the survivor never has a majority that could replace it.
    follower.kill()
    leader.kill()

    questions = [
        ("GET", f"/schemas/ids/{known + 1}"),
        ("GET", "/subjects"),
        ("GET", "/subjects/orders-value/versions/latest"),
        ("GET", "/subjects/orders-value/versions/2"),
        ("GET", "/subjects/missing/versions"),
        ("GET", "/config/orders-value"),
        ("POST", "/subjects/missing", body('"int"')),
    ]
    changes = [
        ("POST", "/subjects/new/versions", body('"int"')),
        ("PUT", "/config/orders-value", {"compatibility": "NONE"}),
        ("DELETE", "/subjects/missing"),
    ]
    calls = questions + changes
    # Each of them waits for a leader before it gives up.
    with ThreadPoolExecutor(len(calls)) as threads:
        found = list(threads.map(lambda call: refusal(registry, *call), calls))
    assert found[: len(questions)] == [(503, 50004)] * len(questions)
    assert set(found[len(questions) :]) <= {(503, 50002), (503, 50004)}
    assert registry.get(f"/schemas/ids/{known}/schema") == schema

    leader.start()
    follower.start()
    wait_until(lambda: registry.http.post("/subjects/new/versions", json=body('"int"')).is_success, "a leader")
    assert registry.register("new", '"int"') > known
    assert registry.error("GET", "/subjects/missing/versions") == 40401


def test_a_change_that_is_not_confirmed_gets_50002_and_can_be_repeated(cleanup, new_server):
    cluster = Brokers([new_server({"clustering.min.insync.replicas": 3}) for _ in range(3)])
    known = Registry(cleanup, cluster.a.url).register("known", '"long"')
    leader = leader_of_schemas(cluster)
    registry, follower = Registry(cleanup, leader.url), next(it for it in cluster if it is not leader)
    follower.kill()
    call = "POST", "/subjects/new/versions", body('"int"')
    assert refusal(registry, *call) == (503, 50002)
    assert registry.get(f"/schemas/ids/{known}/schema") == "long"

    follower.start()
    cluster.wait_until_whole()
    assert registry.call(*call)["id"] > known
    assert registry.get("/subjects/new/versions") == [1]
