"""The fixtures that build nats-server and the `nats` command in the versions of `peers/go.mod`."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from server import launch, reserve_port, run

HERE = Path(__file__).parent
ROOT = HERE.parents[1]
# The first build takes minutes on a small machine.
BUILD_SECONDS_MAX = 1800


@pytest.fixture(scope="session")
def peer_programs() -> Path:
    """The folder with `nats-server` and `nats`."""
    folder = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "conformance-jetstream/peers"
    run("go", "build", "-buildvcs=false", "-o", f"{folder}/", "tool", cwd=HERE / "peers", timeout=BUILD_SECONDS_MAX)
    return folder


@pytest.fixture(scope="session")
def nats_server(peer_programs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a nats-server with JetStream. All tests share it, so each deletes its streams."""
    folder = tmp_path_factory.mktemp("nats-server")
    with reserve_port() as holder:
        host, port = holder.getsockname()
        flags = ["--jetstream", "--store_dir", str(folder), "--addr", host, "--port", str(port)]
        process = launch([peer_programs / "nats-server", *flags], folder / "server.log", "Server is ready")
        yield f"{host}:{port}"
        process.kill()
        process.wait()
