"""A client of the stream `ORDERS`, and the fixtures for trying that stream with other features."""

import httpx
import pytest
from server import PLAIN_HTTP, wait_until

SECOND = 10**9
HOUR = 3600 * SECOND
UNAVAILABLE = 10008
QUEUE = "$JS/ORDERS/billing"


class Orders:
    """A client of the stream `ORDERS`. No message comes again because a test is slow."""

    def __init__(self, client):
        self.client = client

    def try_call(self, name, body=b""):
        """Repeats a call while the stream has no leader, or its index is being built."""

        def attempt():
            answer = self.client.try_call(name, body)
            return answer.get("error", {}).get("err_code") != UNAVAILABLE and answer

        return wait_until(attempt, name)

    def call(self, name, body=b""):
        answer = self.try_call(name, body)
        assert "error" not in answer, answer
        return answer

    def create(self, **config):
        self.call("STREAM.CREATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.>"]} | config)
        return self

    def update(self, **changes):
        self.call("STREAM.UPDATE.ORDERS", self.config() | changes)

    def add_consumer(self, name="billing", **config):
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": HOUR} | config
        self.call(f"CONSUMER.CREATE.ORDERS.{name}", {"stream_name": "ORDERS", "config": config})

    def try_publish(self, body="order", subject="orders.eu", headers=()):
        """Repeats a publish that has found no leader, as the libraries do."""

        def attempt():
            answer = self.client.request(subject, body, headers)
            return not answer.status and answer.json().get("error", {}).get("err_code") != UNAVAILABLE and answer.json()

        return wait_until(attempt, "a leader")

    def publish(self, count=1, **message):
        """Returns the sequences."""
        answers = [self.try_publish(**message) for _ in range(count)]
        assert not any("error" in answer for answer in answers), answers
        return [answer["seq"] for answer in answers]

    def take(self, count, consumer="billing"):
        pull = self.client.ask(f"$JS.API.CONSUMER.MSG.NEXT.ORDERS.{consumer}", {"batch": count, "expires": HOUR})
        messages = [self.client.next(pull) for _ in range(count)]
        assert not any(message.status for message in messages), messages
        return messages

    def settle(self, message, outcome="+ACK"):
        assert self.client.request(message.reply, outcome).status == ""

    def work(self, count, consumer="billing"):
        """Takes and acks so many messages, and returns their sequences."""
        messages = self.take(count, consumer)
        for message in messages:
            self.settle(message)
        return [message.numbers()["stream_seq"] for message in messages]

    def config(self):
        return self.call("STREAM.INFO.ORDERS")["config"]

    def state(self):
        """The number of messages, and the first and the last sequence."""
        state = self.call("STREAM.INFO.ORDERS")["state"]
        return state["messages"], state["first_seq"], state["last_seq"]

    def unfinished(self, consumer="billing"):
        info = self.call(f"CONSUMER.INFO.ORDERS.{consumer}")
        return info["num_pending"] + info["num_ack_pending"]


@pytest.fixture
def orders_at(connect):
    return lambda server: Orders(connect(server.nats))


@pytest.fixture
def orders(server, orders_at):
    """An empty stream with the consumer `billing`."""
    orders = orders_at(server).create()
    orders.add_consumer()
    return orders


@pytest.fixture
def archive(tmp_path):
    (tmp_path / "archive").mkdir()
    return tmp_path / "archive"


@pytest.fixture
def start_with_store(new_server, archive):
    def start(name, settings=None):
        server = new_server(name)
        server.configure({"storage.tiered.remote.type": "local", "storage.tiered.remote.path": archive})
        server.configure(settings or {})
        server.start()
        return server

    return start


@pytest.fixture
def linked(new_server):
    """Two clusters of one server, each with a link to the other."""
    eu, us = new_server("eu"), new_server("us")
    eu.start()
    us.start()
    us.admin("links", "add", "eu", "--servers", eu.grpc)
    eu.admin("links", "add", "us", "--servers", us.grpc)
    return eu, us


def offsets(server):
    return [message["offset"] for message in server.messages("ORDERS")]


def refusal(server, *command):
    result = server.try_admin("--timeout", "5m", *command)
    assert result.returncode == 1, result
    return result.stderr


def post(server, subject):
    headers = {"X-Liftbridge-Key-Field": "to"}
    return httpx.post(f"{server.url}/v1/streams/ORDERS/publish", json={"to": subject}, headers=headers, **PLAIN_HTTP)


def mirror(us, orders_at, state):
    """Returns a client of the mirror when that has the state."""
    us.admin("links", "mirror", "eu", "ORDERS")
    copy = orders_at(us)
    wait_until(lambda: "error" not in copy.try_call("STREAM.INFO.ORDERS") and copy.state() == state, "the mirror")
    return copy
