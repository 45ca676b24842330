"""Chromium runs the example page and the `EventSource` line of `docs/http.md`."""

import re
import threading
from contextlib import closing, contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from chromium import Chromium
from server import wait_until

MANUAL = Path(__file__).parents[2] / "docs" / "http.md"
ADDRESS_IN_MANUAL = re.compile(r"(localhost|127\.0\.0\.1):9293")
# The pages, and the expression for the values that each has received, oldest first.
RECEIVED = {
    "socket.html": "[...list.children].map(item => item.textContent).reverse()",
    "events.html": "logged",
}
# Tries each way to read and to publish, and reports how each ended.
ATTEMPTS = """(async stream => ({
  socket: await new Promise(resolve => Object.assign(new WebSocket(`ws://${stream}/messages?from=earliest`), {
    onopen: () => resolve("read"), onclose: () => resolve("refused") })),
  events: await new Promise(resolve => Object.assign(new EventSource(`http://${stream}/messages?from=earliest`), {
    onopen: () => resolve("read"), onerror: () => resolve("refused") })),
  fetch: await fetch(`http://${stream}/messages`).then(() => "read", () => "refused"),
  // A browser sends this request without asking the server first.
  post: await fetch(`http://${stream}/publish`, { method: "POST", mode: "no-cors", body: "by page" }).then(() => "sent"),
}))("%s/v1/streams/weather")"""


@contextmanager
def serve(directory):
    """Serves the files of a directory, and returns their origin."""
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=directory)) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{site.server_port}"
        finally:
            site.shutdown()


@pytest.fixture
def origin(tmp_path):
    with serve(tmp_path) as origin:
        yield origin


@pytest.fixture
def settings(origin):
    return {"http.origins": origin}


@pytest.fixture
def browser(server, tmp_path):
    """A browser, and the pages. Only the server's address in them differs from the manual."""

    def example(language):
        [code] = re.findall(rf"^```{language}\n(.*?)^```", MANUAL.read_text(), re.DOTALL | re.MULTILINE)
        code, address_count = ADDRESS_IN_MANUAL.subn(server.http, code)
        assert address_count == 1
        return code

    (tmp_path / "socket.html").write_text(example("html"))
    record = "const logged = []; console.log = value => logged.push(value)"
    (tmp_path / "events.html").write_text(f"<!doctype html><script>{record}</script><script>{example('js')}</script>")
    with closing(Chromium(tmp_path / "profile")) as browser:
        yield browser


def test_pages_show_each_message_once_over_two_restarts(server, origin, browser):
    def publish(numbers):
        for start in range(0, len(numbers), 500):
            server.publish("\n".join(map(str, numbers[start : start + 500])), "text/plain", lines="true")

    def wait_in_both_tabs(number):
        for page, tab in tabs.items():
            wait_until(lambda: tab.evaluate(f"{RECEIVED[page]}.includes('{number}')"), f"message {number} in {page}")

    # The pages begin at the newest message.
    publish([0])
    with browser.open(f"{origin}/socket.html") as socket, browser.open(f"{origin}/events.html") as events:
        tabs = {"socket.html": socket, "events.html": events}
        for first, end_server in [(0, server.stop), (4000, server.kill)]:
            # Both pages are connected when the server ends, and the newest messages are on their way.
            wait_in_both_tabs(first)
            publish(range(first + 1, first + 2001))
            end_server()
            server.start()
            publish(range(first + 2001, first + 4001))
        publish(range(8001, 10_001))
        wait_in_both_tabs(10_000)
        stored = server.values()
        assert stored == [str(number) for number in range(10_001)]
        for page, tab in tabs.items():
            assert tab.evaluate(RECEIVED[page]) == stored, page


def test_page_of_another_origin_gets_nothing(server, origin, browser, tmp_path):
    server.publish("private", "text/plain")
    with serve(tmp_path) as other_origin, browser.open(f"{other_origin}/socket.html") as tab:
        outcomes = tab.evaluate(ATTEMPTS % server.http)
        assert outcomes == {"socket": "refused", "events": "refused", "fetch": "refused", "post": "sent"}
        assert tab.evaluate(RECEIVED["socket.html"]) == []
    assert server.values() == ["private"]

    # The same attempts succeed from the listed origin, so the origin was the reason.
    with browser.open(f"{origin}/socket.html") as tab:
        outcomes = tab.evaluate(ATTEMPTS % server.http)
        assert outcomes == {"socket": "read", "events": "read", "fetch": "read", "post": "sent"}
    assert server.values() == ["private", "by page"]
