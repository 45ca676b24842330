"""One table of cases for each operator's command. It runs through the command line, HTTP, the console and Kafka."""

from contextlib import closing

import httpx
import pytest
from brokers import Brokers
from clients import Admin, commit, committed, config, result
from confluent_kafka import OFFSET_END, KafkaException, Producer, TopicPartition
from raw_requests import Connection
from server import DEADLINE, wait_until

# The stream has the offsets 3 to 9, and its reader is at 6.
CURRENT = 6
END = 10
BEYOND = "ends at offset 10"
UNREADABLE = "a position is"
# Each position, with the next message afterwards or with words of the refusal.
POSITIONS = {
    "earliest": 3,
    "start": 3,
    "latest": 9,
    "new": END,
    "end": END,
    "5": 5,
    "offset:5": 5,
    "1": 3,
    "10": END,
    "-1h": 3,
    "time:1700000000": 3,
    "2099-01-01T00:00:00Z": END,
    "11": BEYOND,
    "offset:11": BEYOND,
    "1798650110": BEYOND,
    "last": UNREADABLE,
}
HTTP = httpx.Client(timeout=DEADLINE)
CONSOLE = "console/api/"


def fill(server, stream="jobs"):
    server.create(stream)
    lines = "".join(f"{number}\n" for number in range(END))
    HTTP.post(f"{server.url}/v1/streams/{stream}/publish/raw?lines=true&ack=all", content=lines).raise_for_status()
    server.admin("streams", "truncate", stream, "--before", "3", "--yes")


def command(server, *arguments):
    """Returns the refusal, or `None`."""
    ran = server.try_admin(*arguments)
    return ran.stderr if ran.returncode else None


def post(server, path, body):
    """Returns the refusal, or `None`."""
    headers = {"Origin": server.url} if path.startswith(CONSOLE) else {}
    answer = HTTP.post(f"{server.url}/{path}", json=body, headers=headers)
    return None if answer.is_success else answer.text


def check_moves(move, lags):
    for position, expected in POSITIONS.items():
        assert move(str(CURRENT)) is None
        refusal = move(position)
        if isinstance(expected, str):
            assert expected in (refusal or ""), position
            assert set(lags()) == {END - CURRENT}, position
        else:
            assert (refusal, set(lags())) == (None, {END - expected}), position


@pytest.mark.parametrize("protocol", ["liftbridge", "kafka"])
def test_a_group_moves_and_has_the_same_lag_everywhere(server, protocol):
    fill(server)
    flags = ["--kafka"] if protocol == "kafka" else []

    def lags():
        yield server.shown("groups", "lag", "billing")[0]["lag"]
        for prefix in ["", CONSOLE]:
            yield HTTP.get(f"{server.url}/{prefix}v1/groups/billing").json()["lag"]
        [line] = [it for it in server.metrics().splitlines() if it.startswith("liftbridge_consumer_group_lag{")]
        yield float(line.split()[-1])

    path = f"v1/groups/billing/move?protocol={protocol}"
    check_moves(lambda to: command(server, "groups", "seek", "billing", "--stream=jobs", f"--to={to}", *flags), lags)
    check_moves(lambda to: post(server, path, {"stream": "jobs", "to": to}), lags)
    check_moves(lambda to: post(server, CONSOLE + path, {"stream": "jobs", "to": to}), lags)
    if protocol == "kafka":
        assert committed(server, "billing", "jobs") == CURRENT
    assert command(server, "groups", "delete", "billing", "--stream=jobs", "--yes") is None


def post_when_available(url, body):
    """A new cluster still spreads its leaders. A server answers 503 while the partition with the positions moves."""

    def answer():
        response = HTTP.post(url, json=body)
        return None if response.status_code == 503 else response

    return wait_until(answer, "an answer other than 503").raise_for_status().json()


@pytest.mark.parametrize("protocol", ["liftbridge", "kafka"])
def test_each_server_of_a_cluster_can_correct_the_move_of_another(cluster, protocol):
    fill(cluster.a)
    path = f"v1/groups/billing/move?protocol={protocol}"
    before = None
    for server, to in zip([*cluster, *cluster], [9, 8, 7, 6, 5, 4], strict=True):
        moved = post_when_available(f"{server.url}/{path}", {"stream": "jobs", "to": to})
        assert moved["partitions"] == [{"partition": 0, "from": before, "to": to}]
        before = to


def test_the_command_line_has_the_same_rules_for_an_older_cluster(start_server):
    server = start_server({"clustering.upgrade.finalize": "manual"})
    fill(server)
    check_moves(
        lambda to: command(server, "groups", "seek", "billing", "--stream=jobs", f"--to={to}"),
        lambda: [server.shown("groups", "lag", "billing")[0]["lag"]],
    )


def backlogs(server):
    return [it["backlog"] for it in server.shown("queues", "describe", "mail")["partitions"]]


def test_a_queue_moves(server):
    fill(server)
    server.admin("queues", "create", "mail", "--streams", "jobs", "--start", "start")
    check_moves(lambda to: command(server, "queues", "seek", "mail", f"--to={to}", "--yes"), lambda: backlogs(server))
    path = f"{CONSOLE}move-queue?queue=mail"
    check_moves(lambda to: post(server, path, {"stream": "jobs", "to": to}), lambda: backlogs(server))


def test_kafkas_calls_take_any_offset_as_kafka_does(server):
    fill(server)
    with closing(Connection(server.address)) as wire:
        for offset, backlog in [(1, 7), (5, 5), (10, 0), (11, 0)]:
            commit(server, "billing", "jobs", offset)
            assert committed(server, "billing", "jobs") == offset
            topics = [{"topic_name": "jobs", "partitions": [{"partition_index": 0, "start_offset": offset}]}]
            assert wire.call("AlterShareGroupOffsets", 0, group_id="mail", topics=topics).error_code == 0
            assert backlogs(server) == [backlog]


def test_reads_and_truncation_take_the_same_positions(server):
    fill(server)
    for number, (position, expected) in enumerate(POSITIONS.items()):
        page = HTTP.get(f"{server.url}/v1/streams/jobs/messages", params={"from": position, "partition": 0})
        fill(server, f"cut-{number}")
        refusal = command(server, "streams", "truncate", f"cut-{number}", f"--before={position}", "--yes")
        kept = len(server.messages(f"cut-{number}"))
        if isinstance(expected, str):
            assert page.status_code == (416 if expected == BEYOND else 400), position
            assert expected in command(server, "subscribe", "jobs", f"--from={position}"), position
            assert refusal and kept == 7, position
        else:
            assert (len(page.json()["messages"]), refusal, kept) == (END - expected, None, END - expected), position
            # From the end, the command asks for --follow.
            if position not in ["new", "end"]:
                assert len(server.messages("jobs", f"--from={position}")) == END - expected, position


def empty_by_kafka(server, stream):
    admin = Admin(server)
    try:
        result(admin.delete_records([TopicPartition(stream, 0, OFFSET_END)]))
    except KafkaException as error:
        return str(error)
    return None


def test_a_stream_is_emptied_unless_a_transaction_is_open(server):
    ways = {
        "command": lambda stream: command(server, "streams", "truncate", stream, "--before=end", "--yes"),
        "http": lambda stream: post(server, f"v1/streams/{stream}/empty", {}),
        "console": lambda stream: post(server, f"{CONSOLE}v1/streams/{stream}/empty", {}),
        "kafka": lambda stream: empty_by_kafka(server, stream),
    }
    producer = Producer(config(server, transactional_id="job"))
    producer.init_transactions(DEADLINE)
    for stream, empty in ways.items():
        fill(server, stream)
        producer.begin_transaction()
        producer.produce(stream, b"open")
        assert producer.flush(DEADLINE) == 0
        assert empty(stream), stream
        producer.commit_transaction(DEADLINE)
        wait_until(lambda stream=stream: len(server.messages(stream)) == 8, "all messages")
        assert (empty(stream), server.messages(stream)) == (None, []), stream


def test_a_refused_truncation_removes_nothing(server):
    server.admin("streams", "create", "jobs", "--partitions=2")
    server.admin("publish", "jobs", "kept", "--partition=0", "--ack=all")
    assert "takes no fields" in post(server, "v1/streams/jobs/empty", {"partition": 1, "preview": True})
    assert HTTP.post(f"{server.url}/v1/streams/jobs/empty", content="{preview:true}").status_code == 400
    server.admin("streams", "create", "idle")
    assert HTTP.post(f"{server.url}/v1/streams/idle/empty", content="[]").status_code == 200
    producer = Producer(config(server, transactional_id="job"))
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    producer.produce("jobs", b"open", partition=1)
    assert producer.flush(DEADLINE) == 0
    assert "nothing was removed" in command(server, "streams", "truncate", "jobs", "--before=+1h", "--yes")
    assert server.values("jobs") == ["kept"]
    assert len(server.shown("streams", "list", "--limit=1")) == 1


def test_a_time_counts_aborted_messages_for_a_queue_that_reads_them_and_for_a_truncation(server):
    server.create("jobs")
    producer = Producer(config(server, transactional_id="job"))
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    producer.produce("jobs", b"aborted")
    assert producer.flush(DEADLINE) == 0
    producer.abort_transaction(DEADLINE)
    wait_until(lambda: HTTP.get(f"{server.url}/v1/streams/jobs").json()["held_back"] == 0, "the marker")
    server.admin("queues", "create", "mail", "--streams=jobs", "--start=-1h", "--isolation=read_uncommitted")
    assert len(HTTP.post(f"{server.url}/v1/queues/mail/take?wait=10").json()["messages"]) == 1

    server.admin("streams", "alter", "jobs", "--partitions=2")
    assert [it["earliest"] for it in server.shown("streams", "truncate", "jobs", "--before=+1h", "--yes")] == [2, 0]


@pytest.mark.parametrize(("servers", "killed"), [(1, 0), (3, 1)])
def test_a_new_stream_has_a_replica_on_each_of_up_to_three_servers(new_server, start_server, servers, killed):
    members = [start_server()] if servers == 1 else list(Brokers([new_server() for _ in range(servers)]))
    server = members[0]
    for member in members[servers - killed :]:
        member.kill()
    server.admin("streams", "create", "command")
    assert post(server, "v1/streams", {"name": "http"}) is None
    assert post(server, f"{CONSOLE}v1/streams", {"name": "console"}) is None
    with closing(Connection(server.address)) as wire:
        topic = {"name": "kafka", "num_partitions": -1, "replication_factor": -1, "assignments": [], "configs": []}
        wire.call("CreateTopics", 5, topics=[topic], timeout_ms=30_000, validate_only=False)
    for stream in ["command", "http", "console", "kafka"]:
        assert HTTP.get(f"{server.url}/v1/streams/{stream}").json()["replicas"] == servers, stream


def test_a_limit_is_set_and_removed_beside_another_one(server, cleanup):
    wire = cleanup.enter_context(closing(Connection(server.address)))
    entity = [{"entity_type": "user", "entity_name": "ada"}]

    def by_command(limit, value):
        if value is None:
            return command(server, "quotas", "remove", "user", "ada", "--limit", limit, "--yes")
        return command(server, "quotas", "set", "user", "ada", f"--{limit}={value}")

    def by_console(limit, value):
        holder = {"user": "ada", "client": "", "address": ""}
        limits = {limit: "" if value is None else str(value)}
        return post(server, f"{CONSOLE}access", {"change": "put_quota", "holder": holder, "limits": limits})

    def by_kafka(limit, value):
        ops = [{"key": f"liftbridge.{limit}", "value": float(value or 0), "remove": value is None}]
        answer = wire.call("AlterClientQuotas", 1, entries=[{"entity": entity, "ops": ops}], validate_only=False)
        return answer.entries[0].error_code

    steps = [
        ("requests", 5, [5]),
        ("connections", 7, [5, 7]),
        ("requests", 0, [5, 7]),
        ("requests", None, [7]),
        ("connections", None, []),
    ]
    for change in [by_command, by_console, by_kafka]:
        for limit, value, expected in steps:
            assert bool(change(limit, value)) == (value == 0), (change.__name__, limit, value)
            entries = wire.call("DescribeClientQuotas", 1, components=[], strict=False).entries
            assert sorted(it.value for entry in entries for it in entry.values) == expected
