"""Gives each test a Liftbridge server of its own."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest


@pytest.fixture
def liftbridge(tmp_path: Path) -> Iterator[dict[str, str]]:
    """The addresses of a new server, under the keys `grpc`, `http` and `kafka`."""
    settings = tmp_path / "liftbridge.yaml"
    settings.write_text("""
        listen: 127.0.0.1:0
        http.listen: 127.0.0.1:0
        kafka.listen: 127.0.0.1:0
        kafka.groups.initial.rebalance.delay: 0s
    """)
    command = ["liftbridged", "--config", str(settings), "--data-dir", str(tmp_path / "data")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            ready = server.stdout.readline() if server.stdout else ""
            assert ready.startswith("liftbridged ready"), "the server did not start"
            yield dict(word.split("=", 1) for word in ready.split() if "=" in word)
        finally:
            server.kill()
