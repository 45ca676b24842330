"""Three servers, some of which have no replica, are stopped, or are killed."""

import base64
import itertools
import subprocess
import sys
import time
from pathlib import Path

import pytest
from server import DEADLINE, run, wait_until

HERE = Path(__file__).parent
SECONDS_BETWEEN_KILLS = 5
HOUR = 3600 * 10**9
NO_RESPONDERS = "503"
UNAVAILABLE = 10008
# No message comes again, and no consumer is deleted, because a test is slow.
WITH_ACKS = {"ack_policy": "explicit", "ack_wait": HOUR}
IN_MEMORY = {"ack_policy": "none", "inactive_threshold": HOUR}


def call(client, name, body=b""):
    """Repeats a call while the stream has no leader, or its index is being built."""

    def attempt():
        answer = client.try_call(name, body)
        return answer.get("error", {}).get("err_code") != UNAVAILABLE and answer

    answer = wait_until(attempt, name)
    assert "error" not in answer, answer
    return answer


def create_stream(client, replicas):
    config = {"name": "ORDERS", "subjects": ["orders.*"], "num_replicas": replicas}
    call(client, "STREAM.CREATE.ORDERS", config | {"duplicate_window": HOUR, "allow_direct": True})


def create_consumer(client, name, **config):
    call(client, f"CONSUMER.CREATE.ORDERS.{name}", {"stream_name": "ORDERS", "config": {"name": name} | config})


def publish(client, text, *headers):
    """Repeats a publish that has found no leader, as the libraries do. The text is also the message's id."""

    def attempt():
        answer = client.request("orders.eu", text, [("Nats-Msg-Id", text), *headers])
        if not answer.status.startswith(NO_RESPONDERS):
            return answer.json().get("error", {}).get("err_code") != UNAVAILABLE and answer.json()

    return wait_until(attempt, "a leader")


def pull(client, consumer, batch=1):
    return client.ask(f"$JS.API.CONSUMER.MSG.NEXT.ORDERS.{consumer}", {"batch": batch, "expires": HOUR})


def confirm(client, message, ack="+ACK"):
    assert client.request(message.reply, ack).status == ""


def leader_of(cluster, client, stream="ORDERS"):
    name = wait_until(lambda: call(client, f"STREAM.INFO.{stream}")["cluster"].get("leader"), "a leader")
    return cluster.servers[name]


def stop_leader(cluster, clients):
    """Returns the stopped server when the servers of these clients know its successor."""
    leader = leader_of(cluster, clients[0])
    leader.stop()
    wait_until(lambda: all(leader_of(cluster, client) is not leader for client in clients), "another leader")
    return leader


def wait_until_missing(client, name, code):
    """A server learns of a deletion a moment after the one that has answered it."""
    wait_until(lambda: client.try_call(name).get("error", {}).get("err_code") == code, f"error {code} for {name}")


def wait_until_subscribed(subscriber, publisher):
    """Returns when the publisher's server knows all subscriptions that the subscriber has made."""
    probes = subscriber.subscribe("probe")

    def has_arrived():
        publisher.publish("probe")
        subscriber.flush()
        return subscriber.received[probes]

    wait_until(has_arrived, "a subscription on another server")


@pytest.fixture(params=["without a replica", "on a follower", "after a clean stop"])
def three_clients(request, cluster, connect):
    """Creates the stream. Returns a client of its leader, and two clients of the other servers that run."""
    clients = {server: connect(server.nats) for server in cluster}
    create_stream(clients[cluster.a], replicas=1 if request.param == "without a replica" else 3)
    cluster.wait_until_whole()
    at_leader = clients.pop(leader_of(cluster, clients[cluster.a]))
    if request.param != "after a clean stop":
        return at_leader, *clients.values()
    stop_leader(cluster, list(clients.values()))
    at_leader = clients.pop(leader_of(cluster, next(iter(clients.values()))))
    [(follower, client)] = clients.items()
    return at_leader, client, connect(follower.nats)


def test_the_calls_on_streams_work_away_from_the_leader(three_clients):
    at_leader, client, other = three_clients
    assert publish(client, "first") == {"stream": "ORDERS", "seq": 1}
    assert publish(other, "first") == {"stream": "ORDERS", "seq": 1, "duplicate": True}
    assert publish(other, "second", ("Nats-Expected-Last-Sequence", "1"))["seq"] == 2
    assert publish(client, "late", ("Nats-Expected-Last-Subject-Sequence", "1"))["error"]["err_code"] == 10071

    info = call(client, "STREAM.INFO.ORDERS", {"subjects_filter": ">"})
    assert (info["state"]["last_seq"], info["state"]["subjects"]) == (2, {"orders.eu": 2})
    assert len(info["cluster"].get("replicas", [])) == info["config"]["num_replicas"] - 1
    assert call(client, "INFO")["streams"] == 1
    assert call(client, "STREAM.NAMES", {"subject": "orders.eu"})["streams"] == ["ORDERS"]
    assert [stream["state"]["messages"] for stream in call(client, "STREAM.LIST")["streams"]] == [2]
    assert base64.b64decode(call(client, "STREAM.MSG.GET.ORDERS", {"seq": 1})["message"]["data"]) == b"first"
    assert client.request("$JS.API.DIRECT.GET.ORDERS.orders.eu").payload == b"second"

    call(client, "STREAM.UPDATE.ORDERS", info["config"] | {"max_msgs": 1})
    assert call(other, "STREAM.INFO.ORDERS")["state"]["first_seq"] == 2
    assert call(client, "STREAM.PURGE.ORDERS")["purged"] == 1
    assert call(other, "STREAM.INFO.ORDERS")["state"]["messages"] == 0
    call(client, "STREAM.DELETE.ORDERS")
    for observer in (at_leader, other):
        wait_until_missing(observer, "STREAM.INFO.ORDERS", 10059)


def create_one_consumer_of_each_kind(client):
    create_consumer(client, "pull", durable_name="pull", **WITH_ACKS)
    create_consumer(client, "push", durable_name="push", deliver_subject="deliveries.push", **WITH_ACKS)
    create_consumer(client, "ordered", deliver_subject="deliveries.ordered", **IN_MEMORY)


def test_the_calls_on_consumers_work_away_from_the_leader(three_clients):
    at_leader, client, other = three_clients
    pushed, ordered = other.subscribe("deliveries.push"), client.subscribe("deliveries.ordered")
    create_one_consumer_of_each_kind(client)
    waiting = pull(client, "pull", batch=2)
    for text in ["first", "second"]:
        publish(at_leader, text)
        assert client.next(ordered).payload == text.encode()
        delivery = other.next(pushed)
        assert delivery.payload == text.encode()
        confirm(other, delivery)

    # Any server takes the ack for a message that another one has delivered.
    first, second = client.next(waiting), client.next(waiting)
    confirm(client, first, "+WPI")
    confirm(other, first)
    confirm(client, second, "-NAK")
    again = other.next(pull(other, "pull"))
    assert (again.payload, again.numbers()["deliveries"]) == (b"second", 2)
    advisories = at_leader.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.ORDERS.pull")
    wait_until_subscribed(at_leader, other)
    confirm(other, again, "+TERM")
    assert at_leader.next(advisories).json()["stream_seq"] == 2

    names = ["ordered", "pull", "push"]
    assert call(other, "CONSUMER.NAMES.ORDERS")["consumers"] == names
    assert [consumer["name"] for consumer in call(other, "CONSUMER.LIST.ORDERS")["consumers"]] == names
    assert call(other, "CONSUMER.PAUSE.ORDERS.pull", {"pause_until": "2100-01-01T00:00:00Z"})["paused"]
    wait_until(lambda: call(client, "CONSUMER.INFO.ORDERS.pull").get("paused"), "the pause")
    for name in names:
        info = call(other, f"CONSUMER.INFO.ORDERS.{name}")
        assert (info["delivered"]["stream_seq"], info["num_ack_pending"], info["num_pending"]) == (2, 0, 0), name
        call(other, f"CONSUMER.DELETE.ORDERS.{name}")
        wait_until_missing(client, f"CONSUMER.INFO.ORDERS.{name}", 10014)


@pytest.mark.parametrize("three_clients", ["on a follower"], indirect=True)
def test_consumers_go_on_through_a_clean_stop_of_the_leader(cluster, three_clients):
    _, client, other = three_clients
    pushed, ordered = client.subscribe("deliveries.push"), client.subscribe("deliveries.ordered")
    create_one_consumer_of_each_kind(client)
    waiting = pull(client, "pull", batch=10)

    def expect(sequence, text):
        assert publish(other, text) == {"stream": "ORDERS", "seq": sequence}
        for subscription in (waiting, pushed, ordered):
            delivery = client.next(subscription)
            assert (delivery.status, delivery.payload) == ("", text.encode())
            assert delivery.numbers()["consumer_seq"] == sequence
            if subscription != ordered:
                confirm(client, delivery)

    expect(1, "before")
    leader = stop_leader(cluster, [client, other])
    assert publish(other, "before") == {"stream": "ORDERS", "seq": 1, "duplicate": True}
    expect(2, "meanwhile")
    assert client.request("$JS.API.DIRECT.GET.ORDERS", {"seq": 1}).payload == b"before"
    create_consumer(other, "late", durable_name="late", **WITH_ACKS)
    assert other.next(pull(other, "late")).payload == b"before"
    leader.start()
    cluster.wait_until_whole()
    expect(3, "after")


class Program:
    """One of the programs in `go`, `node` and `python`. Its argument is a list of URLs, with commas.

    It publishes to `orders.LANGUAGE` until its input ends. Each message has its id as its payload. It reads its own
    messages by a pull consumer and a push consumer, and all messages by an ordered consumer. Each line of its output
    has an event and an id:

    - `sending` comes before a publish, and `stored` after its ack, with the sequence. The last one is `finished` too.
    - `pulled`, `pushed` and `ordered` are deliveries.
    - `pull-confirmed` and `push-confirmed` are the answers to acks.
    """

    def __init__(self, language, command, directory):
        self.language = language
        self.output, self.errors = directory / f"{language}.out", directory / f"{language}.err"
        with self.output.open("w") as output, self.errors.open("w") as errors:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=errors)

    def close(self):
        with self.process:
            self.process.kill()
        # pytest shows this only for a test that failed.
        print(f"--- {self.language}\n{self.errors.read_text()[-2000:]}")

    def events(self):
        assert self.process.poll() is None, f"the program in {self.language} has ended"
        return [line.split() for line in self.output.read_text().split("\n")[:-1]]

    def ids(self, event):
        return [words[1] for words in self.events() if words[0] == event]

    def wait_for_more(self, event, count):
        wait_until(lambda: len(self.ids(event)) > count, f"the next `{event}` in {self.language}")

    def wait_for_all(self, event, ids):
        """The deadline is for each next message, so a backlog may take any time."""
        while missing := set(ids) - set(self.ids(event)):
            what = f"`{event}` of {len(missing)} messages such as {min(missing)} in {self.language}"
            wait_until(lambda missing=missing: missing.intersection(self.ids(event)), what)


def pulled_after_their_acks(events):
    """Each fetch has a new inbox, and begins after the acks for the one before."""
    confirmed = set()
    for event, name, *_ in events:
        if event == "pull-confirmed":
            confirmed.add(name)
        elif event == "pulled" and name in confirmed:
            yield name


def pushed_after_their_acks(events):
    """A repetition may be on its way during an ack. It is then ahead of all that is published after that ack."""
    sent_at, confirmed_at, newest = {}, {}, 0
    for line, (event, name, *_) in enumerate(events):
        if event == "sending":
            sent_at[name] = line
        elif event == "push-confirmed":
            confirmed_at.setdefault(name, line)
        elif event == "pushed":
            if confirmed_at.get(name, line) < newest:
                yield name
            newest = max(newest, sent_at[name])


@pytest.fixture
def commands(tmp_path):
    run("go", "build", "-o", tmp_path / "orders", ".", cwd=HERE / "go")
    return {
        "go": [tmp_path / "orders"],
        "node": ["node", HERE / "node/orders.cjs"],
        "python": [sys.executable, HERE / "python/orders.py"],
    }


def kill_in_turns(cluster, connect, count, stream):
    """Kills a server and starts it again, and yields after each start."""
    in_turn = itertools.cycle(cluster)
    for turn in range(count):
        # Every other kill hits the leader, which stays away long enough for another server to take over.
        server, absence = (leader_of(cluster, connect(cluster.a.nats), stream), 3) if turn % 2 else (next(in_turn), 0)
        next_kill = time.monotonic() + SECONDS_BETWEEN_KILLS
        server.kill()
        time.sleep(absence)
        server.start()
        yield
        time.sleep(max(next_kill - time.monotonic(), 0))


def test_increments_of_a_key_are_linearizable_through_kills(cluster, connect, cleanup, tmp_path, full, record_property):
    kills = 24 if full else 6
    run("go", "build", "-o", tmp_path / "counter", "./counter", cwd=HERE / "go")
    program = Program("counter", [tmp_path / "counter", *(server.nats_url for server in cluster)], tmp_path)
    cleanup.callback(program.close)
    program.wait_for_more("incremented", 0)
    for _ in kill_in_turns(cluster, connect, kills, "KV_counter"):
        program.wait_for_more("incremented", len(program.ids("incremented")))
    program.process.stdin.close()
    assert program.process.wait(DEADLINE) == 0
    record_property(f"history across {kills} kills", program.output.read_text().splitlines()[-1])


def test_programs_miss_nothing_through_kills(commands, cluster, connect, cleanup, tmp_path, full, record_property):
    kills = 12 if full else 4
    create_stream(connect(cluster.a.nats), replicas=3)
    cluster.wait_until_whole()
    urls, programs = [server.nats_url for server in cluster], []
    for first, (language, command) in enumerate(commands.items()):
        programs.append(Program(language, [*command, ",".join(urls[first:] + urls[:first])], tmp_path))
        cleanup.callback(programs[-1].close)
    for program, event in itertools.product(programs, ["pull-confirmed", "push-confirmed", "ordered"]):
        program.wait_for_more(event, 0)

    for _ in kill_in_turns(cluster, connect, kills, "ORDERS"):
        for program, count in [(program, len(program.ids("stored"))) for program in programs]:
            program.wait_for_more("stored", count)
    for program in programs:
        program.process.stdin.close()
    wait_until(lambda: all(program.ids("finished") for program in programs), "the last publishes")
    cluster.wait_until_whole()

    acks = [(int(words[2]), words[1]) for program in programs for words in program.events() if words[0] == "stored"]
    stored = cluster.a.values("ORDERS")
    assert sorted(acks) == list(enumerate(stored, start=1))
    record_property(f"messages across {kills} kills", len(stored))
    for program in programs:
        check_deliveries(program, stored, connect(cluster.a.nats))


def check_deliveries(program, stored, client):
    def is_idle(consumer):
        info = call(client, f"CONSUMER.INFO.ORDERS.{program.language}-{consumer}")
        return info["num_pending"] == info["num_ack_pending"] == 0

    for consumer, event in [("pull", "pulled"), ("push", "pushed")]:
        program.wait_for_all(event, program.ids("stored"))
        wait_until(lambda consumer=consumer: is_idle(consumer), f"all acks of {program.language}-{consumer}")
        assert set(program.ids(event)) == set(program.ids("stored")), program.language
    assert not list(pulled_after_their_acks(program.events())), program.language
    assert not list(pushed_after_their_acks(program.events())), program.language
    while (ordered := program.ids("ordered")) != stored:
        assert ordered == stored[: len(ordered)], program.language
        program.wait_for_more("ordered", len(ordered))
