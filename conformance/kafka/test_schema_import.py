"""`schemas import` from a registry that cuts its lists, limits its rate, and reports `NONE` for an inherited level."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count
from threading import Thread
from urllib.parse import parse_qsl, urlsplit

import pytest
from registries import Registry, record

SUBJECTS = ["inherits", "inherits-too", "unchecked"]
VERSIONS = [1, 2, 3]


def answer(path, query):
    def page(items):
        return items[int(query.get("offset", 0)) :][:2]

    match path:
        case ["subjects"]:
            return page(SUBJECTS)
        case ["subjects", _, "versions"]:
            return page(VERSIONS)
        case ["subjects", _, "versions", version]:
            return {"id": int(version), "schema": json.dumps(record(f"Record{version}"))}
        case ["config", subject] if subject == "unchecked" or "defaultToGlobal" not in query:
            return {"compatibilityLevel": "NONE"}
        case _:
            return {"compatibilityLevel": "FULL"}


@pytest.fixture
def source():
    requests = count()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            url = urlsplit(self.path)
            self.send_response(429 if next(requests) == 5 else 200)
            self.end_headers()
            self.wfile.write(json.dumps(answer(url.path.split("/")[1:], dict(parse_qsl(url.query)))).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as listener:
        Thread(target=listener.serve_forever).start()
        yield f"http://127.0.0.1:{listener.server_port}"
        listener.shutdown()


def test_an_import_gets_all_pages_and_keeps_the_checks_on(cleanup, server, source):
    done = server.try_admin("schemas", "import", source)
    assert done.returncode == 0, done.stderr
    assert "`unchecked` gets the level NONE" in done.stderr

    ours = Registry(cleanup, server.url)
    assert [ours.get(f"/subjects/{it}/versions") for it in SUBJECTS] == [VERSIONS] * 3
    levels = [ours.get(f"/config/{it}?defaultToGlobal=true")["compatibilityLevel"] for it in SUBJECTS]
    assert levels == ["FULL", "FULL", "NONE"]
