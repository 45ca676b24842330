"""A run has a mount namespace of its own. So its mounts need no root, and none is left behind."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from random import Random

from disk.filesystem import FileSystem
from disk.mount import Mount

BOOT_ID = "/proc/sys/kernel/random/boot_id"
IS_INSIDE = "POWERCUT_HAS_NAMESPACE"


def unshare() -> list[str]:
    return ["unshare", "--mount"] if os.getuid() == 0 else ["unshare", "--mount", "--map-root-user"]


def is_inside() -> bool:
    return IS_INSIDE in os.environ


def enter() -> None:
    """Starts this program again in a new namespace."""
    os.execvpe("unshare", [*unshare(), sys.executable, "-B", *sys.argv], os.environ | {IS_INSIDE: "yes"})


def with_boot_id(file: Path) -> list[str | Path]:
    """The beginning of a command whose program reads the id of the machine's boot from this file."""
    return ["unshare", "--mount", "sh", "-c", f'mount --bind "$0" {BOOT_ID} && exec "$@"', file]


def obstacle() -> str | None:
    """Why this machine cannot cut the power. None if it can."""
    if not os.access("/dev/fuse", os.R_OK | os.W_OK):
        return "`/dev/fuse` is missing, or this user may not use it"
    with tempfile.TemporaryDirectory() as folder:
        try:
            trial = subprocess.run(
                [*unshare(), sys.executable, "-B", __file__, folder], capture_output=True, text=True, check=False
            )
        except FileNotFoundError:
            return "`unshare` is not installed"
    if trial.returncode == 0:
        return None
    # A mistake in this program must not pass as a machine without the rights.
    if "Traceback" in trial.stderr:
        raise RuntimeError(trial.stderr)
    return f"this user may not mount: {trial.stderr.strip()}"


def _try_mounts(folder: Path) -> None:
    boot_id = folder / "boot-id"
    boot_id.touch()
    try:
        subprocess.run([*with_boot_id(boot_id), "true"], check=True)
        Mount(FileSystem(Random()), str(folder)).close()
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    _try_mounts(Path(sys.argv[1]))
