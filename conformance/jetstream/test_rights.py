"""Rules, the permissions in `nats.conf`, quotas and the audit log."""

import time

import pytest
from server import wait_until

HOUR = 3600 * 10**9
STREAM = {"name": "ORDERS", "subjects": ["orders.>"], "allow_direct": True}
QUEUE = "$JS/ORDERS/billing"
PULL = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing"
READ_STREAM = ["--allow", "read", "--stream", "ORDERS"]
READ_GROUPS = ["--allow", "read", "--group", "$JS/ORDERS/*"]
WITH_ACKS = {"ack_policy": "explicit", "ack_wait": HOUR}
IN_MEMORY = {"ack_policy": "none", "inactive_threshold": HOUR}


def consumer(name, **config):
    """The call that creates a consumer, and its body."""
    return f"CONSUMER.CREATE.ORDERS.{name}", {"stream_name": "ORDERS", "config": {"name": name} | config}


def durable(name, **config):
    return consumer(name, durable_name=name, **WITH_ACKS, **config)


# Each call with its body, and the rules that together allow it.
SUBSCRIBE, JOIN = "Subscribe --stream ORDERS", "JoinConsumerGroup --group $JS/ORDERS/*"
CALLS = [
    ("STREAM.INFO.ORDERS", b"", ["FetchMetadata --stream ORDERS"]),
    ("STREAM.INFO.ORDERS", {"subjects_filter": ">"}, ["FetchMetadata --stream ORDERS", SUBSCRIBE]),
    ("STREAM.MSG.GET.ORDERS", {"seq": 1}, [SUBSCRIBE]),
    (*consumer("ordered", **IN_MEMORY), [SUBSCRIBE]),
    (*durable("shipping"), [SUBSCRIBE, JOIN]),
    ("CONSUMER.PAUSE.ORDERS.billing", {}, [SUBSCRIBE, JOIN]),
    ("CONSUMER.DELETE.ORDERS.billing", b"", [SUBSCRIBE, JOIN]),
    (
        "STREAM.CREATE.INVOICES",
        {"name": "INVOICES", "subjects": ["invoices.>"]},
        ["CreateStream --stream INVOICES", "AttachSubject --subject invoices.>"],
    ),
    (
        "STREAM.UPDATE.ORDERS",
        STREAM | {"subjects": ["sales.>"]},
        ["AlterStream --stream ORDERS", "AttachSubject --subject sales.>"],
    ),
    ("STREAM.PURGE.ORDERS", b"", ["TrimPartition --stream ORDERS"]),
    ("STREAM.DELETE.ORDERS", b"", ["DeleteStream --stream ORDERS"]),
]


@pytest.fixture
def server(new_server, tmp_path):
    """Ada and Bob may read the inboxes, and nothing else."""
    server = new_server()
    server.configure({"auth.required": "true", "auth.superusers": "user:root"})
    server.configure({"auth.bootstrap.user": "root:root-secret"})
    server.start()
    server.environment |= {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
    for name in ["ada", "bob"]:
        (tmp_path / name).write_text(f"{name}-secret")
        server.admin("users", "add", name, "--new-password-file", tmp_path / name)
    server.admin("acl", "add", "everybody", "--allow", "read", "--subject", "_INBOX.>")
    return server


@pytest.fixture
def log_in(connect):
    return lambda server, name: connect(server.nats, **{"user": name, "pass": f"{name}-secret"})


@pytest.fixture
def root(server, log_in):
    return with_one_order(log_in(server, "root"))


def with_one_order(client):
    """Creates the stream with one message and the consumer `billing`."""
    client.call("STREAM.CREATE.ORDERS", STREAM)
    client.call(*durable("billing"))
    publish(client)
    return client


def publish(client, body="order"):
    assert "error" not in client.request("orders.eu", body).json()


def code(answer):
    return answer.get("error", {}).get("code")


def counts(client, name="billing"):
    """How many messages are not delivered, and how many wait for their acks."""
    info = client.call(f"CONSUMER.INFO.ORDERS.{name}")
    return info["num_pending"], info["num_ack_pending"]


def test_each_call_needs_all_of_its_rights_and_no_other(server, root, log_in):
    ada = log_in(server, "ada")

    def change(verb, rule):
        server.admin("acl", verb, "ada", "--allow", *rule.split())

    for call, body, rules in CALLS:
        for rule in rules:
            change("add", rule)
        for missing in rules:
            change("remove", missing)
            assert code(ada.try_call(call, body)) == 403, (call, missing)
            change("add", missing)
        ada.call(call, body)
        for rule in rules:
            change("remove", rule)


@pytest.mark.parametrize("subjects", [[">"], ["$JS.API.>", "$JS.ACK.>"]])
def test_rules_on_subjects_are_not_enough(server, root, log_in, subjects):
    for subject in subjects:
        server.admin("acl", "add", "ada", "--allow", "read,write", "--subject", subject)
    ada = log_in(server, "ada")
    for call, body, _ in CALLS:
        assert code(ada.try_call(call, body)) == 403, call
    for call in ["CONSUMER.INFO.ORDERS.billing", "CONSUMER.LIST.ORDERS", "STREAM.INFO.UNKNOWN"]:
        assert code(ada.try_call(call)) == 403, call
    assert ada.call("STREAM.NAMES")["total"] == ada.call("STREAM.LIST")["total"] == 0
    for subject in [PULL, "$JS.API.DIRECT.GET.ORDERS.orders.eu"]:
        assert ada.request(subject).status.startswith("403"), subject
    assert counts(root) == (1, 0)


def test_pulls_and_acks_need_the_right_on_the_group(server, root, log_in):
    server.admin("acl", "add", "ada", *READ_STREAM)
    ada = log_in(server, "ada")
    assert ada.request(PULL).status.startswith("403")
    assert ada.call("CONSUMER.NAMES.ORDERS")["total"] == 0
    message = root.request(PULL)
    for outcome in ["+ACK", "-NAK", "+TERM", "+WPI", "+NXT"]:
        assert ada.request(message.reply, outcome).status.startswith("403"), outcome
    assert counts(root) == (0, 1)
    server.admin("acl", "add", "ada", "--allow", "read", "--group", QUEUE)
    assert ada.request(message.reply, "+ACK").status == ""
    assert counts(root) == (0, 0)


def test_a_publish_needs_the_right_on_the_subject(server, root, log_in):
    server.admin("acl", "add", "ada", "--allow", "write", "--subject", "orders.eu")
    ada = log_in(server, "ada")
    ada.ask("orders.us", "denied")
    assert ada.request("orders.eu", "allowed").json()["seq"] == 2
    assert "Permissions Violation" in ada.errors[0]


@pytest.mark.parametrize("config", [WITH_ACKS | {"durable_name": "push"}, IN_MEMORY], ids=["queue", "in memory"])
def test_a_push_consumer_delivers_only_to_subscribers_with_its_rights(server, root, log_in, config):
    server.admin("acl", "add", "bob", *READ_STREAM)
    server.admin("acl", "add", "bob", *READ_GROUPS)
    ada, bob = log_in(server, "ada"), log_in(server, "bob")
    assert code(bob.try_call(*consumer("push", deliver_subject="commands.reboot", **config))) == 403
    bob.call(*consumer("push", deliver_subject="_INBOX.push", **config))
    of_ada = ada.subscribe("_INBOX.push")
    ada.flush()
    assert bob.next(bob.subscribe("_INBOX.push")).numbers()["stream_seq"] == 1
    ada.flush()
    assert not ada.received[of_ada]


def test_running_consumers_stop_with_the_right_and_lose_nothing(server, root, log_in):
    server.admin("acl", "add", "bob", *READ_STREAM)
    server.admin("acl", "add", "bob", *READ_GROUPS)
    bob = log_in(server, "bob")
    bob.call(*durable("push", deliver_subject="_INBOX.push"))
    bob.call(*consumer("ordered", deliver_subject="_INBOX.ordered", **IN_MEMORY))
    pull = bob.ask(PULL, {"batch": 10, "expires": HOUR})
    pushes = [bob.subscribe("_INBOX.push"), bob.subscribe("_INBOX.ordered")]
    assert [bob.next(subscription).payload for subscription in [pull, *pushes]] == [b"order"] * 3

    server.admin("acl", "remove", "bob", *READ_STREAM)
    publish(root, "later")
    assert bob.next(pull).status.startswith("403")
    assert root.request(PULL).payload == b"later"
    bob.flush()
    assert not any(bob.received[subscription] for subscription in pushes)

    server.admin("acl", "add", "bob", *READ_STREAM)
    assert [bob.next(subscription).payload for subscription in pushes] == [b"later"] * 2


def test_the_permissions_in_the_configuration_apply(new_server, log_in, tmp_path):
    (tmp_path / "nats.conf").write_text(f"""authorization {{ users = [
        {{user: root, password: root-secret}}
        {{user: ada, password: ada-secret, permissions: {{publish: "{PULL}", subscribe: "_INBOX.>"}}}}
    ]}}""")
    server = new_server()
    server.start("--embedded-nats-config", tmp_path / "nats.conf")
    root, ada = with_one_order(log_in(server, "root")), log_in(server, "ada")
    ada.ask(ada.request(PULL).reply, "+ACK")
    ada.ask("$JS.API.STREAM.DELETE.ORDERS")
    ada.flush()
    assert ["Permissions Violation" in error for error in ada.errors] == [True, True]
    assert counts(root) == (0, 1)


def test_deliveries_count_for_the_quota(server, root, log_in):
    server.admin("acl", "add", "ada", *READ_STREAM)
    server.admin("acl", "add", "ada", *READ_GROUPS)
    server.admin("quotas", "set", "user", "ada", "--fetch", "50KB")
    for _ in range(5):
        publish(root, "x" * 50_000)
    ada = log_in(server, "ada")
    start = time.monotonic()
    for _ in range(6):
        assert ada.request(PULL).status == ""
    assert time.monotonic() - start > 2


def test_the_audit_log_has_changes_and_denials(server, root, log_in):
    assert code(log_in(server, "ada").try_call("STREAM.PURGE.ORDERS")) == 403
    root.call("STREAM.PURGE.ORDERS")
    root.call("STREAM.DELETE.ORDERS")

    def records():
        lines = server.admin("audit", "tail", server.directory / "data" / "audit").decode().splitlines()
        return [line for line in lines if "door=nats" in line]

    wait_until(lambda: any("DeleteStream" in line for line in records()), "the last record")
    lines = records()
    for event, resource in [
        ("change CreateStream ok user=root", "stream:ORDERS"),
        ("change PutQueue ok user=root", f"group:{QUEUE}"),
        ("denied TrimPartition denied user=ada", "stream:ORDERS"),
        ("change TrimPartition ok user=root", "stream:ORDERS"),
        ("change DeleteStream ok user=root", "stream:ORDERS"),
    ]:
        assert any(event in line and f"on={resource}" in line for line in lines), (event, lines)
