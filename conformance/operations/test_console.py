"""The web console in Chromium. With `CONSOLE_PICTURES`, each page leaves a light and a dark picture in that folder."""

import base64
import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
from playwright.sync_api import expect

from observing.browser import Keyboard, browser, page
from observing.clients import Transactional, call
from server import DEADLINE, run, wait_until

PLANTED = "<img src=x onerror=alert(1)>"
PAGES = Path(__file__).parents[2] / "crates/http/src/console/pages"
LOGINS = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
ROOT = {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
CLIENT = httpx.Client(timeout=DEADLINE, headers={"Connection": "close"})


def visit(page, server, place):
    page.goto(f"{server.url}/console/#{place}")


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def follow(page, link, heading):
    """The last page stays until the next one is drawn, and may have a field or a button of the same name."""
    page.get_by_role("link", name=link).click()
    expect(page.get_by_role("heading", name=heading, level=1)).to_be_visible()


def cell(page, text):
    return page.get_by_role("cell", name=text, exact=True)


def change(server, name, body, **parameters):
    """Makes a change as the console's pages do."""
    url, headers = f"{server.url}/console/api/{name}", {"Origin": server.url}
    answer = CLIENT.post(url, json=body, params=parameters, headers=headers)
    assert answer.is_success, answer.text


def publish(server, value, key=None, headers=(), stream="weather"):
    def encoded(data):
        return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()

    pairs = [[name, encoded(content)] for name, content in headers]
    message = {"value": encoded(value), "key": key and encoded(key), "headers": pairs, "waits_for_all": True}
    change(server, "publish", message, stream=stream)


def position(server, group):
    [row] = CLIENT.get(f"{server.url}/v1/groups/{group}").json()["partitions"]
    return str(row["position"])


def test_an_open_transaction_is_named_and_its_messages_are_shown_only_on_request(page, server):
    server.create("other")
    Transactional(server, PLANTED).write()
    for place in ("cluster", "stream?stream=weather"):
        visit(page, server, place)
        expect(cell(page, PLANTED)).to_be_visible()
        expect(cell(page, "weather/0")).to_be_visible()
    expect(page.get_by_text("0 found")).to_be_visible()
    page.get_by_role("combobox", name="Transactions").select_option("read_uncommitted")
    press(page, "Search")
    expect(cell(page, "rain")).to_be_visible()
    assert CLIENT.get(f"{server.url}/console/api/transactions?stream=other").json() == {"rows": []}


def test_a_queue_shows_its_dead_letters_as_text_and_replays_them(page, server):
    server.admin("queues", "create", "billing", "--streams", "weather", "--tries", "1")
    publish(server, "rain")
    server.admin("queues", "work", "billing", "--count", "1", "--exec", f"echo '{PLANTED}' >&2; false")
    visit(page, server, "groups")
    page.get_by_role("link", name="billing").click()
    for text in [PLANTED, "rain", "weather/0/0"]:
        expect(cell(page, text)).to_be_visible()
    press(page, "Replay all")
    press(page, "Replay")
    expect(page.get_by_text("Messages returned to the queue: 1.")).to_be_visible()
    expect(page.get_by_text("No dead letter waits.")).to_be_visible()
    assert server.admin("queues", "work", "billing", "--count", "1", "--exec", "cat") == b"rain"


def test_the_daily_work_by_mouse(page, server):
    page.goto(server.url)
    expect(page.get_by_text("healthy")).to_be_visible()
    page.get_by_role("link", name="Streams").click()
    press(page, "Create a stream")
    page.get_by_label("Name", exact=True).fill("orders")
    press(page, "Create")
    follow(page, "Publish a message", "Publish")
    page.get_by_label("Key", exact=True).fill("ada")
    page.get_by_label("Value", exact=True).fill("first")
    press(page, "Publish")
    page.get_by_role("link", name="partition 0, offset 0").click()
    expect(cell(page, "first")).to_be_visible()

    press(page, "Watch live")
    expect(page.get_by_text("Live, newest first.")).to_be_visible()
    publish(server, "second", key="bob", stream="orders")
    expect(cell(page, "second")).to_be_visible()

    page.get_by_label("Key", exact=True).fill("ada")
    press(page, "Search")
    expect(page.get_by_text("1 found. Searched partition 0 from 0 to 1.")).to_be_visible()
    press(page, "0")
    press(page, "Send again")
    expect(page.get_by_role("link", name="partition 0, offset 2")).to_be_visible()
    assert server.values("orders") == ["first", "second", "first"]
    press(page, "Close")

    server.admin("groups", "seek", "billing", "--stream", "orders", "--to", "offset:1")
    page.locator("header").get_by_role("link", name="Groups").click()
    page.get_by_role("link", name="billing").click()
    press(page, "Move the position")
    press(page, "Preview")
    expect(page.get_by_role("region", name="Preview").locator("td")).to_have_text(["0", "1", "0"])
    assert position(server, "billing") == "1"
    press(page, "Move")
    wait_until(lambda: position(server, "billing") == "0", "the new position")

    follow(page, "orders", "orders")
    press(page, "Delete")
    press(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_text("That is not the name of this stream.")).to_be_visible()
    page.get_by_label("Type its name").fill("orders")
    press(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_role("region", name="Streams").get_by_role("link")).to_have_text(["weather"])


def test_the_daily_work_by_keyboard(page, server):
    keys = page.keyboard

    def reach(role, name):
        Keyboard(page).reach(page.get_by_role(role, name=name, exact=True))

    def use(role, name, text=""):
        reach(role, name)
        keys.type(text + "\n")

    visit(page, server, "streams")
    use("button", "Create a stream")
    use("textbox", "Name", "orders")
    use("link", "Publish a message")
    reach("textbox", "Value")
    keys.type("first")
    use("textbox", "Key", "ada")
    expect(page.get_by_text("Stored at")).to_be_visible()

    use("link", "Streams")
    expect(page.get_by_role("link", name="weather")).to_be_visible()
    keys.type("jjk\n")
    expect(cell(page, "first")).to_be_visible()
    use("button", "Watch live")
    expect(page.get_by_text("Live, newest first.")).to_be_visible()
    publish(server, "second", key="bob", stream="orders")
    expect(cell(page, "second")).to_be_visible()
    use("textbox", "Key", "bob")
    expect(page.get_by_text("1 found.")).to_be_visible()
    keys.press("Escape")
    keys.type("j\n")
    expect(page.get_by_role("dialog", name="Partition 0, offset 1")).to_be_visible()
    keys.press("Escape")
    expect(page.locator("dialog")).to_have_count(0)
    keys.press("Escape")
    expect(page.get_by_role("heading", name="Streams")).to_be_visible()

    server.admin("groups", "seek", "billing", "--stream", "orders", "--to", "offset:1")
    Keyboard(page).go("Groups")
    use("link", "billing")
    use("button", "Move the position")
    use("textbox", "To: start, end, an offset or a time", "end")
    use("button", "Move")
    wait_until(lambda: position(server, "billing") == "2", "the new position")
    expect(page.locator("dialog")).to_have_count(0)
    keys.type("?")
    expect(page.get_by_role("dialog", name="Shortcuts")).to_be_visible()


def test_markup_is_shown_as_text(page, server):
    server.create("fields")
    publish(server, PLANTED, key=PLANTED, headers=[(PLANTED, PLANTED)])
    call(server, "JoinConsumerGroup", groupId=PLANTED, consumerId=PLANTED, streams=["weather"])
    visit(page, server, "stream?stream=weather")
    expect(cell(page, PLANTED)).to_have_count(3)
    publish(server, json.dumps({PLANTED: PLANTED}), stream="fields")
    visit(page, server, "stream?stream=fields")
    expect(page.get_by_role("region", name="Messages").get_by_text(PLANTED, exact=True)).to_have_count(2)
    visit(page, server, "stream?stream=weather")
    expect(cell(page, PLANTED)).to_have_count(3)
    page.get_by_role("region", name="Messages").get_by_role("button").click()
    expect(page.get_by_role("dialog").get_by_text(PLANTED, exact=True)).to_have_count(4)
    visit(page, server, "groups")
    page.get_by_role("link", name=PLANTED).click()
    expect(page.get_by_role("heading", name=PLANTED)).to_be_visible()
    expect(page.get_by_role("region", name="Members").get_by_role("cell", name=PLANTED)).to_be_visible()
    expect(page.locator("main img")).to_have_count(0)


def test_values_keep_every_digit_and_byte(page, server):
    large = b"\xff" + os.urandom(200_000)
    publish(server, large, headers=[("Liftbridge-Message-Id", "once")])
    publish(server, '{"id":9007199254740993,"tags":[],"note":"a, \\"b\\": {c}"}')
    visit(page, server, "stream?stream=weather")
    press(page, "1")
    shown = page.get_by_role("region", name="Value")
    assert shown.inner_text() == '{\n  "id": 9007199254740993,\n  "tags": [],\n  "note": "a, \\"b\\": {c}"\n}'
    press(page, "Close")
    press(page, "0")
    expect(shown).to_contain_text(f"000000  {large[:16].hex(' ')}")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    assert download.value.path().read_bytes() == large
    press(page, "Send again")
    expect(page.get_by_role("link", name="partition 0, offset 2")).to_be_visible()
    copy = CLIENT.get(f"{server.url}/console/api/value?stream=weather&partition=0&offset=2")
    assert copy.content == large and copy.headers["content-type"] == "application/octet-stream"


def test_only_json_is_indented_and_the_view_is_marked(page, server):
    values = {"[INFO] user logged in, from: web app": "Text", "[1 2] " + "x y " * 50_000: "Text", "[1, 2]": "JSON"}
    values[json.dumps([{"note": "a b", "count": -1.5}] * 10_000)] = "JSON"
    for value in values:
        publish(server, value)
    visit(page, server, "stream?stream=weather")
    for offset, (value, view) in enumerate(values.items()):
        press(page, str(offset))
        expect(page.get_by_role("button", pressed=True)).to_have_text(view)
        assert value.startswith(page.get_by_role("region", name="Value").inner_text()) == (view == "Text")
        press(page, "Close")


def test_a_long_search_goes_on_where_it_has_stopped(page, server):
    server.publish("".join(f'{{"n":{n}}}\n' for n in range(150)), "application/x-ndjson")
    visit(page, server, "stream?stream=weather")
    expect(page.get_by_text("50 found. Searched partition 0 from 100 to 149. Older messages were not")).to_be_visible()
    press(page, "Older messages")
    expect(page.get_by_text("50 found. Searched partition 0 from 50 to 99. Older messages were not")).to_be_visible()
    page.keyboard.press("Enter")
    expect(page.get_by_text("50 found. Searched partition 0 from 0 to 49.", exact=True)).to_be_visible()
    press(page, "Newer messages")
    expect(page.get_by_text("50 found. Searched partition 0 from 50 to 99.")).to_be_visible()
    publish(server, "late")
    press(page, "Newer messages")
    expect(page.get_by_text("50 found. Searched partition 0 from 100 to 149.")).to_be_visible()
    page.get_by_role("combobox", name="Search").select_option("earliest")
    press(page, "Search")
    expect(page.get_by_text("50 found. Searched partition 0 from 0 to 49. Newer messages were not")).to_be_visible()
    for text in ["50 found. Searched partition 0 from 50 to 99.", "from 100 to 149.", "1 found."]:
        press(page, "Newer messages")
        expect(page.get_by_text(text)).to_be_visible()
    press(page, "Older messages")
    expect(page.get_by_text("50 found. Searched partition 0 from 100 to 149.")).to_be_visible()
    [late] = CLIENT.get(f"{server.url}/console/api/messages?stream=weather&from=150").json()["messages"]
    visit(page, server, 'stream?stream=weather&text="n":7}')
    expect(page.get_by_text("1 found. Searched partition 0 from 0 to 150.")).to_be_visible()
    visit(page, server, f"stream?stream=weather&at={late['time']}")
    expect(page.get_by_text("1 found. Searched partition 0 from 150 to 150.")).to_be_visible()


def test_a_search_ignores_case_and_can_start_a_time_ago(page, server):
    for value in ["Rain in ZÜRICH", b"\xff RAIN", "sun", "ΟΔΟΣ"]:
        publish(server, value)
    for text, count in {"rain": 2, "Zürich": 1, "οδος": 1}.items():
        found = CLIENT.get(f"{server.url}/console/api/messages?stream=weather&from=earliest&text={text}").json()
        assert len(found["messages"]) == count, text
    visit(page, server, "stream?stream=weather&at=-1h&text=SUN")
    expect(page.get_by_text("1 found. Searched partition 0 from 0 to 3.")).to_be_visible()
    for start, count in {"-1h": 4, "-1ms": 0}.items():
        assert len(CLIENT.get(f"{server.url}/v1/streams/weather/messages?from={start}").json()["messages"]) == count


def test_a_preview_leaves_a_paused_stream_paused(server):
    change(server, "pause", {"name": "weather"})
    url, wish = f"{server.url}/v1/groups/billing/move", {"stream": "weather", "to": "-1h", "preview": True}
    assert "is paused" in CLIENT.post(url, json=wish).text
    assert CLIENT.post(url, json=wish | {"to": "start"}).status_code == 200
    assert CLIENT.get(f"{server.url}/v1/streams/weather").json()["paused"]


def test_a_session_is_renewed_up_to_its_end_and_another_token_is_not(new_server):
    server = new_server(settings=LOGINS)
    server.start()

    def post(path, token="", **body):
        headers = {"Origin": server.url, "Cookie": f"liftbridge_console={token}"}
        return httpx.post(f"{server.url}/console/api/{path}", json=body, headers=headers, timeout=DEADLINE)

    def claims(token):
        return json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))

    first = post("login", name="root", secret="root-secret").cookies["liftbridge_console"]

    def renewed():
        return claims(post("renew", first).cookies["liftbridge_console"])

    wait_until(lambda: renewed()["exp"] > claims(first)["exp"], "a later end")
    assert renewed()["jti"] == claims(first)["jti"]
    server.environment |= ROOT
    assert "not renewed" in post("renew", server.admin("login").decode().strip()).text


def test_foreign_pages_are_refused(server):
    url = f"{server.url}/console/api/v1"
    for headers in [{"Host": "evil.test"}, {"Sec-Fetch-Site": "cross-site"}]:
        assert CLIENT.get(f"{url}/streams", headers=headers).status_code == 403
    right = "application/json"
    for origin, kind in [("http://evil.test", right), ("", right), (server.url, "text/plain")]:
        answer = CLIENT.delete(f"{url}/streams/weather", headers={"Origin": origin, "Content-Type": kind})
        assert answer.status_code == 403
    assert CLIENT.get(f"{url}/streams").json()["count"] == 1


def test_a_user_logs_in_and_sees_only_what_the_rules_allow(page, new_server):
    server = new_server(settings=LOGINS)
    server.start()
    server.environment |= ROOT
    (server.directory / "password").write_text("ada-secret-word")
    server.admin("users", "add", "ada", "--new-password-file", server.directory / "password")
    server.admin("acl", "add", "ada", "--allow", "read", "--stream", "weather")
    for name in ["weather", "salaries"]:
        server.create(name)

    visit(page, server, "streams")
    page.get_by_label("Name (empty for a token)").fill("ada")
    page.get_by_label("Password or token").fill("wrong")
    press(page, "Log in")
    expect(page.get_by_text("the name or the password is wrong")).to_be_visible()
    page.get_by_label("Password or token").fill("ada-secret-word")
    press(page, "Log in")
    expect(page.get_by_role("region", name="Streams").get_by_role("link")).to_have_text(["weather"])
    assert page.evaluate("document.cookie") == ""
    page.get_by_role("link", name="weather").click()
    expect(page.get_by_text("Subject: weather")).to_be_visible()
    expect(page.get_by_role("button", name="Delete")).to_have_count(0)
    api = f"{server.url}/console/api"
    assert page.request.delete(f"{api}/v1/streams/weather", data={}, headers={"Origin": server.url}).status == 403
    for path in [
        "messages?stream=salaries&from=earliest",
        "export?stream=salaries&from=end&format=csv",
        "log",
        "cluster",
        "settings",
        "users",
        "backups",
    ]:
        assert page.request.get(f"{api}/{path}").status == 403, path

    for wish in [
        {"change": "remove_user", "name": "ada"},
        {"change": "put_user", "name": "eve", "password": "x", "is_new": True},
    ]:
        assert page.request.post(f"{api}/access", data=wish, headers={"Origin": server.url}).status == 403

    page.get_by_role("link", name="Access").click()
    page.get_by_label("Resource").fill("stream:weather")
    press(page, "Test")
    expect(page.get_by_role("status")).to_contain_text("Denied")
    page.get_by_label("Action").select_option("Subscribe")
    press(page, "Test")
    expect(page.get_by_role("status")).to_contain_text("Allowed")
    press(page, "Log out")
    expect(page.get_by_role("heading", name="Log in")).to_be_visible()


def test_many_streams_make_a_small_page(page, server, full):
    count = 10_000 if full else 250
    with ThreadPoolExecutor(32) as pool:
        streams = ({"name": f"sensor-{number:05}", "partitions": 1, "replicas": 1} for number in range(count))
        list(pool.map(lambda stream: change(server, "v1/streams", stream), streams))
    visit(page, server, "overview")
    expect(page.get_by_text("Health", exact=True)).to_be_visible()
    milliseconds = page.evaluate(
        """() => new Promise((done) => {
            const began = performance.now();
            const check = () => document.querySelector("[aria-label=Streams] a") && done(performance.now() - began);
            new MutationObserver(check).observe(document.body, { childList: true, subtree: true });
            location.hash = "#streams";
        })"""
    )
    print(f"the first page of {count} streams took {milliseconds:.0f} ms")
    assert milliseconds < 300 or not full
    assert page.locator("*").count() < 3000
    page.get_by_role("link", name="Next").click()
    expect(page.get_by_role("link", name="sensor-00100")).to_be_visible()
    page.keyboard.type(f"/{count - 1:05}")
    expect(page.get_by_role("region", name="Streams").get_by_role("link")).to_have_text([f"sensor-{count - 1:05}"])


def test_a_live_view_does_not_delay_a_stop_and_resumes_without_a_gap(page, server):
    visit(page, server, "stream?stream=weather")
    press(page, "Watch live")
    expect(page.get_by_text("Live, newest first.")).to_be_visible()
    publish(server, "before")
    expect(cell(page, "before")).to_be_visible()
    began = time.monotonic()
    server.stop()
    assert time.monotonic() - began < 8
    expect(page.get_by_text("The live view is interrupted")).to_be_visible()
    page.context.set_offline(True)
    server.start()
    publish(server, "missed")
    page.context.set_offline(False)
    expect(page.get_by_role("region", name="Messages").locator("td:last-child")).to_have_text(["missed", "before"])


def test_every_page_of_a_cluster_is_accessible_in_light_and_dark(page, new_cluster):
    server = new_cluster().start().b
    server.admin("streams", "create", "orders", "--partitions", "3")
    server.admin("streams", "create", "payments", "--partitions", "2")
    change(server, "v1/streams", {"name": "weather", "partitions": 1, "replicas": None})
    for name in ["orders", "weather"]:
        assert len(server.shown("streams", "describe", name)["partitions"][0]["replicas"]) == 3
    for number in range(12):
        order = {"order": 7100 + number, "item": ["tea", "bread", "soap"][number % 3], "count": number % 4 + 1}
        publish(server, json.dumps(order), f"customer-{number % 5}", [("source", "shop")], "orders")
    server.admin("groups", "seek", "billing", "--stream", "orders", "--to", "earliest")
    visit(page, server, "cluster")
    press(page, "Turn on maintenance of c")
    press(page, "Turn on")
    expect(cell(page, "live, in maintenance")).to_be_visible()
    page.evaluate((Path(os.environ["NODE_PATH"]) / "axe-core/axe.min.js").read_text())
    places = {
        "overview": "No partition is in trouble.",
        "streams": "payments",
        "stream?stream=orders": "12 found.",
        "stream?stream=orders&tab=charts": "Messages per second",
        "groups": "billing",
        "group?group=billing&protocol=liftbridge": "Reads next",
        "cluster": "feature level",
        "cluster?tab=moves": "No replica is being moved.",
        "cluster?tab=mqtt": "No sessions.",
        "cluster?tab=log": "broker started",
        "buckets": "No buckets.",
        "clients": "Last refusal",
        "access": "No rules.",
        "publish": "Ack policy",
    }
    for place, text in places.items():
        visit(page, server, place)
        expect(page.get_by_text(text)).to_be_visible()
        for scheme in ["light", "dark"]:
            page.emulate_media(color_scheme=scheme)
            expect(page.locator("html")).to_have_attribute("data-theme", scheme)
            assert page.evaluate("axe.run().then((it) => it.violations)") == [], f"{place}, {scheme}"
            if folder := os.environ.get("CONSOLE_PICTURES"):
                page.screenshot(path=Path(folder) / f"{re.sub(r'[?](.*tab=|.*)', '-', place).rstrip('-')}-{scheme}.png")


def test_the_page_of_the_cluster_shows_a_link_that_needs_attention(page, server, new_server):
    mirror = new_server("mirror")
    mirror.start()
    mirror.admin("links", "add", "eu", "--servers", server.grpc)
    mirror.admin("links", "mirror", "eu", "weather")
    visit(page, mirror, "cluster")
    expect(cell(page, "copying")).to_be_visible()
    server.admin("streams", "delete", "weather", "--yes")
    expect(page.get_by_role("row").filter(has=cell(page, "source-gone"))).to_contain_text("links takeover")
    visit(page, mirror, "overview")
    follow(page, 'Link "eu" needs an operator', "Cluster")
    if folder := os.environ.get("CONSOLE_PICTURES"):
        page.screenshot(path=Path(folder) / "links.png", full_page=True)


def test_the_scripts_fit_their_types():
    options = "--noEmit --allowJs --checkJs --strict false --target es2023 --module es2022 --lib es2023,dom"
    run(Path(os.environ["NODE_PATH"]) / ".bin/tsc", *options.split(), PAGES / "app.js")
