"""The daily tasks of a console for Kafka, in Chromium: on three servers, under `enforce`, by mouse and by keyboard.

The user is `ops`, who has its rights from a rule. With `CONSOLE_PICTURES`, some pages leave pictures in that folder.
"""

import csv
import json
import os
import re
from contextlib import ExitStack, closing
from pathlib import Path

import httpx
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from observing.browser import Keyboard, Mouse, browser, page  # noqa: F401
from playwright.sync_api import expect
from server import DEADLINE, PLAIN_HTTP, SECRET, Cluster, Server, wait_until

WEATHER = Path(__file__).parents[2] / "tests/data/nyc-weather-sample.csv"
LOGINS = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
OPS = ("ops", "ops-secret-word")
# {"unit": "kg", "weight": 7}
MESSAGE_PACK = b"\x82\xa4unit\xa2kg\xa6weight\x07"


class Site:
    """The cluster that all tests share. A test that changes something has a stream or a group of its own."""

    def __init__(self, directory, stack):
        store = {"storage.tiered.remote.type": "local", "storage.tiered.remote.path": directory / "store"}
        (directory / "store").mkdir()
        settings = LOGINS | store | {"clustering.secret": SECRET, "kafka.groups.initial.rebalance.delay": "0s"}
        servers = [stack.enter_context(closing(Server(directory / name, settings))) for name in "abc"]
        for server in servers:
            address = server.reserve_address()
            server.configure({"kafka.listen": address})
            server.environment |= {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
        self.servers = Cluster(servers).start()
        self.admin, self.shown, self.url = servers[0].admin, servers[0].shown, servers[1].url
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256"}
        self.kafka = login | {"bootstrap.servers": address, "sasl.username": OPS[0], "sasl.password": OPS[1]}
        (directory / "password").write_text(OPS[1])
        self.admin("users", "add", "ops", "--new-password-file", directory / "password")
        for scope in (["--cluster"], ["--stream", "*"], ["--group", "*"], ["--subject", ">"]):
            self.admin("acl", "add", "ops", "--allow", "all", *scope)
        self.create("weather", 3)
        self.publish("weather", WEATHER.read_bytes(), "text/csv", key_field="origin")
        self.create("orders", 2)
        producer = Producer(self.kafka)
        for number, value in enumerate([json.dumps({"name": "Zoë", "state": "FAILED"}), MESSAGE_PACK, b"", None]):
            producer.produce("orders", value, f"customer-{number}", partition=number % 2, timestamp=1_700_000_000_123)
            assert producer.flush(DEADLINE) == 0

    def create(self, stream, partitions, count=0):
        """The messages are the numbers from 0, in this order, in one partition after the other."""
        self.admin("streams", "create", stream, "--partitions", str(partitions))
        for first in range(0, count, 10):
            rows = json.dumps([{"n": number} for number in range(first, first + 10)])
            self.publish(stream, rows, "application/json", partition=first // 10 % partitions)

    def publish(self, stream, body, kind, **parameters):
        url, options = f"{self.url}/v1/streams/{stream}/publish", {"headers": {"Content-Type": kind}, "auth": OPS}
        httpx.post(url, content=body, params=parameters | {"ack": "all"}, **options, **PLAIN_HTTP).raise_for_status()

    def consumer(self, group, **more):
        return closing(Consumer(self.kafka | {"group.id": group, "enable.auto.commit": False} | more))

    def commit(self, group, offset):
        with self.consumer(group) as consumer:
            consumer.commit(offsets=[TopicPartition("orders", it, offset) for it in range(2)], asynchronous=False)

    def positions(self, group):
        return [row["position"] for row in self.shown("groups", "lag", group)]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with ExitStack() as stack:
        site = Site(tmp_path_factory.mktemp("site"), stack)
        site.create("steps", 3, 120)
        yield site
        assert not any("panicked" in server.logged() or "-secret" in server.logged() for server in site.servers)


@pytest.fixture(params=[Mouse, Keyboard])
def user(request, page, site):  # noqa: F811
    """`ops`, at the list of streams."""
    user = request.param(page)
    page.goto(f"{site.url}/console/#streams")
    user.fill("Name (empty for a token)", OPS[0])
    user.fill("Password or token", OPS[1])
    user.press("Log in")
    user.sees("Create a stream")
    return user


def numbers(*arguments):
    return [str(number) for number in range(*arguments)]


def test_see_the_newest_messages_and_turn_the_pages(user):
    user.open("steps")
    user.sees_column("Messages", "n", numbers(119, 69, -1))
    user.press("Older messages")
    user.sees_column("Messages", "n", numbers(69, 19, -1))
    user.press("Newer messages")
    user.sees_column("Messages", "n", numbers(119, 69, -1))


def test_read_a_row(user):
    user.open("weather")
    header = WEATHER.read_text().splitlines()[0].split(",")
    user.sees_titles("Messages", ["Offset", "Partition", "Stored (UTC)", "Key", *header])
    user.press("Fields as columns")
    user.sees_titles("Messages", ["Offset", "Partition", "Stored (UTC)", "Key", "Headers", "Value"])
    user.open_first_row("Messages")
    expect(user.page.get_by_role("region", name="Value")).to_contain_text('"time_hour": "2013-')


def test_find_a_message(user):
    user.open("orders")
    for text in ["failed", "zoë"]:
        user.fill("Value contains", text)
        user.press("Search")
        user.sees_column("Messages", "name", ["Zoë"])
    user.go("Streams")
    user.open("weather")
    user.fill("Fields", "origin = JFK and temp > 79")
    user.press("Search")
    with WEATHER.open() as file:
        hot = [it["temp"] for it in csv.DictReader(file) if it["origin"] == "JFK" and float(it["temp"]) > 79]
    assert hot
    user.sees_column("Messages", "temp", hot)


def test_start_at_a_time(user, site):
    user.open("steps")
    user.fill("Or from offset or time", "-1h")
    user.press("Search")
    user.sees_column("Messages", "n", numbers(50))
    [time] = [it["timestamp"] for it in site.servers.a.messages("steps") if json.loads(it["value"])["n"] == 60]
    user.fill("Or from offset or time", time)
    user.press("Search")
    user.sees_column("Messages", "n", numbers(60, 110))
    user.press("Older messages")
    user.sees_column("Messages", "n", numbers(10, 60))


def test_see_the_time_of_a_record(user):
    user.open("orders")
    user.sees_column("Messages", "Produced (UTC)", ["2023-11-14 22:13:20.123"] * 4)


def test_decode_binary_values_and_tell_null_from_empty(user):
    user.open("orders")
    user.sees_column("Messages", "weight", ["", "", "7", ""])
    user.sees_column("Messages", "Value", ["null", "empty", "", ""])


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_see_the_members_of_a_group(user, site, protocol):
    group = f"{protocol}-{user.name}"
    site.commit(group, 1)
    with site.consumer(group, **{"group.protocol": protocol}) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: (consumer.poll(0.05), len(consumer.assignment()))[1] == 2, "an assignment")
        user.go("Groups")
        user.open(group)
        user.sees_column("Members", "Reads", ["orders: 0, 1"])
        user.sees_column("Positions", "Member", [consumer.memberid()] * 2)
        user.sees_column("Positions", "Lag in messages", [str(it["lag"]) for it in site.shown("groups", "lag", group)])
        user.sees("Stop its members to move it or to delete it.")


@pytest.mark.parametrize("kind", ["kafka", "liftbridge", "queue"])
def test_reset_and_delete_a_group(user, site, kind):
    group = f"{kind}-{user.name}"
    if kind == "kafka":
        site.commit(group, 2)
    elif kind == "liftbridge":
        site.admin("groups", "seek", group, "--stream", "orders", "--to", "new")
    else:
        site.admin("queues", "create", group, "--streams", "orders", "--start", "new")
    user.go("Groups")
    user.open(group)
    user.press("Move the position")
    user.fill("To: start, end, an offset or a time", "1")
    user.press("Preview")
    user.sees("Messages that are skipped: 0. Messages that are read again: 2.")
    user.press("Move")
    if kind == "queue":
        user.sees_column("Partitions", "First not done", ["1", "1"])
    else:
        user.sees_column("Positions", "Reads next", ["1", "1"])
        assert site.positions(group) == [1, 1]
    user.press("Delete")
    user.fill("Type its name", group)
    user.press("Delete")
    user.sees("Find a group")
    assert group.encode() not in site.admin("queues" if kind == "queue" else "groups", "list")


def test_see_offsets_counts_and_sizes_of_partitions(user, site):
    user.fill("Find a stream", "steps")
    user.sees_column("Streams", "Messages, at most", ["120"])
    user.sees_column("Streams", "Retention", ["7d"])
    user.open("steps")
    user.tab("Partitions")
    user.sees_column("Partitions", "Messages, at most", ["40"] * 3)
    user.sees_column("Partitions", "End", ["40"] * 3)
    user.sees_column("Partitions", "Size", [re.compile(r"^[1-9].* (B|KiB)$")] * 3)
    user.sees_column(
        "Partitions", "Leader", [it["leader"] for it in site.shown("streams", "describe", "steps")["partitions"]]
    )


def test_see_who_reads_a_stream(user, site):
    site.admin("groups", "seek", "billing", "--stream", "steps", "--to", "offset:10")
    user.open("steps")
    user.tab("Groups")
    user.sees_column("Groups", "Lag in messages", ["90"])
    user.open("billing")


def test_create_and_configure_a_stream(user, site):
    name = f"new-{user.name}"
    user.press("Create a stream")
    for label, text in {"Name": name, "Subject": f"shop.{name}", "Keep messages for": "30d"}.items():
        user.fill(label, text)
    user.choose("Compact by key", "true")
    user.press("Create")
    user.tab("Settings")
    user.press("Change retention-max-bytes")
    user.sees("A partition that is larger loses its oldest messages for good.")
    user.fill("New value", "1GiB")
    user.press("Change")
    user.press("Add partitions")
    user.fill("Number of partitions", "4")
    user.press("Add partitions")
    user.tab("Partitions")
    user.sees_column("Partitions", "Partition", numbers(4))
    shown = site.shown("streams", "describe", name)
    own = {it["name"]: it["value"] for it in shown["settings"] if it["own"]}
    assert own == {"retention-max-age": "720h", "retention-max-bytes": "1GiB", "compact-enabled": "true"}
    assert (shown["subject"], len(shown["partitions"][3]["replicas"])) == (f"shop.{name}", 3)


def test_empty_and_delete_a_stream(user, site):
    name = f"old-{user.name}"
    site.create(name, 3, 30)
    site.admin("groups", "seek", f"late-{user.name}", "--stream", name, "--to", "offset:4")
    user.go("Overview")
    user.go("Streams")
    user.open(name)
    user.tab("Partitions")
    user.press("Empty")
    user.sees("All its messages are deleted for good: about 30,")
    user.fill("Type its name", name)
    user.press("Empty")
    user.sees_column("Partitions", "First offset", ["10"] * 3)
    assert site.servers.a.messages(name) == []
    user.press("Delete")
    user.fill("Type its name", name)
    user.press("Delete")
    user.sees("Create a stream")
    assert name.encode() not in site.admin("streams", "list")


def test_an_emptied_stream_shows_no_messages(user, site):
    name = f"emptied-{user.name}"
    site.create(name, 1, 10)
    user.page.goto(f"{site.url}/console/#stream?stream={name}")
    user.sees("10 found")
    user.press("Empty")
    user.fill("Type its name", name)
    user.press("Empty")
    user.sees("There was nothing to search")
    expect(user.table("Messages")).to_have_count(0)


def test_a_user_who_may_read_one_stream_gets_an_overview_without_the_cluster(page, site, tmp_path):  # noqa: F811
    (tmp_path / "password").write_text("guest-secret-word")
    site.admin("users", "add", "guest", "--new-password-file", tmp_path / "password")
    site.admin("acl", "add", "guest", "--allow", "read", "--stream", "weather")
    user = Mouse(page)
    page.goto(f"{site.url}/console/")
    user.fill("Name (empty for a token)", "guest")
    user.fill("Password or token", "guest-secret-word")
    user.press("Log in")
    user.sees("Nothing needs attention.")
    expect(page.get_by_text("Health", exact=True)).to_have_count(0)
    user.go("Streams")
    expect(user.table("Streams").locator("tbody a")).to_have_text(["weather"])


def test_a_phone_shows_messages_on_its_first_screen(user):
    user.page.set_viewport_size({"width": 390, "height": 760})
    user.open("weather")
    expect(user.table("Messages").get_by_role("row").nth(1)).to_be_in_viewport()
    user.use(user.page.get_by_text("Search and live view"))
    user.fill("Value contains", "no such text")
    user.press("Search")
    expect(user.table("Messages")).to_have_count(0)


def test_servers_are_shown_with_the_ids_that_kafka_clients_get(user, site):
    brokers = Producer(site.kafka).list_topics("orders", timeout=DEADLINE).brokers.values()
    by_address = {f"{broker.host}:{broker.port}": broker.id for broker in brokers}
    ids = [by_address[server.settings["LIFTBRIDGE_KAFKA_LISTEN"]] for server in site.servers]
    assert [member["kafka_id"] for member in site.shown("cluster", "members")] == ids
    user.go("Cluster")
    user.sees_column("Servers", "Kafka id", [str(number) for number in ids])


def test_export_the_result(user):
    user.open("steps")
    user.fill("Fields", "n >= 15")
    user.press("Search")
    user.sees_column("Messages", "n", numbers(15, 65))
    rows = csv.DictReader(user.download("CSV").read_text("utf-8-sig").splitlines())
    assert [row["value.n"] for row in rows] == numbers(15, 120)
    lines = user.download("NDJSON").read_text().splitlines()
    assert [json.loads(json.loads(line)["value"])["n"] for line in lines] == list(range(15, 120))


def test_manage_users_rules_and_quotas(user, site):
    name, rule = f"ada-{user.name}", f"allow ada-{user.name} read stream:steps"

    def status():
        return httpx.get(
            f"{site.url}/v1/streams/steps/messages", auth=(name, "ada-secret-word"), **PLAIN_HTTP
        ).status_code

    def add(button, verb, fields):
        user.press(button)
        for label, text in fields.items():
            user.fill(label, text)
        user.press(verb)

    user.go("Access")
    user.tab("Users")
    add("Add a user", "Add", {"Name": name, "Password": "ada-secret-word"})
    user.tab("Rules")
    assert status() == 403
    add("Add a rule", "Add", {"For": name, "Actions": "read", "On": "stream:steps"})
    user.tab("Roles")
    assert status() == 200
    add("Add a member", "Add", {"Role": "readers", "Member": name})
    user.tab("Quotas")
    add("Add a quota", "Save", {"User": name, "Published bytes/s": "10MiB"})
    user.sees("10MiB")
    assert name.encode() in site.admin("roles", "list") and b"10MiB" in site.admin("quotas", "list")
    for tab, row in {"Quotas": f"user {name}", "Rules": rule, "Users": name}.items():
        user.tab(tab)
        user.press(f"Remove {row}")
        user.press("Remove")
    user.tab("Rules")
    assert status() == 401
    assert not any(name.encode() in site.admin(kind, "list") for kind in ["users", "acl", "quotas"])


def test_see_the_settings_of_each_server_and_make_a_backup(user, site):
    user.go("Cluster")
    user.tab("Settings")
    for name, value in {"clustering.secret": "***", "clustering.server.id": "c"}.items():
        user.fill("Find a setting", name)
        row = user.page.get_by_role("row").filter(has=user.page.get_by_text(name, exact=True))
        expect(row.get_by_role("cell").last).to_have_text(f"{value} (variable)")
    user.tab("Backups")
    user.press("Create a backup")
    user.fill("Name", user.name)
    user.press("Create")
    user.sees_column("Backups", "Backup", [user.name])
    user.sees_column("Backups", "Messages", [f"{it['messages']:,}" for it in site.shown("backup", "list")])
    user.press(f"Delete {user.name}")
    user.fill("Type its name", user.name)
    user.press("Delete")
    user.sees("No backups.")


def test_see_schemas_and_the_fields_of_decoded_messages(user, site):
    name = f"avro-{user.name}"
    schema = json.dumps({"type": "record", "name": "Report", "fields": [{"name": "city", "type": "string"}]})
    url = f"{site.url}/subjects/{name}-value/versions"
    httpx.post(url, json={"schema": schema}, auth=OPS, **PLAIN_HTTP).raise_for_status()
    site.admin("streams", "create", name, "--schema-check", "full")
    site.publish(name, "city\nBern\nChur\n", "text/csv")
    user.go("Schemas")
    user.open(f"{name}-value")
    user.sees('"name": "Report"')
    user.go("Streams")
    user.open(name)
    user.fill("Fields", "city ~ ch")
    user.press("Search")
    user.sees_column("Messages", "city", ["Chur"])


@pytest.mark.parametrize("user", [Mouse], indirect=True)
def test_the_new_pages_are_accessible_in_both_themes_and_fit_a_phone(user, site):
    site.commit("shipping", 1)
    tab = user.page
    tab.evaluate((Path(os.environ["NODE_PATH"]) / "axe-core/axe.min.js").read_text())
    places = {
        "messages": ("stream?stream=weather", "time_hour"),
        "partitions": ("stream?stream=orders&tab=partitions", "First offset"),
        "readers": ("stream?stream=orders&tab=groups", "shipping"),
        "settings": ("stream?stream=orders&tab=settings", "retention-max-age"),
        "kafka-group": ("group?group=shipping&protocol=kafka", "Reads next"),
        "rules": ("access", "allow ops"),
        "quotas": ("access?tab=quotas", "No quotas."),
        "servers": ("cluster?tab=settings&only=different", "clustering.server.id"),
    }
    for name, (place, text) in places.items():
        # A phone has no row of column titles: each cell shows its own.
        tab.set_viewport_size({"width": 1280, "height": 760})
        tab.goto(f"{site.url}/console/#{place}")
        user.sees(text)
        for scheme, width in [("light", 1280), ("dark", 1280), ("light", 390)]:
            tab.emulate_media(color_scheme=scheme)
            tab.set_viewport_size({"width": width, "height": 760})
            expect(tab.locator("html")).to_have_attribute("data-theme", scheme)
            assert tab.evaluate("document.documentElement.scrollWidth") <= width, name
            assert width < 400 or tab.evaluate("axe.run().then((it) => it.violations)") == [], f"{name}, {scheme}"
            if folder := os.environ.get("CONSOLE_PICTURES"):
                tab.screenshot(path=Path(folder) / f"{name}-{'phone' if width < 400 else scheme}.png")
