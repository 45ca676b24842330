"""Runs the commands of the guides as they are written, but with free ports."""

import base64
import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from comparison import comparable
from peers import ROOT
from server import DEADLINE, run, wait_until

GUIDE = "coming-from-jetstream.md"
FIRST, STORES, JOBS, PROTOCOLS, DEAD_LETTERS, RIGHTS, COPY = SECTIONS = [
    "Coming from JetStream",
    "Keep values and files",
    "Remove finished jobs",
    "Use a stream through other protocols",
    "Give a consumer dead letters",
    "Give users their rights",
    "Copy a stream from nats-server",
]
ORIGIN, EXPECTED = "Copied-From-Sequence", "Nats-Expected-Last-Sequence"


def sections(page):
    """The shell commands of a page, by their headings."""
    parts = re.split(r"^#+ (.*)\n", (ROOT / "docs" / page).read_text(), flags=re.MULTILINE)[1:]
    blocks = (re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL) for text in parts[1::2])
    return {heading: "".join(found).splitlines() for heading, found in zip(parts[::2], blocks, strict=True) if found}


class Terminal:
    """A shell in which all programs find the server of the test."""

    def __init__(self, server, peer_programs):
        self.server = server
        path = [server.programs, peer_programs, Path(sys.executable).parent, os.environ["PATH"]]
        self.environment = {
            "PATH": os.pathsep.join(map(str, path)),
            # The `nats` command must not find the contexts of the developer.
            "HOME": str(server.directory),
            "NATS_URL": server.nats_url,
            "NATS_TIMEOUT": f"{DEADLINE}s",
            "LIFTBRIDGE_ADDRESS": server.grpc,
        }

    def arguments(self, command):
        command = command.replace("127.0.0.1:9092", self.server.kafka).replace("127.0.0.1:4222", self.server.nats)
        return shlex.split(command)

    def options(self):
        return {"env": self.environment, "cwd": ROOT, "stdin": subprocess.DEVNULL}

    def run(self, command):
        return run(*self.arguments(command), **self.options()).decode()

    def try_run(self, command):
        options = {"capture_output": True, "text": True, "timeout": DEADLINE} | self.options()
        return subprocess.run(self.arguments(command), check=False, **options)

    def run_section(self, heading):
        return [self.run(command) for command in sections(GUIDE)[heading] if not command.startswith("liftbridged")]


@pytest.fixture
def server(new_server):
    """A server with the flags of the guide."""
    server = new_server()
    del server.settings["LIFTBRIDGE_NATS_EMBEDDED"], server.settings["LIFTBRIDGE_KAFKA_LISTEN"]
    program, *flags = sections(GUIDE)[FIRST][0].replace("--kafka-listen on", f"--kafka-listen {server.kafka}").split()
    assert program == "liftbridged"
    server.start(*flags)
    return server


@pytest.fixture
def terminal(server, peer_programs):
    return Terminal(server, peer_programs)


def test_each_section_with_commands_has_a_test():
    assert list(sections(GUIDE)) == SECTIONS


def test_the_first_message_is_read_through_all_protocols(terminal):
    created, _, consumer, delivered, through_kafka = terminal.run_section(FIRST)
    assert "Stream ORDERS was created" in created
    assert "ORDERS > billing" in consumer
    assert '{"id":7}' in delivered and "Acknowledged message" in delivered
    assert through_kafka == '{"id":7}\n'
    _, subscribed = terminal.run_section(PROTOCOLS)
    assert '{"id":7}' in subscribed and '{"id":8}' in subscribed
    delivered = terminal.run("nats consumer next ORDERS billing")
    assert "subj: orders.us" in delivered and "str seq: 2" in delivered
    assert terminal.try_run("liftbridge-admin publish ORDERS --key parcels.us 9").returncode != 0
    terminal.run("nats stream edit ORDERS --subjects 'orders.>,parcels.>' --max-msgs 1 --force")
    terminal.run("liftbridge-admin publish ORDERS --key parcels.us 9")
    wait_until(lambda: terminal.server.values("ORDERS") == ["9"], "the limit")


def test_a_bucket_keeps_values_and_a_store_keeps_files(terminal, tmp_path):
    _, _, value, _, _ = terminal.run_section(STORES)
    assert value.strip() == "blue"
    for command in ["create SETTINGS size 9", "update SETTINGS size 10 2", "del SETTINGS colour --force"]:
        terminal.run(f"nats kv {command}")
    assert terminal.try_run("nats kv create SETTINGS size 11").returncode != 0
    assert terminal.run("nats kv ls SETTINGS").split() == ["size"]
    assert terminal.run("nats kv history SETTINGS size").count("PUT") == 2
    for command in ["revert SETTINGS size 2 --force", "edit SETTINGS --history 1", "compact SETTINGS --force"]:
        terminal.run(f"nats kv {command}")
    assert terminal.run("nats kv get SETTINGS size --raw").strip() == "9"
    terminal.run(f"nats object get FILES README.md --output {tmp_path / 'copy'} --no-progress")
    assert (tmp_path / "copy").read_bytes() == (ROOT / "README.md").read_bytes()
    assert "README.md" in terminal.run("nats object ls FILES")
    terminal.run("nats object del FILES README.md --force")
    assert "README.md" not in terminal.run("nats object ls FILES")


def test_a_finished_job_is_removed(terminal, server):
    *_, delivered = terminal.run_section(JOBS)
    assert '{"to":"ada"}' in delivered
    wait_until(lambda: not server.values("JOBS"), "the removal")


def test_a_consumer_gets_dead_letters(terminal, server, connect):
    terminal.run_section(FIRST)
    terminal.run_section(DEAD_LETTERS)
    assert "$JS/ORDERS/billing" in terminal.run("liftbridge-admin queues list")
    client = connect(server.nats)
    advisories = client.subscribe("$JS.EVENT.ADVISORY.CONSUMER.>")
    for order, answers, kind in [("bad", ["+TERM"], "MSG_TERMINATED"), ("hard", ["-NAK"] * 5, "MAX_DELIVERIES")]:
        client.request("orders.eu", order)
        for answer in answers:
            client.request(client.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing").reply, answer)
        assert client.next(advisories).subject == f"$JS.EVENT.ADVISORY.CONSUMER.{kind}.ORDERS.billing"
    wait_until(lambda: server.values("billing.dead") == ["bad", "hard"], "the dead letters")
    # An edit through JetStream's API keeps the dead letters.
    terminal.run("nats consumer edit ORDERS billing --max-deliver 6 --force")
    client.request("orders.eu", "worse")
    terminal.run("nats consumer next ORDERS billing --term")
    wait_until(lambda: server.values("billing.dead") == ["bad", "hard", "worse"], "the next dead letter")


def test_the_rules_let_ada_publish_and_bob_consume(terminal, server, tmp_path):
    _, add_stream, publish, add_consumer, take, _ = sections(GUIDE)[FIRST]
    terminal.run(add_stream)
    for name in ["ops", "ada", "bob"]:
        (tmp_path / name).write_text(f"{name}-secret")
        terminal.run(f"liftbridge-admin users add {name} --new-password-file {tmp_path / name}")
    terminal.run("liftbridge-admin acl add ops --allow all --cluster --stream '*' --group '*' --subject '>'")
    terminal.environment |= {"LIFTBRIDGE_USER": "ops", "LIFTBRIDGE_PASSWORD": "ops-secret"}
    terminal.run("liftbridge-admin acl mode enforce")
    terminal.run_section(RIGHTS)

    def by(name, command):
        return f"{command} --user {name} --password {name}-secret --inbox-prefix _INBOX.{name}"

    terminal.run(by("ada", publish))
    terminal.run(by("bob", add_consumer))
    assert '{"id":7}' in terminal.run(by("bob", take))
    assert terminal.try_run(by("bob", add_consumer.replace("billing", "other"))).returncode != 0
    assert terminal.try_run(by("ada", "nats stream get ORDERS 1")).returncode != 0


def test_an_ordinary_stream_answers_jetstream_publishers(terminal, server):
    commands = sections("nats.md")
    terminal.run(commands["Store NATS messages"][0])
    [alter] = commands["Answer JetStream publishers"]
    terminal.run(alter)
    terminal.run("nats pub --jetstream parcels.eu first")
    assert json.loads(terminal.run("nats request --raw parcels.eu second")) == {"stream": "parcels", "seq": 2}
    assert server.values("parcels") == ["first", "second"]


@pytest.fixture
def source(nats_server, connect):
    """A client of a nats-server with the empty stream ORDERS."""
    client = connect(nats_server)
    config = {"name": "ORDERS", "subjects": ["orders.>"], "max_msgs": 100_000, "metadata": {"owner": "ada"}}
    client.call("STREAM.CREATE.ORDERS", config | {"allow_atomic": True})
    yield client
    client.call("STREAM.DELETE.ORDERS")


@pytest.fixture
def copy(nats_server):
    [command] = sections(GUIDE)[COPY]
    return command.replace("old.example:4222", nats_server)


def stored(client, sequence):
    """The subject, the lines of the headers, and the payload of a message."""
    message = client.call("STREAM.MSG.GET.ORDERS", {"seq": sequence})["message"]
    lines = base64.b64decode(message.get("hdrs", "")).decode().split("\r\n")[1:-2]
    return message["subject"], lines, base64.b64decode(message.get("data", ""))


def test_a_copy_has_the_configuration_and_the_messages(terminal, server, connect, source, copy):
    assert terminal.run(copy) == "the target has 0 copies\n"
    source.request("orders.eu", b"\x00\xff", [("k", "v"), ("Nats-Msg-Id", "a"), (EXPECTED, "0")])
    source.request("orders.eu", "deleted")
    source.request("orders.us", b"", [("Nats-Batch-Id", "b"), ("Nats-Batch-Sequence", "1"), ("Nats-Batch-Commit", "1")])
    source.request("orders.us", "repeated", [("k", "1"), ("k", "2"), ("letter", "ø")])
    source.call("STREAM.MSG.DELETE.ORDERS", {"seq": 2})
    for _ in range(2):
        assert terminal.run(copy) == "the target has 3 copies\n"
    target = connect(server.nats)
    assert [stored(target, sequence) for sequence in [1, 2, 3]] == [
        ("orders.eu", ["k: v", f"{ORIGIN}: 1", f"{EXPECTED}: 0"], b"\x00\xff"),
        ("orders.us", [f"{ORIGIN}: 3", f"{EXPECTED}: 1"], b""),
        ("orders.us", ["k: 2", "letter: ø", f"{ORIGIN}: 4", f"{EXPECTED}: 2"], b"repeated"),
    ]
    theirs, ours = (comparable(client.call("STREAM.INFO.ORDERS")["config"]) for client in [source, target])
    assert ours == theirs
    assert not source.call("CONSUMER.NAMES.ORDERS")["consumers"]


def test_an_interrupted_copy_goes_on_where_it_has_stopped(terminal, server, connect, source, copy, cleanup):
    numbers = [str(number) for number in range(3000)]
    for inbox in [source.ask("orders.eu", number) for number in numbers]:
        source.next(inbox)
    target = connect(server.nats)
    copies = target.subscribe("orders.>")
    target.flush()
    process = cleanup.enter_context(subprocess.Popen(terminal.arguments(copy), **terminal.options()))
    cleanup.callback(process.kill)
    for _ in range(700):
        target.next(copies)
    process.kill()
    target.close()
    # A copy that was on its way during the next start makes that run fail, and never doubles a message.
    while "wrong last sequence" in (result := terminal.try_run(copy)).stderr:
        pass
    assert result.stdout == "the target has 3000 copies\n", result.stderr
    assert server.values("ORDERS") == numbers


def test_a_copy_refuses_a_target_with_other_messages(terminal, server, connect, source, copy):
    terminal.run(copy)
    connect(server.nats).request("orders.eu", "new")
    source.request("orders.eu", "old")
    assert "has other messages" in terminal.try_run(copy).stderr
    assert server.values("ORDERS") == ["new"]


def test_a_copy_says_so_if_a_limit_has_removed_copies(terminal, source, copy):
    """Each copy has two more headers, so a stream that is full at the source does not fit."""
    source.call("STREAM.UPDATE.ORDERS", {"name": "ORDERS", "subjects": ["orders.>"], "max_bytes": 500})
    for _ in range(20):
        source.request("orders.eu", "m")
    result = terminal.try_run(copy)
    assert result.returncode != 0
    assert "max_bytes" in result.stderr
