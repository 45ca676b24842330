"""Follows the steps of a page as its reader would: in one shell, with further terminals for what keeps running."""

import os
import re
import signal
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from pages import Step

# In seconds. A command may have to download and compile libraries.
COMMAND_DEADLINE = 600
OUTPUT_DEADLINE = 90
POLL_INTERVAL = 0.2


class Terminal:
    """A shell that runs some commands, and writes all their output to `log`."""

    def __init__(self, script: str, log: Path, environment: dict[str, str]) -> None:
        self.log = log
        with log.open("w") as output:
            self.shell = subprocess.Popen(
                ["env", "--default-signal=INT", "bash", "-e", "-o", "pipefail", "-c", script],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=environment,
                start_new_session=True,
            )

    def output(self) -> str:
        # Maven writes colour codes even into a file.
        return re.sub(r"\x1b\[[0-9;]*m", "", self.log.read_text(errors="replace"))

    def wait_for(self, step: Step) -> None:
        deadline = time.monotonic() + OUTPUT_DEADLINE
        while not step.is_shown_in(self.output()):
            assert self.shell.poll() is None and time.monotonic() < deadline, f"{step}\n{self.output()}"
            time.sleep(POLL_INTERVAL)

    def end(self, how: signal.Signals) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.shell.pid, how)
        self.shell.wait(OUTPUT_DEADLINE)


class Reader:
    """Works in `home`. Its programs are killed by `cleanup`."""

    def __init__(self, home: Path, cleanup: ExitStack) -> None:
        self.home = home
        self.cleanup = cleanup
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("LIFTBRIDGE_")}
        self.environment["PATH"] = f"{os.environ['LIFTBRIDGE_PROGRAMS']}:{os.environ['PATH']}"
        self.environment["XDG_STATE_HOME"] = str(home / ".state")
        self.environment["PYTHONUNBUFFERED"] = "1"
        self.terminals: dict[str, Terminal] = {}
        self.shell_count = 0
        # Each block has a shell of its own. This file carries the variables, functions and directory to the next one.
        self.state = home / ".shell-state"
        self.state.write_text(f"cd '{home}'")

    def follow(self, steps: list[Step]) -> None:
        for step in steps:
            match step.verb:
                case "run" | "fails" | "repeat":
                    self.run(step)
                case "terminal":
                    self.open_terminal(step)
                case "watch":
                    self.terminals[step.argument].wait_for(step)
                case "stop":
                    self.terminals.pop(step.argument).end(signal.SIGINT)
                case "save":
                    self.run(Step("run", code=f"cat >'{step.argument}' <<'END OF FILE'\n{step.code}END OF FILE"))
                case _:
                    assert step.verb == "skip" and step.argument, f"unknown, or skipped without a reason: {step}"

    def run(self, step: Step) -> str:
        deadline = time.monotonic() + OUTPUT_DEADLINE
        keep_state = f"{{ export -p; declare -f; printf 'cd %q' \"$PWD\"; }} >'{self.state}'"
        while True:
            terminal = self.start(f"{step.code}\nstatus=$?\n{keep_state}\nexit $status")
            has_failed = terminal.shell.wait(COMMAND_DEADLINE) != 0
            if has_failed == (step.verb == "fails") and step.is_shown_in(terminal.output()):
                return terminal.output()
            assert step.verb == "repeat" and time.monotonic() < deadline, f"{step}\n{terminal.output()}"
            time.sleep(POLL_INTERVAL)

    def open_terminal(self, step: Step) -> None:
        terminal = self.terminals[step.argument] = self.start(step.code)
        if "liftbridged" in step.code:
            terminal.wait_for(Step("watch", expected="liftbridged ready…"))
        terminal.wait_for(step)

    def start(self, code: str) -> Terminal:
        self.shell_count += 1
        log = self.home / f".shell-{self.shell_count}.log"
        terminal = Terminal(f"source '{self.state}'\n{code}", log, self.environment)
        self.cleanup.callback(terminal.end, signal.SIGKILL)
        return terminal
