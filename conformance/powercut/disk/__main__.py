"""The process of a disk. It serves the kernel, and obeys the lines of JSON that `remote.py` sends."""

import dataclasses
import json
import select
import signal
import sys
from pathlib import Path
from random import Random
from typing import Any

from .filesystem import FileSystem
from .mount import Mount
from .names import KeptNames
from .tearing import KeptBytes


class Process:
    def __init__(self, mount_point: str, seed: int) -> None:
        self.mount_point = mount_point
        self.files = FileSystem(Random(seed))
        self.mount = Mount(self.files, mount_point)

    def run(self) -> None:
        """Ends with its standard input."""
        while True:
            if self.files.calls.is_frozen or self.has_command():
                line = sys.stdin.readline()
                if not line:
                    self.mount.close()
                    return
                self.obey(json.loads(line))
                print(json.dumps({"trapped_call": self.files.calls.trapped_call, "counts": self.files.counts}))
                sys.stdout.flush()
            else:
                self.mount.serve_request()
            self.mount.end_due_syncs()

    def has_command(self) -> bool:
        """Waits for a command, a request of the kernel, or the end of a sync."""
        sources = [sys.stdin.fileno(), self.mount.device]
        ready, _, _ = select.select(sources, [], [], self.mount.seconds_until_a_sync_ends())
        return sys.stdin.fileno() in ready

    def obey(self, command: list[Any]) -> None:
        match command:
            case ["behave", changes]:
                self.files.behaviour = dataclasses.replace(self.files.behaviour, **changes)
            case ["trap", pattern, count]:
                self.files.calls.set_trap(pattern, count)
            case ["freeze"]:
                self.files.calls.is_frozen = True
            case ["thaw"]:
                self.files.calls.thaw()
            case ["cut", kept_bytes, kept_names]:
                self.mount.close()
                self.files.cut_power(KeptBytes(kept_bytes), KeptNames(kept_names))
                self.mount = Mount(self.files, self.mount_point)
            case ["save", folder]:
                self.files.save(self.files.root, Path(folder))
                Path(f"{folder}.calls").write_text("\n".join(self.files.calls.last) + "\n")
            case _:
                assert command == ["report"], command


if __name__ == "__main__":
    # After Ctrl-C, the files must still be there for `--keep`.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    Process(sys.argv[1], int(sys.argv[2])).run()
