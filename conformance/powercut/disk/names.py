"""The changes of directories that were not synced, and what a power cut leaves of them."""

from dataclasses import dataclass
from enum import StrEnum
from random import Random
from typing import NamedTuple

from .nodes import Node


class KeptNames(StrEnum):
    NOTHING = "nothing"
    ALL = "all"
    # The changes up to a random one.
    PREFIX = "prefix"
    # Each change by chance.
    SOME = "some"


class Entry(NamedTuple):
    directory: Node
    name: str


@dataclass(frozen=True)
class NameChange:
    """Gives entries another node, or removes them. A rename has two entries, and survives whole or not at all."""

    step: int
    entries: dict[Entry, Node | None]

    def show(self) -> None:
        for entry, node in self.entries.items():
            _set(entry.directory.names, entry.name, node)

    def keep(self) -> None:
        for entry, node in self.entries.items():
            _set(entry.directory.synced_names, entry.name, node)

    def __str__(self) -> str:
        return " ".join(
            f"{'+' if node else '-'}{entry.directory.path}/{entry.name}" for entry, node in self.entries.items()
        )


class UnsyncedNames:
    def __init__(self) -> None:
        self.changes: list[NameChange] = []

    def add(self, change: NameChange) -> None:
        change.show()
        self.changes.append(change)

    def sync(self, directory: Node, step: int) -> None:
        """Keeps the changes of this directory before the step, and the earlier changes that they build on."""
        needed: set[Entry] = set()
        kept = []
        others = []
        for change in reversed(self.changes):
            is_due = change.step < step and any(entry.directory is directory for entry in change.entries)
            if is_due or not needed.isdisjoint(change.entries):
                needed.update(change.entries)
                kept.append(change)
            else:
                others.append(change)
        self.changes = others[::-1]
        for change in reversed(kept):
            change.keep()

    def cut(self, kept: KeptNames, dice: Random) -> list[NameChange]:
        """Returns the lost changes. A change that builds on a lost one is lost too."""
        limits = {KeptNames.NOTHING: 0, KeptNames.PREFIX: dice.randint(0, len(self.changes))}
        limit = limits.get(kept, len(self.changes))
        lost_entries: set[Entry] = set()
        lost = []
        for index, change in enumerate(self.changes):
            is_unlucky = kept is KeptNames.SOME and dice.random() < 0.5
            if index >= limit or is_unlucky or not lost_entries.isdisjoint(change.entries):
                lost_entries.update(change.entries)
                lost.append(change)
            else:
                change.keep()
        self.changes = []
        return lost


def _set(names: dict[str, Node], name: str, node: Node | None) -> None:
    if node:
        names[name] = node
    else:
        names.pop(name, None)
