"""The pages of the console that go back from the end of a stream."""

import base64

import httpx
from observing.clients import Transactional
from server import DEADLINE, wait_until

CLIENT = httpx.Client(timeout=DEADLINE, headers={"Connection": "close"})


def ask(server, stream="weather", **parameters):
    return CLIENT.get(f"{server.url}/console/api/messages", params={"stream": stream, "from": "end", **parameters})


def values_of(page):
    return [base64.b64decode(message["value"]["base64"]).decode() for message in page["messages"]]


def all_values(server, stream="weather", **parameters):
    """The values of all pages, in the order in which they are shown."""
    values, before = [], ""
    while True:
        page = ask(server, stream, before=before, **parameters).json()
        values, before = values + values_of(page), page["next"]
        if page["at_end"]:
            return values


def publish(server, stream, partition, values):
    url, headers = f"{server.url}/v1/streams/{stream}/publish", {"Content-Type": "text/plain"}
    for value in values:
        answer = CLIENT.post(url, content=value, headers=headers, params={"partition": partition, "ack": "all"})
        assert answer.status_code == 200, answer.text
    return list(values)


def test_the_pages_have_each_message_once_and_the_newest_first(server):
    server.admin("streams", "create", "orders", "--partitions", "20")
    sent = []
    for number in range(60):
        sent += publish(server, "orders", number * 7 % 19, [f"old {number}.{it}" for it in range(number % 4)])
    sent += publish(server, "orders", 7, [f"newest {number}" for number in range(30)])
    sent.reverse()
    assert values_of(ask(server, "orders").json()) == sent[:50]
    assert all_values(server, "orders") == sent
    assert all_values(server, "orders", text=".2") == [value for value in sent if ".2" in value]
    assert ask(server, "orders", before="17").status_code == 400


def test_messages_that_are_larger_than_a_window_are_all_shown(server):
    server.admin("streams", "create", "orders", "--partitions", "40")
    sent = []
    for number in range(30):
        sent += publish(server, "orders", number // 5 % 2, [f"{number}".ljust(60_000 if number % 7 > 3 else 5)])
    assert all_values(server, "orders") == sent[::-1]


def test_aborted_and_open_transactions_are_passed(server):
    producer = Transactional(server, "station")
    producer.write("kept")
    producer.end(commit=True)
    for _ in range(70):
        producer.write("aborted")
    producer.end(commit=False)
    for _ in range(5):
        producer.write("open")
    assert all_values(server) == ["kept"]
    assert all_values(server, isolation="read_uncommitted") == ["open"] * 5 + ["aborted"] * 70 + ["kept"]


def test_the_pages_end_where_the_stream_was_truncated(server):
    sent = publish(server, "weather", 0, [f"{number}" for number in range(80)])
    server.admin("streams", "truncate", "weather", "--before", "30", "--yes")
    wait_until(lambda: len(server.values()) == 50, "the truncation")
    page = ask(server).json()
    assert (values_of(page), page["at_end"], page["trouble"]) == (sent[:29:-1], True, None)


def test_a_partition_without_a_leader_hides_only_its_own_messages(new_cluster):
    cluster = new_cluster().start()
    cluster.a.admin("streams", "create", "orders", "--partitions", "3", "--replication-factor", "1")
    leaders = [partition["leader"] for partition in cluster.a.shown("streams", "describe", "orders")["partitions"]]
    for partition in range(3):
        publish(cluster.a, "orders", partition, [f"{partition}"])
    assert all_values(cluster.a, "orders") == ["2", "1", "0"]
    cluster.servers[leaders[1]].kill()
    page = ask(cluster.servers[leaders[0]], "orders").json()
    assert values_of(page) == ["2", "0"]
    assert "partition 1" in page["trouble"]
