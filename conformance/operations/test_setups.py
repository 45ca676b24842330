"""Usual set-ups: a store with a private authority, a collector with its own path, and the console's address."""

import queue
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
from server import DEADLINE, run, wait_until
from stores import PROFILE, bucket


@contextmanager
def listener(tls=None):
    """Refuses every upload. Yields its address, and a queue of the requests."""
    requests = queue.Queue()

    class Refusing(BaseHTTPRequestHandler):
        def do_PUT(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            requests.put(self)
            self.send_error(403)

        def do_POST(self):
            self.do_PUT()

    with ThreadingHTTPServer(("127.0.0.1", 0), Refusing) as http:
        if tls:
            http.socket = tls.wrap_socket(http.socket, server_side=True)
        threading.Thread(target=http.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{http.server_port}", requests
        finally:
            http.shutdown()


def private_tls(directory):
    """A server's certificate, signed by the new authority in `ca.pem`."""
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run(*new, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.pem", cwd=directory)
    new += ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "subjectAltName=IP:127.0.0.1"]
    new += ["-addext", "basicConstraints=CA:FALSE"]
    run(*new, "-subj", "/CN=store", "-keyout", "store.key", "-out", "store.pem", cwd=directory)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "store.pem", directory / "store.key")
    return context


def test_a_store_with_a_private_authority_is_reached_by_the_setting_that_the_error_names(new_server, tmp_path):
    with listener(private_tls(tmp_path)) as (endpoint, requests):
        settings = bucket(tmp_path, "s3", endpoint, PROFILE).settings | {"storage.tiered.enabled": "true"}
        distrusting = new_server("distrusting", settings)
        distrusting.start()
        wait_until(lambda: "storage.tiered.remote.ca" in distrusting.try_admin("archive", "status").stdout, "the error")
        trusting = new_server("trusting", settings | {"storage.tiered.remote.ca": tmp_path / "ca.pem"})
        trusting.environment |= {"AWS_SERVER_SIDE_ENCRYPTION": "aws:kms"}
        trusting.start()
        assert requests.get(timeout=DEADLINE).headers["x-amz-server-side-encryption"] == "aws:kms"


def test_spans_go_to_the_very_address_for_traces(new_server):
    with listener() as (address, requests):
        server = new_server(settings={"tracing.ratio": 1, "tracing.protocol": "http"})
        server.environment |= {"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": f"{address}/v2/trace/otlp"}
        server.start()
        server.create("weather")
        server.admin("publish", "weather", "rain")
        server.stop()
        assert requests.get(timeout=DEADLINE).path == "/v2/trace/otlp"


def test_the_start_names_the_console(server):
    url = f"{server.url}/console/"
    assert f"the console is at {url}" in server.logged() and httpx.get(url).is_success
