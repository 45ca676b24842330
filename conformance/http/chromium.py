"""Opens pages in a headless Chromium and runs JavaScript in them, through the DevTools protocol."""

import json
import os
import shutil
import signal
import subprocess
from contextlib import contextmanager

import httpx
from websockets.sync.client import connect

from server import DEADLINE, wait_until

FLAGS = [
    "--headless",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-first-run",
    "--remote-debugging-port=0",
    # A tab in the background must reconnect as fast as a visible one.
    "--disable-background-timer-throttling",
    "--disable-renderer-backgrounding",
    # The browser talks to the servers of the test and to no other.
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-quic",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


class Tab:
    def __init__(self, socket):
        self.socket = socket

    def evaluate(self, expression):
        """The value of a JavaScript expression. Waits if it is a promise."""
        result = self.call("Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in result, result
        return result["result"].get("value")

    def load(self, url):
        self.call("Page.navigate", url=url)
        loaded = f"location.href === {json.dumps(url)} && document.readyState === 'complete'"
        wait_until(lambda: self.evaluate(loaded), f"the page {url}")

    def call(self, method, **parameters):
        self.socket.send(json.dumps({"id": 1, "method": method, "params": parameters}))
        while "id" not in (answer := json.loads(self.socket.recv(DEADLINE))):
            pass
        assert "error" not in answer, answer
        return answer["result"]


class Chromium:
    def __init__(self, profile):
        program = shutil.which("chromium")
        assert program, "browsers cannot be tested: install `chromium`"
        # As root, Chromium starts only without its sandbox.
        flags = FLAGS + (["--no-sandbox"] if os.geteuid() == 0 else [])
        self.port_file = profile / "DevToolsActivePort"
        self.process = subprocess.Popen([program, *flags, f"--user-data-dir={profile}"], start_new_session=True)

    def port(self):
        assert self.process.poll() is None, "Chromium has ended"
        # The port is complete when its line is.
        port, line_end, _ = (self.port_file.read_text() if self.port_file.exists() else "").partition("\n")
        return line_end and port

    @contextmanager
    def open(self, url):
        port = wait_until(self.port, "the start of Chromium")
        target = httpx.put(f"http://127.0.0.1:{port}/json/new", timeout=DEADLINE).json()
        with connect(target["webSocketDebuggerUrl"], open_timeout=DEADLINE, ping_interval=None) as socket:
            tab = Tab(socket)
            tab.load(url)
            yield tab

    def close(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
