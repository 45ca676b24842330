"""A server that is killed before and after each request that changes a real store. It needs `--full`."""

import select
import socket
import threading
from contextlib import contextmanager
from itertools import count
from socketserver import BaseRequestHandler, ThreadingTCPServer
from urllib.parse import urlsplit

import pytest

from tiers import create, offsets, publish

pytestmark = pytest.mark.skipif("not config.getoption('--full')", reason="needs --full")

ENDPOINT = "storage.tiered.remote.endpoint"


class Relayed(BaseRequestHandler):
    """One connection. Its bytes pass unchanged, so signatures hold."""

    def handle(self):
        relay, change = self.server, None
        with socket.create_connection(relay.store) as store:
            while True:
                source = select.select([self.request, store], [], [])[0][0]
                if not (data := source.recv(1 << 16)):
                    return
                if source is store:
                    if change and not relay.passes("after", change):
                        return
                    change = None
                elif data.startswith((b"PUT /", b"DELETE /", b"POST /")):
                    change = data.partition(b" HTTP/")[0].decode()
                    if not relay.passes("before", change):
                        return
                (self.request if source is store else store).sendall(data)


@contextmanager
def relay_to(endpoint):
    """`passes` is asked before a change reaches the store, and before its answer reaches the server."""
    with ThreadingTCPServer(("127.0.0.1", 0), Relayed) as relay:
        url = urlsplit(endpoint)
        relay.store, relay.endpoint = (url.hostname, url.port), f"http://127.0.0.1:{relay.server_address[1]}{url.path}"
        relay.passes, relay.daemon_threads = lambda *_: True, True
        # Servers are killed with open connections.
        relay.handle_error = lambda *_: None
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        yield relay
        relay.shutdown()


@pytest.fixture
def relay(any_store):
    if ENDPOINT not in any_store.settings:
        pytest.skip("a folder gets no requests")
    with relay_to(any_store.settings[ENDPOINT]) as relay:
        yield relay


def leave_garbage(server):
    """The second sweep from now has an object to delete."""
    server.create("old")
    publish(server, range(5), "old")
    server.admin("archive", "upload")
    server.admin("streams", "delete", "old", "--yes")


def test_no_kill_loses_an_offset_or_leaves_garbage(relay, any_store, tiered):
    server, kills = tiered(any_store, settings={ENDPOINT: relay.endpoint}), []
    create(server)
    for step in count():
        leave_garbage(server)
        publish(server, range(step * 30, step * 30 + 30))
        steps = count()

        def passes(moment, change):
            if next(steps) != step:
                return True
            kills.append(f"{moment} {change}")
            server.process.kill()

        relay.passes = passes
        is_done = all(server.try_admin("archive", command).returncode == 0 for command in ("upload", "sweep", "sweep"))
        relay.passes = lambda *_: True
        if len(kills) == step:
            assert is_done
            break
        server.process.wait()
        server.start()
        assert offsets(server) == list(range(step * 30 + 30)), kills[-1]
        for _ in range(2):
            server.admin("archive", "sweep")
        assert server.shown("archive", "verify", "--read")["faults"] == [], kills[-1]
    print(f"{len(kills)} kills")
    # Azure deletes with a POST.
    kinds = {kill.partition(" /")[0].replace("POST", "DELETE") for kill in kills}
    assert kinds == {"before PUT", "after PUT", "before DELETE", "after DELETE"}
    server.admin("streams", "delete", "weather", "--yes")
    for _ in range(2):
        server.admin("archive", "sweep")
    assert [name for name in any_store.names() if "/data/" in name or "/contents/" in name] == []
