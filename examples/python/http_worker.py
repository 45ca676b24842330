"""Works the queue `billing` over HTTP. A failed job keeps its traceback."""

import json
import time
import traceback
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

QUEUE = "http://127.0.0.1:9293/v1/queues/billing"


def bill(order: dict[str, Any]) -> None:
    print("billed", order["cents"], "cents")


def post(path: str, body: object = None) -> Any:
    """Repeats a request until it is answered, so the worker outlasts a restart of the server."""
    data = json.dumps(body).encode() if body else b""
    request = Request(f"{QUEUE}/{path}", data, {"Content-Type": "application/json"})
    while True:
        try:
            with urlopen(request, timeout=30) as response:
                answer = json.load(response)
            if "unavailable" not in answer.get("results", []):
                return answer
        except OSError as error:
            if isinstance(error, HTTPError) and error.code != 503:
                raise SystemExit(error.read().decode()) from None
            print("waiting for the server:", error)
        time.sleep(1)


while True:
    for job in post("take?wait=20")["messages"]:
        try:
            bill(json.loads(job["value"]))
            result = {"outcome": "ack"}
        except (KeyError, TypeError, ValueError) as error:
            print(f"attempt {job['tries']} failed: {error!r}")
            result = {"outcome": "retry", "error": traceback.format_exc()}
        post("settle", [{"ticket": job["ticket"], **result}])
