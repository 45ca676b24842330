"""The command line."""

import argparse
import math
import os
import random
from dataclasses import dataclass
from pathlib import Path

from clients.load import CLIENTS
from plants import PLANTS


@dataclass(frozen=True)
class Options:
    programs: Path
    cuts: int
    seconds: float
    cuts_per_disk: int
    seed: int
    servers: int
    clients: list[str]
    sync_errors: bool
    full_disk: bool
    new_data_directory: bool
    plant: str | None
    keep: Path | None


def parse_options() -> Options:
    parser = argparse.ArgumentParser(description="Cuts the power of real servers, and checks what they acknowledged.")
    add = parser.add_argument
    programs = os.environ.get("LIFTBRIDGE_PROGRAMS", "target/debug")
    add("--programs", type=_absolute, default=programs, help="the folder with liftbridged and liftbridge-admin")
    add("--cuts", type=_positive, default=20, help="end after so many cuts")
    add("--seconds", type=float, default=math.inf, help="begin no cut after this time")
    add("--cuts-per-disk", type=_positive, default=10, help="then the servers begin again with empty disks")
    add("--seed", type=int, default=random.randrange(10**6), help="repeats the kinds of cuts, but not their timing")
    add("--servers", type=int, default=1, choices=[1, 3])
    add("--clients", nargs="+", default=list(CLIENTS), choices=CLIENTS, metavar="NAME", help="some of: %(choices)s")
    add("--sync-errors", action="store_true", help="a sync fails before the first cut, and before half of the others")
    add("--full-disk", action="store_true", help="the disk fills up before the first cut, and half of the others")
    add("--new-data-directory", action="store_true", help="the server creates its data directory and the parent")
    add("--plant", choices=PLANTS, help="a fault that the checks must find")
    add("--keep", type=_absolute, help="a folder for the logs, calls and files of a run that fails")
    return Options(**vars(parser.parse_args()))


def _absolute(text: str) -> Path:
    return Path(text).resolve()


def _positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)
