"""An outside registry behind TLS and a login."""

import ssl
import threading
from base64 import b64encode
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from certificates import write_certificates
from clients import produce, values
from listeners import GOOD, WRONG, by_curl
from registries import WHOLE_ORDER, Registry, create_checked, curl, framed
from server import wait_until

PASSWORD, TOKEN, WRONG_SECRET = "password-secret", "token-secret", "wrong-secret"


def basic(password):
    return b64encode(f"ada:{password}".encode()).decode()


class Gate(BaseHTTPRequestHandler):
    """Passes a request on to the registry if it has the password or the token."""

    def do_GET(self):
        status, content = 401, b'{"error_code":401,"message":"Unauthorized"}'
        if self.headers["Authorization"] in (f"Basic {basic(PASSWORD)}", f"Bearer {TOKEN}"):
            answer = self.server.registry.http.get(self.path.removeprefix("/prefix"))
            status, content = answer.status_code, answer.content
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        with suppress(OSError):
            self.wfile.write(content)


@pytest.fixture
def registry(cleanup, start_server):
    return Registry(cleanup, start_server().url)


@pytest.fixture
def good(registry):
    return framed(registry.register("orders-value", WHOLE_ORDER), GOOD["AVRO"])


@pytest.fixture
def url(cleanup, registry, tmp_path):
    """The registry's address with TLS. Its authority is `ca.pem`."""
    write_certificates(tmp_path, ["registry"])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "registry.pem", tmp_path / "registry.key")
    proxy = cleanup.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Gate))
    proxy.socket, proxy.registry = tls.wrap_socket(proxy.socket, server_side=True), registry
    threading.Thread(target=proxy.serve_forever, args=[0.05], daemon=True).start()
    cleanup.callback(proxy.shutdown)
    return f"https://127.0.0.1:{proxy.server_port}/prefix"


@pytest.fixture
def start_checking(start_server, url, tmp_path):
    """Starts a server with a checked stream. Its password or token is in the file `login`."""

    def start(kind, secret, authority=tmp_path / "ca.pem"):
        (tmp_path / "login").write_text(f"{secret}\n")
        login = {f"schemas.{kind}.file": tmp_path / "login"} | ({"schemas.user": "ada"} if kind == "password" else {})
        server = start_server({"schemas.registry": url, "schemas.tls.ca": authority, "logging.level": "debug"} | login)
        create_checked(server)
        return server

    return start


@pytest.fixture
def other_authority(tmp_path):
    (tmp_path / "other").mkdir()
    write_certificates(tmp_path / "other", [])
    return tmp_path / "other/ca.pem"


def publish(server, value):
    return curl(f"{server.url}/v1/streams/orders/publish/raw", value)


def assert_no_secret(*texts):
    for secret in [PASSWORD, TOKEN, WRONG_SECRET, basic(PASSWORD), basic(WRONG_SECRET)]:
        assert not any(secret in it for it in texts)


@pytest.mark.parametrize(("kind", "secret"), [("password", PASSWORD), ("token", TOKEN)])
def test_a_login_from_a_file_opens_the_registry(start_checking, good, kind, secret):
    server = start_checking(kind, secret)
    produce(server, "orders", [good])
    assert "`address.zip`" in by_curl(server, [good[:5] + WRONG["AVRO"]])[0]
    assert values(server, "orders") == [good]
    assert b"shop" in server.admin("schemas", "get", "orders-value")
    assert_no_secret(server.logged())


@pytest.mark.parametrize(("kind", "secret"), [("password", PASSWORD), ("token", TOKEN)])
def test_a_wrong_login_is_no_final_refusal_and_its_file_can_be_mended(start_checking, good, tmp_path, kind, secret):
    server = start_checking(kind, WRONG_SECRET)
    status, answer = publish(server, good)
    assert status == 503 and "401 Unauthorized" in str(answer), answer
    assert values(server, "orders") == []

    (tmp_path / "login").write_text(secret)
    wait_until(lambda: publish(server, good)[0] == 200, "the new login")
    assert wait_until(lambda: values(server, "orders"), "the message") == [good]
    assert_no_secret(server.logged(), str(answer))


def test_a_certificate_of_another_authority_is_no_final_refusal(start_checking, good, other_authority):
    server = start_checking("password", PASSWORD, other_authority)
    status, answer = publish(server, good)
    assert status == 503 and "certificate" in str(answer), answer
    assert values(server, "orders") == []
    assert_no_secret(server.logged(), str(answer))


@pytest.mark.parametrize("reason", ["401 Unauthorized", "certificate"])
def test_health_says_why_the_registry_cannot_be_used(start_checking, good, url, other_authority, reason):
    wrong = (PASSWORD, other_authority) if reason == "certificate" else (WRONG_SECRET,)
    server = start_checking("password", *wrong)
    assert publish(server, good)[0] == 503

    def complaint():
        health = server.try_admin("cluster", "health")
        return health.returncode != 0 and health.stdout

    text = wait_until(complaint, "degraded health")
    assert url in text and reason in text
    assert_no_secret(text)
