"""Starts the program of each language, and hands it tasks."""

import json
import os
import select
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from brokers import QUICK
from libraries import installed
from server import DEADLINE, run

HERE = Path(__file__).parent
# Confluent's Java serializers are not in Maven Central.
CLASS_PATH = os.environ.get("CONFLUENT_CLASS_PATH")


class Program:
    def __init__(self, cleanup: ExitStack, *command: str | Path, **environment: str) -> None:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=os.environ | environment)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        assert process.stdin and process.stdout
        self.tasks, self.answers = process.stdin, process.stdout

    def do(self, task: dict[str, Any]) -> list[dict[str, Any]]:
        self.tasks.write(json.dumps(task).encode() + b"\n")
        self.tasks.flush()
        assert select.select([self.answers], [], [], DEADLINE)[0], "waited in vain for an answer"
        answer = self.answers.readline()
        assert answer, "the program has ended"
        return list(json.loads(answer))


def start_programs(cleanup: ExitStack, directory: Path, full: bool) -> dict[str, Program]:
    """The programs by their language. Only a full run installs the libraries for Node.js and Go."""
    programs = {"python": Program(cleanup, sys.executable, HERE / "with_python.py")}
    if CLASS_PATH:
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
        programs["java"] = Program(cleanup, "java", *QUICK, quiet, "-cp", CLASS_PATH, HERE / "WithJava.java")
    if full:
        npm = ["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund"]
        modules = installed(HERE.parent / "registry_node/package.json", npm) / "node_modules"
        programs["node"] = Program(cleanup, "node", HERE / "with_node.js", NODE_PATH=str(modules))
        run("go", "build", "-o", directory / "with_go", ".", cwd=HERE / "go")
        programs["go"] = Program(cleanup, directory / "with_go")
    return programs
