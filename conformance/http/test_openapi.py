"""Schemathesis makes requests from `/openapi.json`, and checks the answers against it."""

import json
import os
import subprocess
import sys
from pathlib import Path

import httpx

from server import DEADLINE, GROWTH_MAX, MIB

HERE = Path(__file__).parent


def test_schemathesis_finds_no_failure(server, tmp_path, full):
    for queue in ("billing", "spare", "doomed"):
        server.admin("queues", "create", queue, "--streams", "weather")
    server.admin("groups", "seek", "readers", "--stream", "weather", "--to", "earliest")
    server.create("spare")
    server.create("doomed")
    before = server.memory()
    command = [sys.executable, "-m", "schemathesis.cli", "--config-file", HERE / "schemathesis.toml"]
    command += ["run", f"{server.url}/openapi.json", "--url", server.url, "--phases", "examples,coverage,fuzzing"]
    command += ["--max-examples", "200"] if full else ["--max-examples", "5", "--seed", "1"]
    # The health checks measure how fast Schemathesis makes its data, which depends on the machine's load.
    command += ["--suppress-health-check", "all", "--generation-database", "none", "--request-timeout", str(DEADLINE)]
    environment = os.environ | {"SCHEMATHESIS_HOOKS": "schemathesis_hooks", "PYTHONPATH": str(HERE)}
    status = subprocess.call(command, cwd=tmp_path, env=environment, timeout=DEADLINE * (10 if full else 1))
    assert status == 0
    assert server.messages(), "no request got as far as the log"
    assert httpx.get(f"{server.url}/ready", timeout=DEADLINE).status_code == 200
    growth = server.memory() - before
    print(f"the server grew by {growth / MIB:.1f} MiB")
    assert growth < GROWTH_MAX


def test_example_bodies_are_accepted(server):
    """Schemathesis must allow a 400 for every body, so it would not notice a wrong example."""
    description = httpx.get(f"{server.url}/openapi.json", timeout=DEADLINE).json()
    examples = [
        (path, content_type, content["example"])
        for path, operations in description["paths"].items()
        if "/publish" in path
        for content_type, content in operations["post"]["requestBody"]["content"].items()
        if "example" in content
    ]
    assert examples
    published = 0
    for path, content_type, example in examples:
        body = example if isinstance(example, str) else json.dumps(example)
        url = server.url + path.format(stream="weather")
        answer = httpx.post(url, content=body, headers={"Content-Type": content_type}, timeout=DEADLINE)
        assert answer.status_code == 200, (path, content_type, answer.text)
        published += answer.json()["published"]
    assert len(server.messages()) == published
