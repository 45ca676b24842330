"""JetStream's buckets in the console."""

import json
import socket

from observing.browser import Mouse, browser, page  # noqa: F401
from server import DEADLINE


def request(address, subject, body, header=""):
    """Sends a request to the NATS endpoint, which must succeed."""
    host, port = address.split(":")
    headers = f"NATS/1.0\r\n{header}\r\n" if header else ""
    sizes = f"{len(headers)} {len(headers + body)}" if header else len(body)
    publish = f"{'HPUB' if header else 'PUB'} {subject} inbox {sizes}\r\n{headers}{body}\r\n"
    with socket.create_connection((host, int(port)), DEADLINE) as connection, connection.makefile() as lines:
        connection.sendall(f'CONNECT {{"headers":true,"verbose":false}}\r\nSUB inbox 1\r\n{publish}'.encode())
        assert "error" not in json.loads(next(line for line in lines if line.startswith("{")))


def test_a_key_is_found_with_its_value_and_its_history(page, new_server):  # noqa: F811
    server = new_server()
    nats = server.reserve_address()
    server.configure({"nats.embedded": "true", "nats.listen": nats})
    server.start()
    config = {"name": "KV_settings", "subjects": ["$KV.settings.>"], "max_msgs_per_subject": 2}
    request(nats, "$JS.API.STREAM.CREATE.KV_settings", json.dumps(config))
    for key, value in [("colour", "replaced"), ("colour", "red"), ("colour", "<b>blue"), ("size", "9")]:
        request(nats, f"$KV.settings.{key}", value)
    request(nats, "$KV.settings.size", "", "KV-Operation: DEL\r\n")
    user = Mouse(page)
    page.goto(f"{server.url}/console/")
    user.go("Streams")
    user.open("Buckets")
    user.open("settings")
    user.sees_column("Keys", "Size", ["7 B", "deleted"])
    user.fill("Name contains", "col")
    user.sees_column("Keys", "Value", ["<b>blue"])
    page.get_by_role("link", name="colour").click()
    user.sees_column("Messages", "Value", ["red", "<b>blue"])
