"""What needs attention and whether it gets better: in Chromium, by the command line and by HTTP."""

import os
import re
from contextlib import closing
from pathlib import Path

import httpx
from confluent_kafka import Consumer
from observing.browser import Mouse, browser, page  # noqa: F401
from playwright.sync_api import expect
from server import DEADLINE, PLAIN_HTTP, launch, wait_until

LOGINS = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
ROOT = {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
PHONE = {"width": 360, "height": 740}


def publish(server, stream, count):
    url = f"{server.url}/v1/streams/{stream}/publish"
    headers = {"Content-Type": "application/x-ndjson"}
    auth = ("root", "root-secret") if "LIFTBRIDGE_USER" in server.environment else None
    httpx.post(url, content="{}\n" * count, headers=headers, auth=auth, **PLAIN_HTTP).raise_for_status()


def leave_work_undone(server, stream, group, queue):
    """A group without members, and a queue without workers that has a dead letter."""
    server.admin("queues", "create", queue, "--streams", stream, "--tries", "1")
    publish(server, stream, 1)
    server.admin("queues", "work", queue, "--count", "1", "--exec", "false")
    publish(server, stream, 41)
    server.admin("groups", "seek", group, "--stream", stream, "--to", "offset:2")


def texts(server):
    """The disk of the machine that runs the tests may be nearly full."""
    return [item["text"] for item in server.shown("cluster", "attention")["items"] if item["kind"] != "disk"]


def history(server, kind, name, **options):
    query = {"kind": kind, "name": name, "period": "15m"}
    return httpx.get(f"{server.url}/console/api/history", params=query, **PLAIN_HTTP | options)


def test_each_way_has_the_same_list_and_each_line_leads_to_its_page(page, new_cluster):  # noqa: F811
    cluster = new_cluster().start()
    cluster.a.admin("streams", "create", "orders")
    wait_until(lambda: texts(cluster.a) == [], "a quiet cluster")
    leave_work_undone(cluster.a, "orders", "reports", "billing")
    expected = {
        "Queue `billing` has no workers, and 41 messages wait.": "billing",
        "Queue `billing` has 1 dead letter.": "billing",
        "Group `reports` has no members, and 40 messages wait.": "reports",
    }
    for server in cluster:
        wait_until(lambda server=server: texts(server) == list(expected), "the list")
        by_http = httpx.get(f"{server.url}/v1/attention", **PLAIN_HTTP).json()["items"]
        assert [item["text"] for item in by_http if item["kind"] != "disk"] == list(expected)
    for text, name in expected.items():
        page.goto(f"{cluster.b.url}/console/#overview")
        page.get_by_role("link", name=text.replace("`", '"')).click()
        expect(page.get_by_role("heading", level=1)).to_have_text(name)

    cluster.a.admin("groups", "seek", "reports", "--stream", "orders", "--to", "end")
    cluster.a.admin("queues", "replay", "billing", "--all", "--yes")
    cluster.a.admin("queues", "work", "billing", "--count", "42", "--exec", "true")
    wait_until(lambda: texts(cluster.b) == [], "an empty list")

    cluster.c.kill()
    wait_until(lambda: "Server c does not answer." in texts(cluster.a), "a line for the server")


def test_a_kafka_group_is_listed_only_while_it_has_no_members(new_server):
    server = new_server()
    address = server.reserve_address()
    server.configure({"kafka.listen": address, "kafka.groups.initial.rebalance.delay": "0s"})
    server.start()
    server.create("orders")
    publish(server, "orders", 5)
    server.admin("groups", "seek", "reports", "--kafka", "--stream", "orders", "--to", "offset:2")
    wait_until(lambda: texts(server) == ["Kafka group `reports` has no members, and 3 messages wait."], "the line")
    with closing(
        Consumer({"bootstrap.servers": address, "group.id": "reports", "enable.auto.commit": False})
    ) as member:
        member.subscribe(["orders"])
        assert member.poll(DEADLINE).offset() == 2
        wait_until(lambda: not any("no members" in text for text in texts(server)), "the member")


def test_messages_that_were_removed_unread_are_named(server):
    server.admin("queues", "create", "billing", "--streams", "weather")
    publish(server, "weather", 20)
    server.admin("groups", "seek", "reports", "--stream", "weather", "--to", "offset:5")
    server.admin("streams", "truncate", "weather", "--before", "end", "--yes")
    expected = [
        "Queue `billing` has missed messages that were removed: up to 20.",
        "Group `reports` has missed messages that were removed: up to 15.",
    ]
    wait_until(lambda: texts(server) == expected, "the losses")


def test_after_a_minute_it_names_failing_jobs_and_a_stalled_group_but_no_healthy_reader(new_server, cleanup, tmp_path):
    def member(group, reset):
        config = {"bootstrap.servers": address, "group.id": group, "enable.auto.commit": False}
        consumer = cleanup.enter_context(closing(Consumer(config | {"auto.offset.reset": reset})))
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.1) or consumer.assignment(), "an assignment")

    server = new_server()
    address = server.reserve_address()
    server.configure({"kafka.listen": address, "kafka.groups.initial.rebalance.delay": "0s"})
    server.start()
    server.create("orders")
    server.admin("queues", "create", "billing", "--streams", "orders", "--retry", "1h")
    publish(server, "orders", 5)
    server.admin("groups", "seek", "stalled", "--kafka", "--stream", "orders", "--to", "offset:2")
    member("stalled", "earliest")
    member("from-the-end", "latest")
    work = [
        server.programs / "liftbridge-admin",
        "--address",
        server.grpc,
        "queues",
        "work",
        "billing",
        "--exec",
        "false",
    ]
    worker = launch(work, tmp_path / "worker.log", "")
    cleanup.callback(worker.wait)
    cleanup.callback(worker.kill)

    standby = new_server("standby")
    standby.start()
    standby.admin("links", "add", "eu", "--servers", server.grpc)
    standby.admin("links", "mirror", "eu", "orders")

    wait_until(lambda: sum("behind" in text for text in texts(server)) >= 2, "a minute")
    queue, group = texts(server)
    assert re.fullmatch(r"Queue `billing` is .* behind: 5 messages wait\.", queue)
    assert re.fullmatch(r"Kafka group `stalled` is .* behind: 3 messages wait, the oldest in `orders`\.", group)
    assert b"billing" in standby.admin("queues", "list")
    assert not any("Queue" in text for text in texts(standby))


def test_a_user_gets_only_the_lines_and_charts_that_its_rights_allow(new_server):
    server = new_server(settings=LOGINS)
    server.start()
    server.environment |= ROOT
    (server.directory / "password").write_text("ada-secret-word")
    server.admin("users", "add", "ada", "--new-password-file", server.directory / "password")
    server.admin("acl", "add", "ada", "--allow", "read", "--stream", "orders")
    server.admin("acl", "add", "ada", "--allow", "read", "--group", "reports")
    for stream, group, queue in [("orders", "reports", "billing"), ("salaries", "payroll", "payout")]:
        server.create(stream)
        leave_work_undone(server, stream, group, queue)
    server.admin("groups", "seek", "reports", "--stream", "salaries", "--to", "start")

    def lag(kind, name, user):
        """The newest figure, if there is one."""
        token = httpx.post(
            f"{server.url}/console/api/login", json={"name": user[0], "secret": user[1]}, headers={"Origin": server.url}
        ).cookies["liftbridge_console"]
        return history(server, kind, name, cookies={"liftbridge_console": token}).json().get("lag", [None])[-1]

    root = ("root", "root-secret")
    ada = ("ada", "ada-secret-word")
    wait_until(lambda: lag("liftbridge", "reports", root) == 82, "the lag in both streams")
    assert lag("liftbridge", "reports", ada) == 40
    hidden = [("stream", "salaries"), ("liftbridge", "payroll"), ("queue", "billing")]
    assert [lag(kind, name, ada) for kind, name in hidden] == [None] * 3
    assert None not in [lag(kind, name, root) for kind, name in hidden]
    listed = httpx.get(f"{server.url}/v1/attention", auth=ada, **PLAIN_HTTP).json()
    assert [item["text"] for item in listed["items"]] == ["Group `reports` has no members, and 40 messages wait."]


def test_a_chart_shows_that_the_lag_fell_and_has_its_values_under_the_pointer(page, server):  # noqa: F811
    publish(server, "weather", 500)
    for offset in [100, 480]:
        server.admin("groups", "seek", "reports", "--stream", "weather", "--to", f"offset:{offset}")
        wait_until(lambda o=offset: history(server, "liftbridge", "reports").json()["lag"][-1] == 500 - o, "a sample")
    page.goto(f"{server.url}/console/#group?group=reports&protocol=liftbridge")
    chart = page.get_by_role("group", name="Lag in messages")
    value = chart.locator(".legend strong")
    expect(value).to_have_text("20")
    expect(chart.locator(".upright span")).to_have_text(["400", "200", "0"])
    expect(page.get_by_text("The history begins at")).to_be_visible()

    chart.locator("svg").hover(position={"x": 1, "y": 20})
    expect(value).to_have_text("unknown")
    page.mouse.move(0, 0)
    chart.focus()
    wait_until(lambda: page.keyboard.press("ArrowLeft") or value.inner_text() == "400", "the earlier value")
    Mouse(page).press("1 day")
    expect(chart.locator(".below span").first).to_have_text(re.compile(r"\d\d-\d\d \d\d:\d\d"))


def test_a_server_without_a_history_says_so(page, new_server):  # noqa: F811
    server = new_server(settings={"limits.history.bytes": "0"})
    server.start()
    server.create("weather")
    page.goto(f"{server.url}/console/#stream?stream=weather&tab=charts")
    expect(page.get_by_text("This server keeps no history")).to_be_visible()


def test_on_a_phone_the_figure_that_matters_is_on_the_screen(page, server):  # noqa: F811
    leave_work_undone(server, "weather", "reports-of-the-regional-offices", "billing")
    page.set_viewport_size(PHONE)
    figures = {
        "overview": page.get_by_role("link", name="has 1 dead letter"),
        "streams": page.locator("tr", has=page.get_by_role("link", name="weather", exact=True)).get_by_text("41"),
        "groups": page.get_by_role("cell", name="40").first,
        "group?group=reports-of-the-regional-offices&protocol=liftbridge": page.get_by_text("40", exact=True).first,
        "queue?queue=billing": page.get_by_text("41", exact=True).first,
    }
    for place, figure in figures.items():
        page.goto(f"{server.url}/console/#{place}")
        expect(figure).to_be_in_viewport(ratio=1)
        assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"], place
        if folder := os.environ.get("CONSOLE_PICTURES"):
            page.screenshot(path=Path(folder) / f"phone-{place.split('?')[0]}.png")
