"""Runs the scripts of `node/`."""

import json
from pathlib import Path

from server import run


def node(script: str, *arguments: str, data: object = None) -> bytes:
    """Runs a script, which gets `data` as JSON on its standard input."""
    return run("node", Path(__file__).parent / "node" / script, *arguments, input=json.dumps(data).encode())
