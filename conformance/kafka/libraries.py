"""Installs the libraries that only a few long tests need."""

import os
import shutil
from pathlib import Path

from server import run


def installed(libraries: Path, *commands: list[str]) -> Path:
    """Returns a directory beside the suite's libraries, in which `commands` have run on a copy of this list.

    `cargo xtask` does not install these, because a run without `--full` does not need them.
    """
    directory = Path(os.environ["KAFKA_JARS"]).parents[1] / libraries.parent.name
    # This file is written last, so an installation that was interrupted begins anew.
    done = directory / "installed"
    if not done.exists() or done.read_bytes() != libraries.read_bytes():
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir()
        shutil.copy(libraries, directory)
        for command in commands:
            run(*command, cwd=directory)
        shutil.copy(libraries, done)
    return directory
