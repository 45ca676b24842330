"""The console's search over all partitions, in both directions, and its export."""

import base64
import csv
import json

import httpx
from observing.clients import Transactional
from server import DEADLINE, wait_until

CLIENT = httpx.Client(timeout=DEADLINE, headers={"Connection": "close"})


def ask(server, stream="weather", **parameters):
    return CLIENT.get(f"{server.url}/console/api/messages", params={"stream": stream, "from": "end", **parameters})


def values_of(page):
    return [base64.b64decode(message["value"]["base64"]).decode() for message in page["messages"]]


def all_values(server, stream="weather", **parameters):
    """The values of all pages, the newest first. A search from the start must find the same."""

    def walk(start, name):
        values, place = [], {"from": start}
        while True:
            page = ask(server, stream, **parameters | place).json()
            values, place = values + values_of(page), {"from": start, name: page["next"]}
            if page["at_end"]:
                return values

    backward = walk("end", "before")
    assert walk("earliest", "from") == backward[::-1]
    return backward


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


def test_partitions_that_hold_more_than_their_memory_lose_no_message(server):
    server.admin("streams", "create", "orders", "--partitions", "8")
    for number in range(24):
        publish(server, "orders", number * 3 % 8, [f"{number:02}".ljust(900_000)])
    assert [int(value) for value in all_values(server, "orders")] == list(range(23, -1, -1))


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
    other = cluster.servers[leaders[0]]
    for start, values in {"end": ["2", "0"], "-1h": ["0", "2"]}.items():
        page = ask(other, "orders", **{"from": start}).json()
        assert (values_of(page), "partition 1" in page["trouble"]) == (values, True)
    assert export(other, "orders").status_code == 503
    described = CLIENT.get(f"{other.url}/v1/streams/orders").json()
    assert [it["messages"] for it in described["partitions"]] == [1, None, 1] and described["missing"]
    assert "nothing was removed" in CLIENT.post(f"{other.url}/v1/streams/orders/empty").text


def test_a_page_warns_of_damage(server):
    publish(server, "weather", 0, ["before", "damaged", "after"])
    server.stop()
    [log] = server.directory.glob("data/streams/*-weather/0/*.log")
    log.write_bytes(log.read_bytes().replace(b"damaged", b"DAMAGED"))
    server.start()
    assert all_values(server) == ["after", "before"]
    assert all("is damaged" in ask(server, **{"from": start}).json()["trouble"] for start in ["end", "earliest"])


def test_messages_that_only_the_archive_has_are_searched(folder, tiered):
    server = tiered(folder)
    server.admin("streams", "create", "orders", "--partitions", "3")
    sent = [value for number in range(60) for value in publish(server, "orders", number % 3, [f"{number}"])]
    server.admin("backup", "create", "monday")
    server.admin("streams", "delete", "orders", "--yes")
    server.admin("restore", "--from", folder.url, "--backup", "monday", "--yes")
    assert all_values(server, "orders") == sent[::-1]


def export(server, stream="weather", **parameters):
    parameters = {"stream": stream, "from": "earliest", "format": "csv"} | parameters
    return CLIENT.get(f"{server.url}/console/api/export", params=parameters)


def test_an_export_has_no_formula_and_can_be_published_again(server):
    row = {"=name": "=1+1", "temp": -3.5, "note": "", "none": None, "who": {"city": "Zürich;@x"}}
    publish(server, "weather", 0, [json.dumps(row), "+cmd"])
    server.publish(b"\xff", "application/octet-stream", ack="all")
    text = export(server, columns=json.dumps(["=name", "temp", "note", "none", "who.city"])).content.decode("utf-8-sig")
    first, second, third = csv.DictReader(text.splitlines())
    assert [first[f"value.{name}"] for name in ["=name", "temp", "who.city"]] == ["'=1+1", "-3.5", "Zürich;@x"]
    assert ',-3.5,"",,"Zürich;@x",' in text
    assert (second["value"], third["value_hex"]) == ("'+cmd", "0xff")
    assert ["X-Liftbridge-Format", "raw"] in json.loads(third["headers"])
    server.publish(b"\x81\xa1a\x01", "application/octet-stream", ack="all")
    assert export(server).text.endswith('"{""a"":1}",0x81a16101,\n')
    lines = export(server, format="ndjson").content
    server.create("copy")
    url, headers = f"{server.url}/v1/streams/copy/publish?as=messages&ack=all", {"Content-Type": "application/x-ndjson"}
    assert CLIENT.post(url, content=lines, headers=headers).json().get("published") == 4
    values = [
        [(it.get("value"), it.get("value_base64")) for it in server.messages(name)] for name in ["weather", "copy"]
    ]
    assert values[0] == values[1]
