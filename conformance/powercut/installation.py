"""One server or a cluster, from their empty disks to their removal."""

import os
import shutil
import subprocess
from collections import Counter
from pathlib import Path
from random import Random

from machine import Machine
from server import Cluster, Settings
from verdict import Fault
from waiting import wait_at_most

SETTINGS: Settings = {
    # A stream that a cut has lost must not come back by itself.
    "kafka.topics.auto.create": "false",
    # Short times put more compactions and elections into a run.
    "streams.cleaner.interval": "1s",
    "clustering.replica.max.lag.time": "5s",
    "clustering.session.timeout": "4s",
    "cursors.stream.partitions": 1,
}
START_SECONDS_MAX = 120


class Installation:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.machines: list[Machine] = []
        self.key_file = directory / "keys"
        self.key_file.touch(0o600)
        self.add_key()
        self.preloaded = _compile_late_sync(directory)

    def add_key(self) -> None:
        with self.key_file.open("a") as file:
            print(f"key-{os.urandom(4).hex()} {os.urandom(32).hex()}", file=file)

    def add_machine(self, name: str, settings: Settings, dice: Random) -> Machine:
        machine = Machine(self.directory / name, SETTINGS | {"encryption.key.file": self.key_file} | settings, dice)
        self.machines.append(machine)
        if self.preloaded:
            machine.environment["LD_PRELOAD"] = str(self.preloaded)
        return machine

    @property
    def has_archive(self) -> bool:
        """The servers of a cluster would have to share the archive, and each has only its own disk."""
        return len(self.machines) == 1

    def start(self) -> None:
        if self.has_archive:
            [machine] = self.machines
            _use_archive(machine)
            machine.start()
        else:
            Cluster(self.machines).start()
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        def are_ready() -> bool:
            for machine in self.machines:
                machine.check_alive()
            return all(machine.is_ready() for machine in self.machines)

        if not wait_at_most(START_SECONDS_MAX, are_ready):
            raise Fault(f"a server is not ready after {START_SECONDS_MAX} s")

    def disk_counts(self) -> Counter[str]:
        return sum((machine.disk.counts() for machine in self.machines), Counter())

    def keep(self, folder: Path) -> None:
        """Copies the logs, the keys, the saved files of the last cut, and the present files."""
        for machine in self.machines:
            machine.disk.save(machine.directory / "at-the-end")
        shutil.copytree(self.directory, folder, ignore=shutil.ignore_patterns("disk", "*.so"), dirs_exist_ok=True)

    def close(self) -> None:
        for machine in self.machines:
            machine.close()


def _use_archive(machine: Machine) -> None:
    archive = machine.disk.path / "archive"
    machine.make_synced_directory(archive)
    machine.configure(
        {
            "storage.tiered.enabled": "true",
            "storage.tiered.remote.type": "local",
            "storage.tiered.remote.path": archive,
            "storage.tiered.upload.interval": "1s",
        }
    )


def _compile_late_sync(directory: Path) -> Path | None:
    if not shutil.which("cc"):
        print("`cc` is not installed, so no file is written during its sync")
        return None
    library = directory / "late_sync.so"
    source = Path(__file__).with_name("late_sync.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", library, source], check=True)
    return library
