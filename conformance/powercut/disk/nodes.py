"""A file or directory in two versions: as programs see it, and as it was synced."""

import itertools
import time
from dataclasses import dataclass, field

PAGE_BYTES = 4096
SECTOR_BYTES = 512


@dataclass(frozen=True)
class Change:
    """A write, or without content a new length. Steps put all changes and syncs of a disk in order."""

    step: int
    position: int
    content: bytes | None

    @property
    def end(self) -> int:
        return self.position + len(self.content or b"")

    def apply_to(self, data: bytearray) -> None:
        if self.content is None:
            set_length(data, self.position)
        else:
            write(data, self.position, self.content)


@dataclass(eq=False)
class Node:
    number: int
    mode: int
    path: str
    created: int = field(default_factory=lambda: int(time.time()))
    is_linked: bool = True
    open_count: int = 0
    # Of a file.
    data: bytearray = field(default_factory=bytearray)
    synced_data: bytearray = field(default_factory=bytearray)
    unsynced_changes: list[Change] = field(default_factory=list)
    # Of a directory.
    names: dict[str, Node] = field(default_factory=dict)
    synced_names: dict[str, Node] = field(default_factory=dict)

    def sync(self, step: int) -> None:
        """Keeps the changes that came before the sync began."""
        for change in self._take_changes_before(step):
            change.apply_to(self.synced_data)

    def fail_sync(self, step: int, present_step: int) -> None:
        """As on Linux, the writes count as done although they never reach the disk. So no later sync keeps them."""
        lengths = [change for change in self._take_changes_before(step) if change.content is None]
        present_length = Change(present_step, len(self.data), None)
        self.unsynced_changes = [*lengths, *self.unsynced_changes, present_length]
        self.data = bytearray(self.synced_data)
        for change in self.unsynced_changes:
            change.apply_to(self.data)

    def _take_changes_before(self, step: int) -> list[Change]:
        taken = list(itertools.takewhile(lambda change: change.step < step, self.unsynced_changes))
        del self.unsynced_changes[: len(taken)]
        return taken


def write(data: bytearray, position: int, content: bytes) -> None:
    if position > len(data):
        set_length(data, position)
    data[position : position + len(content)] = content


def set_length(data: bytearray, length: int) -> None:
    del data[length:]
    data.extend(bytes(length - len(data)))


def page_count(length: int) -> int:
    return (length + PAGE_BYTES - 1) // PAGE_BYTES
