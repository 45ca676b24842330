"""Starts the process of a disk, and gives it commands."""

import json
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any

from .names import KeptNames
from .tearing import KeptBytes


class Disk:
    def __init__(self, mount_point: Path, seed: int) -> None:
        mount_point.mkdir()
        self.path = mount_point
        self.process = subprocess.Popen(
            [sys.executable, "-B", "-m", "disk", mount_point, str(seed)],
            cwd=Path(__file__).parent.parent,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        # The first answer comes when the disk is mounted.
        self._tell("report")

    def behave(self, **changes: float | str | None) -> None:
        """Changes fields of `filesystem.Behaviour`."""
        self._tell("behave", changes)

    def set_trap(self, pattern: str, count: int) -> None:
        """Lets the disk run until so many calls have matched the pattern, and then freezes it."""
        self._tell("trap", pattern, count)

    def trapped_call(self) -> str | None:
        call: str | None = self._tell("report")["trapped_call"]
        return call

    def freeze(self) -> None:
        self._tell("freeze")

    def thaw(self) -> None:
        self._tell("thaw")

    def cut_power(self, kept_bytes: KeptBytes, kept_names: KeptNames) -> None:
        self._tell("cut", kept_bytes, kept_names)

    def save(self, folder: Path) -> None:
        """Copies the files into the folder, and writes the last calls beside it."""
        shutil.rmtree(folder, ignore_errors=True)
        self._tell("save", str(folder))

    def counts(self) -> Counter[str]:
        return Counter(self._tell("report")["counts"])

    def close(self) -> None:
        self.process.communicate()

    def _tell(self, *command: object) -> Any:
        assert self.process.stdin and self.process.stdout
        print(json.dumps(command), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())
