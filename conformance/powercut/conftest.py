"""The fixture that runs `powercut.py`. That is a process of its own, because it needs a mount namespace."""

import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import namespace
import pytest
from server import DEADLINE
from verdict import Verdict

pytest_plugins = ["server_fixtures"]


@dataclass(frozen=True)
class Outcome:
    verdict: Verdict
    totals: Counter[str]
    # The lines that explain the verdict.
    reason: str


@pytest.fixture(scope="session")
def may_mount() -> None:
    if obstacle := namespace.obstacle():
        pytest.skip(f"LEFT OUT: {obstacle}")


@pytest.fixture
def powercut(may_mount: None, tmp_path: Path) -> Callable[[str], Outcome]:
    """Takes the options as on a command line."""

    def run(options: str) -> Outcome:
        program = Path(__file__).with_name("powercut.py")
        command = [sys.executable, "-B", str(program), "--keep", str(tmp_path), *options.split()]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                output, _ = process.communicate(timeout=2 * DEADLINE)
            except subprocess.TimeoutExpired:
                # Unlike a kill, this lets it end its servers.
                process.terminate()
                output, _ = process.communicate()
        # pytest shows this only for a test that failed.
        print(f"{output}\nthe files of a failed run are in {tmp_path}")
        totals, _, reason = output.partition("totals: ")[2].partition("\n")
        counts = (total.split(" ", 1) for total in totals.split(", ") if total)
        return Outcome(Verdict(process.returncode), Counter({name: int(count) for count, name in counts}), reason)

    return run
