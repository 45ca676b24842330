"""Runs the commands and programs of the README and of `docs/grpc.md` in their order, against one demo on its usual
ports. Then it runs the examples twice more, against the server that keeps its data.

A `text` block must be the output of the block before it. Without `--full`, the programs under test stand in for those
that `cargo demo` and `cargo setup` would build.
"""

import os
import re
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ["liftbridged", "liftbridge-admin", "liftbridge"]
# In seconds. Only a failing test waits so long.
DEADLINE = 300
BUILD_DEADLINE = 3 * 3600


class Terminal:
    """A shell in `directory` that finds programs in `programs` first."""

    def __init__(self, directory, programs):
        self.directory = directory
        foreign = ("LIFTBRIDGE_", "CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_TARGET_DIR")
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(foreign)}
        self.environment |= {"PATH": f"{programs}:{os.environ['PATH']}", "CARGO_INSTALL_ROOT": str(programs.parent)}

    def run(self, line, timeout=DEADLINE):
        command = ["bash", "-o", "pipefail", "-c", line]
        options = {"cwd": self.directory, "env": self.environment, "timeout": timeout, "stdin": subprocess.DEVNULL}
        result = subprocess.run(command, capture_output=True, text=True, check=False, **options)
        assert result.returncode == 0, f"{line}\n{result.stdout[-4000:]}{result.stderr[-4000:]}"
        return result.stdout

    @contextmanager
    def demo(self, line, timeout=DEADLINE):
        """Runs the demo and the lines that it suggests. At the end it gets Ctrl-C."""
        options = {"cwd": self.directory, "env": self.environment, "process_group": 0}
        with subprocess.Popen(["bash", "-c", f"exec {line}"], stdout=subprocess.PIPE, text=True, **options) as demo:
            watchdog = threading.Timer(timeout, os.killpg, [demo.pid, signal.SIGKILL])
            watchdog.start()
            try:
                printed = ""
                while "Ctrl-C" not in printed:
                    printed += (more := demo.stdout.readline())
                    assert more, f"the demo has ended:\n{printed}"
                watchdog.cancel()
                suggestions = re.findall(r"^  (.*)", printed.split("Try in another terminal")[1], re.MULTILINE)
                curl, kcat, admin, table = map(self.run, suggestions)
                assert r'\"year\":2013' in curl and '"year":2013' in kcat and "weather" in admin and "ATTACH" in table
                yield
            finally:
                watchdog.cancel()
                if demo.poll() is None:
                    os.killpg(demo.pid, signal.SIGINT)
        assert demo.returncode == 0
        assert not Path(re.search(r"runs in (.*)\.", printed)[1]).exists()

    @contextmanager
    def server(self, line, home):
        """Runs a server until it gets Ctrl-C. It keeps its data below `home`."""
        environment = self.environment | {"HOME": str(home), "XDG_STATE_HOME": ""}
        with subprocess.Popen(line.split(), stdout=subprocess.PIPE, text=True, env=environment) as server:
            try:
                assert f"data={home}/.local/state/liftbridge" in server.stdout.readline()
                yield
            finally:
                server.send_signal(signal.SIGINT)
        assert server.returncode == 0


class Reader:
    """Does what each block of the README says."""

    def __init__(self, terminal, folder, is_full, cleanup):
        self.terminal, self.folder, self.is_full, self.cleanup = terminal, folder, is_full, cleanup

    def follow(self, blocks):
        output = None
        for language, code in blocks:
            if language == "text":
                assert output.splitlines() == code.splitlines()
            else:
                output = getattr(self, language)(code)
                if language in ["rust", "go"]:
                    assert output == "hello\n"

    def check_greetings(self, count):
        for language in ["rust", "go", "python"]:
            assert self.terminal.run(f"liftbridge-admin subscribe greetings-{language} --values") == "hello\n" * count

    def sh(self, code):
        lines = (line.split("  #")[0].strip() for line in code.splitlines())
        return "".join(self.cargo(line) if line.startswith("cargo ") else self.terminal.run(line) for line in lines)

    def cargo(self, line):
        if line in ["cargo demo", "cargo setup"]:
            assert f"Usage: {line}" in self.terminal.run(f"{line} --help", BUILD_DEADLINE)
        if line == "cargo demo":
            demo = self.terminal.demo(line, BUILD_DEADLINE) if self.is_full else self.terminal.demo("liftbridge demo")
            self.cleanup.enter_context(demo)
        elif line == "cargo setup" and self.is_full:
            self.terminal.run(line, BUILD_DEADLINE)
        else:
            # CI has run the tests before this one.
            assert line in ["cargo setup", "cargo test --workspace"], "this test does not know the command"
        return ""

    def rust(self, code):
        example = (ROOT / "crates/client/examples/greetings.rs").read_text()
        assert example.split("\n\n", 1)[1] == code, "the example is the page's program, after its comment"
        return self.terminal.run(f"'{os.environ['LIFTBRIDGE_PROGRAMS']}/examples/greetings'")

    def go(self, code):
        (self.folder / "main.go").write_text(code)
        # That module has the client.
        return self.terminal.run(f"go run -C conformance/go '{self.folder}/main.go'")

    def python(self, code):
        (self.folder / "main.py").write_text(code)
        return self.terminal.run(f"'{sys.executable}' '{self.folder}/main.py'")


def blocks_of(page):
    """`conformance/tables` runs the SQL, because it has DuckDB."""
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)
    return [(language, code) for language, code in blocks if language != "sql"]


def test_the_readme_works_from_top_to_bottom(request, tmp_path):
    is_full = request.config.getoption("--full")
    terminal = Terminal(ROOT, Path(os.environ["LIFTBRIDGE_PROGRAMS"]))
    if is_full:
        terminal.run(f"git clone --quiet . '{tmp_path}/clone'")
        terminal = Terminal(tmp_path / "clone", tmp_path / "installed/bin")
    *with_demo, (_, start_server) = blocks_of(terminal.directory / "README.md")
    with_demo += blocks_of(terminal.directory / "docs/grpc.md")
    assert {language for language, _ in with_demo} == {"sh", "rust", "go", "python", "text"}
    with ExitStack() as cleanup:
        reader = Reader(terminal, tmp_path, is_full, cleanup)
        reader.follow(with_demo)
        reader.check_greetings(1)
    examples = [(language, code) for language, code in with_demo if not code.startswith("cargo ")]
    with terminal.server(start_server, tmp_path):
        # The first example reads the demo's sample.
        reader.follow(examples[1:] * 2)
    with terminal.server(start_server, tmp_path):
        reader.check_greetings(2)


def test_cargo_install_gives_programs_that_run_the_demo_elsewhere(request, tmp_path):
    if not request.config.getoption("--full"):
        pytest.skip("needs --full")
    terminal = Terminal(tmp_path, tmp_path / "installed/bin")
    [line] = re.findall(r"^cargo install .*", (ROOT / "docs/packages.md").read_text(), re.MULTILINE)
    terminal.run(line.replace("$PWD", str(ROOT)), BUILD_DEADLINE)
    assert sorted(program.name for program in (tmp_path / "installed/bin").iterdir()) == sorted(PROGRAMS)
    with terminal.demo("liftbridge demo"):
        assert terminal.run("liftbridge-admin subscribe weather --values").count("\n") == 855
