"""Adding partitions, as the clients of all listeners see it."""

import json
import subprocess

import httpx

from brokers import background
from clients import code_of, produce, values
from server import DEADLINE, wait_until


def grow(server, count):
    server.admin("streams", "alter", "grown", "--partitions", str(count))


def test_every_listener_uses_added_partitions(server):
    server.create("grown")
    grow(server, 3)
    server.admin("publish", "grown", "by grpc", "--partition", "2")
    server.publish_by_http("grown", partition=2)
    produce(server, "grown", [{"value": "by kafka", "partition": 2}])
    server.kill()
    server.start()
    assert values(server, "grown", 2) == [b"by grpc", b"by http", b"by kafka"]
    shown = server.admin("subscribe", "grown", "--format", "json").splitlines()
    assert [json.loads(line)["partition"] for line in shown] == [2, 2, 2]


def test_running_publishers_and_readers_find_added_partitions(server, cleanup, tmp_path):
    server.create("grown")
    admin, shown = [server.programs / "liftbridge-admin", "-a", server.grpc], tmp_path / "shown"
    command = [*admin, "publish", "grown", "--stdin", "--key", "K"]
    publisher = subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0)
    cleanup.callback(publisher.kill)
    publisher.stdin.write(b"first\n")
    background(cleanup, [*admin, "subscribe", "grown", "--follow", "--format", "json"], shown, "first")
    url, headers = f"{server.url}/v1/streams/grown/messages", {"Accept": "text/event-stream"}
    with httpx.stream("GET", url, headers=headers, timeout=DEADLINE) as events:
        grow(server, 4)
        wait_until(lambda: publisher.stdin.write(b"later\n") and '"partition":1' in shown.read_text(), "the key's move")
        *_, position = (line.removeprefix("id: ") for line in events.iter_lines() if line.startswith("id: "))
    rest = httpx.get(url, params={"from": position, "partition": 1}).json()["messages"]
    assert (rest[0]["partition"], rest[0]["offset"]) == (1, 0)


def test_a_read_only_stream_stays_so(server):
    server.create("grown")
    server.admin("streams", "set-readonly", "grown")
    grow(server, 2)
    assert code_of(lambda: produce(server, "grown", [{"value": "v", "partition": 1}])) == "POLICY_VIOLATION"
