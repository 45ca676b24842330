"""Object stores on loopback.

Each has the `settings` for a server and the `url` for a restore. `names()` lists its objects, and `remove(name)` deletes one.
"""

import base64
import hmac
import json
import os
import re
import subprocess
import threading
from contextlib import contextmanager, suppress
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from time import time
from urllib.parse import parse_qs, unquote, urlsplit

import httpx

from server import reserve_port, run, wait_until

BUCKET = "liftbridge-archive"
KEY_ID, SECRET = "archiver", "a-secret-that-no-log-may-have"
PROFILE = f"[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n"
# The flags of curl for one request to S3.
SIGNED = ["--silent", "--fail", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY_ID}:{SECRET}"]
SIGNED += ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]


class Store:
    def __init__(self, url, **remote):
        self.url = url
        self.settings = {f"storage.tiered.remote.{name.replace('_', '.')}": value for name, value in remote.items()}

    def data_names(self):
        """The data objects of one server process, oldest first."""
        return sorted(name for name in self.names() if "/data/" in name)


def bucket(directory, kind, endpoint, credentials, **more):
    """The credentials are always given. Without them, a server would ask the machine's metadata service."""
    file = directory / "credentials"
    file.write_text(credentials)
    url = {"s3": "s3", "gcs": "gs", "azure": "az"}[kind] + f"://{BUCKET}"
    store = Store(url, type=kind, bucket=BUCKET, endpoint=endpoint, credentials_file=file, **more)
    store.credentials = file
    return store


@contextmanager
def folder(directory):
    store = Store(f"file://{directory}", type="local", path=directory)
    store.data_objects = lambda: sorted((it for it in directory.glob("*/data/*/*")), key=lambda it: it.stat().st_mtime_ns)
    store.names = lambda: [str(it.relative_to(directory)) for it in directory.rglob("*") if it.is_file()]
    store.remove = lambda name: (directory / name).unlink()
    yield store


@contextmanager
def running(directory, command, is_ready, **variables):
    with (directory / "store.log").open("wb") as log:
        process = subprocess.Popen(command, env=os.environ | variables, stdout=log, stderr=log, cwd=directory)

    def answers():
        assert process.poll() is None, (directory / "store.log").read_text()
        with suppress(httpx.TransportError):
            return is_ready()

    try:
        wait_until(answers, "the start of the store")
        yield process
    finally:
        process.kill()
        process.wait()


def free_ports(count):
    holders = [reserve_port() for _ in range(count)]
    ports = [holder.getsockname()[1] for holder in holders]
    for holder in holders:
        holder.close()
    return ports


def s3(directory, endpoint, **more):
    store = bucket(directory, "s3", endpoint, PROFILE, **more)
    store.address = f"{endpoint}/{BUCKET}"

    def sizes():
        listed = re.findall(r"<Key>(.*?)</Key>.*?<Size>(\d+)</Size>", run("curl", *SIGNED, store.address).decode())
        return {name: int(size) for name, size in listed}

    store.sizes = sizes
    store.names = lambda: list(store.sizes())
    store.remove = lambda name: run("curl", *SIGNED, "--request", "DELETE", f"{store.address}/{name}")
    return store


@contextmanager
def minio(directory):
    (directory / "drive" / BUCKET).mkdir(parents=True)
    address = f"127.0.0.1:{free_ports(1)[0]}"
    command = ["minio", "--certs-dir", "certs", "server", "--quiet", "--address", address, "drive"]
    variables = {"MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
    with running(directory, command, lambda: httpx.get(f"http://{address}/minio/health/cluster").is_success, **variables) as process:
        store = s3(directory, f"http://{address}", region="us-east-1")
        store.process = process
        yield store


@contextmanager
def seaweedfs(directory):
    names = [f"-{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
    ports = free_ports(len(names))
    command = ["weed", "server", "-s3", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]
    command += ["-s3.port.iceberg=0", "-master.volumeSizeLimitMB=64", *(f"{name}={port}" for name, port in zip(names, ports))]
    endpoint = f"http://127.0.0.1:{ports[0]}"

    def is_ready():
        # The filer needs no signature, and makes the bucket for this file.
        written = httpx.put(f"http://127.0.0.1:{ports[-2]}/buckets/{BUCKET}/ready", content=b"1" * 9999)
        return written.is_success and httpx.get(endpoint)

    with running(directory, command, is_ready, AWS_ACCESS_KEY_ID=KEY_ID, AWS_SECRET_ACCESS_KEY=SECRET):
        store = s3(directory, endpoint)
        # After its start, it may hold writes for 15 s while it waits for volume servers.
        run("curl", *SIGNED, "--request", "PUT", "--data", "1", f"{store.address}/ready")
        yield store


@contextmanager
def azurite(directory):
    [port], key = free_ports(1), base64.b64encode(SECRET.encode()).decode()
    command = ["azurite-blob", "--blobHost=127.0.0.1", f"--blobPort={port}", "--skipApiVersionCheck", "--disableTelemetry"]
    endpoint = f"http://127.0.0.1:{port}/{KEY_ID}"

    def request(method, path="", **query):
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [method, *[""] * 11, *(f"{name}:{value}" for name, value in headers.items())]
        lines += [f"/{KEY_ID}/{KEY_ID}/{BUCKET}{path}", *(f"{name}:{value}" for name, value in sorted(query.items()))]
        signature = base64.b64encode(hmac.digest(SECRET.encode(), "\n".join(lines).encode(), "sha256")).decode()
        headers["Authorization"] = f"SharedKey {KEY_ID}:{signature}"
        return httpx.request(method, f"{endpoint}/{BUCKET}{path}", params=query, headers=headers).raise_for_status()

    with running(directory, command, lambda: request("PUT", restype="container"), AZURITE_ACCOUNTS=f"{KEY_ID}:{key}"):
        store = bucket(directory, "azure", endpoint, key, account=KEY_ID)
        store.names = lambda: re.findall("<Name>(.*?)</Name>", request("GET", restype="container", comp="list").text)
        store.remove = lambda name: request("DELETE", f"/{name}")
        yield store


class Requests(BaseHTTPRequestHandler):
    """The XML calls that S3 and GCS share. `fault` gets a request, and may return a status, a code and headers."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        store, target = self.server.store, urlsplit(self.path)
        name, body = unquote(target.path).removeprefix(f"/{BUCKET}").lstrip("/"), self.rfile.read(int(self.headers["Content-Length"] or 0))
        store.requests.append((self.command, name))
        self.body = body
        if fault := store.fault(self):
            status, code, headers = fault
            self.answer(status, f"<Error><Code>{code}</Code><Key>{SECRET}</Key></Error>".encode(), headers)
        elif self.command == "PUT":
            store.objects[name] = body
            self.answer(200)
        elif self.command == "DELETE":
            store.objects.pop(name, None)
            self.answer(204)
        elif not name:
            self.answer(200, listing(store.objects, parse_qs(target.query)))
        elif (content := store.objects.get(name)) is None:
            self.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")
        elif wanted := self.headers["Range"]:
            first, last = map(int, wanted.removeprefix("bytes=").split("-"))
            part = content[first : last + 1]
            self.answer(206, part, {"Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(content)}"})
        else:
            self.answer(200, content)

    do_GET = do_HEAD = do_PUT = do_DELETE = serve

    def answer(self, status, body=b"", headers=None):
        self.send_response_only(status)
        now = formatdate(time(), usegmt=True)
        for name, value in ({"Content-Length": len(body), "ETag": '"1"', "Last-Modified": now, "Date": now} | (headers or {})).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_):
        pass


def listing(objects, query):
    prefix = query.get("prefix", [""])[0]
    found = sorted(it for it in objects.copy().items() if it[0].startswith(prefix))
    if "delimiter" in query:
        folders = {name.removeprefix(prefix).split("/")[0] for name, _ in found}
        parts = [f"<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>" for name in folders]
    else:
        old = "<LastModified>2026-01-01T00:00:00Z</LastModified>"
        parts = [f"<Contents><Key>{name}</Key><Size>{len(content)}</Size>{old}</Contents>" for name, content in found]
    return f"<ListBucketResult>{''.join(parts)}</ListBucketResult>".encode()


@contextmanager
def double(directory: Path, kind="s3"):
    """Our own store, for the faults that a real one does not make on request. It checks no signature."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Requests) as http:
        key = json.dumps({"disable_oauth": True, "client_email": "", "private_key": "", "private_key_id": ""})
        http.store = store = bucket(directory, kind, f"http://127.0.0.1:{http.server_port}", PROFILE if kind == "s3" else key)
        store.objects, store.requests, store.fault = {}, [], lambda request: None
        store.names, store.remove = lambda: list(store.objects), store.objects.pop
        # Servers are killed with open connections.
        http.handle_error = lambda *_: None
        threading.Thread(target=http.serve_forever, daemon=True).start()
        yield store
        http.shutdown()


STORES = {"folder": folder, "minio": minio, "gcs": lambda directory: double(directory, "gcs"), "seaweedfs": seaweedfs, "azurite": azurite}
ONLY_WITH_FULL = {"seaweedfs", "azurite"}
