"""What the tests of tiered storage, backups and imports share."""

import json
import re

import httpx
import pytest

import stores
from server import DEADLINE, run, wait_until

# Only the tests request rounds, unless they set another interval.
TIERED = {"storage.tiered.enabled": "true", "storage.tiered.upload.interval": "24h", "storage.tiered.read.timeout": "2s"}
SOON_COLD = ["--segment-max-bytes", "4KiB", "--local-retention", "1ms", "--cleaner-interval", "1s"]
KEY = {"LIFTBRIDGE_ENCRYPTION_KEY": "0123456789abcdef"}


@pytest.fixture(params=stores.STORES)
def any_store(request, tmp_path_factory, full):
    if request.param in stores.ONLY_WITH_FULL and not full:
        pytest.skip("needs --full")
    with stores.STORES[request.param](tmp_path_factory.mktemp("store")) as store:
        yield store


@pytest.fixture
def folder(tmp_path_factory):
    with stores.folder(tmp_path_factory.mktemp("store")) as store:
        yield store


@pytest.fixture
def double(tmp_path_factory):
    with stores.double(tmp_path_factory.mktemp("store")) as store:
        yield store


@pytest.fixture
def tiered(new_server):
    """Starts a server with a store."""

    def start(store, name="server", settings=None, variables=None):
        server = new_server(name, TIERED | store.settings | (settings or {}))
        server.settings |= variables or {}
        server.start()
        return server

    return start


def create(server, *flags, stream="weather"):
    server.admin("streams", "create", stream, *SOON_COLD, *flags)


def unavailable(server):
    """The text for a reader that does not try again."""
    answer = httpx.get(f"{server.url}/v1/streams/weather/messages", timeout=DEADLINE)
    assert answer.status_code == 503, answer.text
    return answer.text


def value(number):
    return f"message {number:05} " + "." * 200


def publish(server, numbers, stream="weather", *flags):
    command = [server.programs / "liftbridge-admin", "--address", server.grpc, "--timeout", "300s", "publish", stream, "--stdin"]
    run(*command, "--ack", "all", *flags, input="".join(value(number) + "\n" for number in numbers).encode(), env=server.environment)


def archive(server, numbers, stream="weather"):
    """Publishes and uploads. Then waits until the leader has deleted the files of the earlier messages."""
    publish(server, numbers[:-1], stream)
    publish(server, numbers[-1:], stream)
    server.admin("archive", "upload")
    wait_until(lambda: local_start(server, stream) > numbers[0], "the deletion of archived files")


def tiers(server, stream="weather"):
    return {line["topic"]: line["text"] for line in server.shown("partitions", "explain", stream, "0").get("tiers", [])}


def local_start(server, stream="weather"):
    found = re.match(r"from offset (\d+)", tiers(server, stream).get("local", ""))
    return int(found[1]) if found else 0


def offsets(server, stream="weather", *flags):
    """The offsets of the messages. Each must have the value that was published there."""
    messages = server.messages(stream, *flags)
    assert all(message["value"] == value(message["offset"]) for message in messages)
    return [message["offset"] for message in messages]


def troubles(server):
    return " ".join(json.loads(server.try_admin("cluster", "health", "--format", "json").stdout)["reasons"])


def refusal(server, *arguments):
    result = server.try_admin(*arguments)
    assert result.returncode != 0, result.stdout
    return result.stderr


def flip_bit(file, position):
    content = bytearray(file.read_bytes())
    content[position] ^= 1
    file.write_bytes(content)
