"""A server on a machine of its own: a disk that can lose its power, and an id for each boot."""

import os
import re
import subprocess
import uuid
from pathlib import Path
from random import Random

import httpx
from disk.names import KeptNames
from disk.remote import Disk
from disk.tearing import KeptBytes
from namespace import with_boot_id
from server import Argument, Server, Settings
from verdict import Fault


class Machine(Server):
    def __init__(self, directory: Path, settings: Settings, dice: Random) -> None:
        super().__init__(directory, settings)
        self.name = directory.name
        self.kafka = self.reserve_address()
        self.mqtt = self.reserve_address()
        self.nats = self.reserve_address()
        self.configure({"kafka.listen": self.kafka, "mqtt.listen": self.mqtt})
        self.configure({"nats.embedded": "true", "nats.listen": self.nats})
        self.web = httpx.Client(base_url=self.url, timeout=10, verify=False, trust_env=False)
        self.disk = Disk(directory / "disk", dice.randrange(10**9))
        # A small disk gets a small journal, which soon uses its files again.
        self.disk.behave(size_bytes=dice.choice([40, 80, 400]) << 20, sync_seconds=dice.choice([0.0002, 0.002]))
        self.data = self.disk.path / "state" / "data"
        self.boot_id = directory / "boot-id"
        self._boot()

    def make_synced_directory(self, directory: Path) -> None:
        directory.mkdir(parents=True)
        for parent in directory.relative_to(self.disk.path).parents:
            descriptor = os.open(self.disk.path / parent, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)

    def command(self, *flags: Argument) -> list[Argument]:
        addresses = ["--listen", self.grpc, "--http-listen", self.http]
        return [*with_boot_id(self.boot_id), self.programs / "liftbridged", *addresses, "--data-dir", self.data, *flags]

    def begin_start(self) -> None:
        """Does not wait for the server, so that a cut can hit its start."""
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self.command(), env=self.environment | self.settings, stdout=log, stderr=log
            )

    def has_ended(self) -> bool:
        return self.process is None or self.process.poll() is not None

    def is_ready(self) -> bool:
        try:
            return bool(self.web.get("/ready", timeout=1).status_code == 200)
        except httpx.TransportError:
            return False

    def check_alive(self) -> None:
        if self.has_ended():
            raise Fault(f"server {self.name} does not start: {self.logged()[-600:]}")

    def check_log(self, alarm: str) -> None:
        if found := re.search(f"^.*({alarm}).*$", self.logged(), re.MULTILINE):
            raise Fault(f"server {self.name} reports: {found[0][:400]}")

    def check_files(self) -> None:
        verified = self.try_admin("log", "verify", self.data)
        if verified.returncode:
            raise Fault(f"`log verify` finds damage after a power cut: {(verified.stdout + verified.stderr)[-1500:]}")

    def kill(self) -> None:
        """Ends the process. The machine keeps what was written and not synced."""
        assert self.process
        self.process.kill()
        # A process cannot end while the disk holds one of its calls.
        self.disk.behave(failing_sync=None)
        self.disk.thaw()
        self.process.wait()

    def cut_power(self, kept_bytes: KeptBytes, kept_names: KeptNames) -> None:
        assert self.process
        self.process.kill()
        self.disk.cut_power(kept_bytes, kept_names)
        self.process.wait()
        self._boot()
        with self.log.open("a") as log:
            print(f"=== power cut, which keeps of bytes: {kept_bytes}, of names: {kept_names}", file=log)

    def close(self) -> None:
        super().close()
        self.disk.close()

    def _boot(self) -> None:
        # The server tells a power cut from a kill by this id.
        self.boot_id.write_text(f"{uuid.uuid4()}\n")
