"""Gets and runs the real tools of operators. All of them listen on loopback only."""

import os
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import httpx

from server import DEADLINE, run, wait_until

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
# Jaeger takes long to build, so the tools are kept for the next run.
KEPT = Path(os.environ.get("LIFTBRIDGE_TEST_TOOLS", ROOT / "target" / "operations-tools"))
ZIPKIN = "3.5.1"
# A cluster that only has to stay whole. On a busy machine, the default of 2 s would move leaderships.
PATIENT = {"clustering.session.timeout": "1m", "clustering.replica.max.lag.time": "1m"}


def go_tool(name, package, *modules):
    """Builds a program in a module of its own, with the source files of the folder `name` if there is one."""
    program = KEPT / name
    if not program.exists():
        with tempfile.TemporaryDirectory() as module:
            for source in (HERE / name).glob("*.go"):
                Path(module, source.name).write_bytes(source.read_bytes())
            # Without optimisation, the build is faster.
            build = ["build", "-mod=mod", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", "-o", program, package]
            for arguments in (["mod", "init", name], ["get", *modules], build):
                run("go", *arguments, cwd=module, env=os.environ | {"CGO_ENABLED": "0"}, timeout=None)
    return program


def jaeger():
    package = "github.com/jaegertracing/jaeger/cmd/jaeger"
    return go_tool("jaeger", package, "-tool", f"{package}@v1.75.0")


def collector():
    own = "go.opentelemetry.io/collector"
    return go_tool(
        "collector",
        ".",
        "github.com/open-telemetry/opentelemetry-collector-contrib/exporter/zipkinexporter@v0.148.0",
        *(f"{own}/{part}@v0.148.0" for part in ("otelcol", "service", "receiver/otlpreceiver")),
        f"{own}/confmap/provider/fileprovider@v1.54.0",
    )


def zipkin():
    jar = KEPT / f"zipkin-server-{ZIPKIN}-exec.jar"
    if not jar.exists():
        artifact = f"-Dartifact=io.zipkin:zipkin-server:{ZIPKIN}:jar:exec"
        run("mvn", "--batch-mode", "dependency:copy", artifact, f"-DoutputDirectory={KEPT}")
    return jar


def fetch(url, **parameters):
    """The answer to a GET. None while the program does not listen, or does not answer with 200."""
    try:
        answer = httpx.get(url, params=parameters, timeout=DEADLINE)
    except httpx.TransportError:
        return None
    return answer if answer.status_code == 200 else None


@contextmanager
def running(*command, until):
    """Runs a program during a `with` block, which begins when `until` returns something true."""
    process = subprocess.Popen(command)

    def is_ready():
        assert process.poll() is None, f"{command[0]} ended before it was ready"
        return until()

    try:
        wait_until(is_ready, f"the start of {command[0]}")
        yield
    finally:
        process.kill()
        process.wait()


def write_certificate(directory, name, days):
    """Writes a certificate for 127.0.0.1, as docs/reference/configuration.md does. Returns its path and that of its key."""
    certificate, key = directory / f"{name}.pem", directory / f"{name}-key.pem"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    command += ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE"]
    run(*command, "-days", str(days), "-subj", f"/CN={name}", "-out", certificate, "-keyout", key)
    return certificate, key
