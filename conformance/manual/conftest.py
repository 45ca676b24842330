import shutil
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest
from reader import Reader
from server import wait_until

EXAMPLES = Path(__file__).parents[2] / "examples"
USUAL_PORTS = [9292, 9293, 9294, 9092, 4222, 1883]


def is_free(port):
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


@pytest.fixture
def reader(tmp_path):
    """Its folder has a copy of the examples. The commands of the manual must not reach a developer's own server."""
    wait_until(lambda: all(map(is_free, USUAL_PORTS)), f"the ports {USUAL_PORTS} to be free")
    shutil.copytree(EXAMPLES, tmp_path / "examples", ignore=shutil.ignore_patterns(".venv", "node_modules", "target"))
    with ExitStack() as cleanup:
        yield Reader(tmp_path, cleanup)
