"""The operations of the file system, its faults, and the power cut."""

import errno
import itertools
import os
import re
import stat
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from random import Random

from .calls import Calls
from .names import Entry, KeptNames, NameChange, UnsyncedNames
from .nodes import Change, Node, page_count
from .tearing import KeptBytes, apply_survivors


@dataclass
class Behaviour:
    # The size that the disk claims to have. The server sizes its journal by it.
    size_bytes: int = 80 << 20
    # The mean time of a sync.
    sync_seconds: float = 0.002
    # None: the disk never fills up.
    free_pages: int | None = None
    # Syncs that match this pattern succeed, and keep nothing.
    ignored_syncs: str | None = None
    # The next sync of a file that matches this pattern fails.
    failing_sync: str | None = None


def refusal(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def sync_call(node: Node) -> str:
    return f"{'fsyncdir' if stat.S_ISDIR(node.mode) else 'fsync'} {node.path}"


class FileSystem:
    def __init__(self, dice: Random) -> None:
        self.dice = dice
        self.behaviour = Behaviour()
        self.calls = Calls()
        self.counts: Counter[str] = Counter()
        self.steps = itertools.count(1)
        # FUSE expects the number 1 for the root.
        self.node_numbers = itertools.count(1)
        self.root = Node(next(self.node_numbers), stat.S_IFDIR | 0o755, "")
        self.nodes = {self.root.number: self.root}
        self.unsynced_names = UnsyncedNames()

    def create(self, directory: Node, name: str, mode: int) -> Node:
        if name in directory.names:
            raise refusal(errno.EEXIST)
        if stat.S_ISDIR(mode):
            self._take_pages(1)
        node = Node(next(self.node_numbers), mode, f"{directory.path}/{name}")
        self.nodes[node.number] = node
        self._change_names({Entry(directory, name): node})
        self.calls.note(f"{'mkdir' if stat.S_ISDIR(mode) else 'create'} {node.path}")
        self.counts["new log files"] += name.endswith(".log")
        return node

    def remove(self, directory: Node, name: str) -> None:
        self._unlink(directory.names[name])
        self._change_names({Entry(directory, name): None})
        self.calls.note(f"unlink {directory.path}/{name}")

    def rename(self, old: Entry, new: Entry) -> None:
        node = old.directory.names[old.name]
        if replaced := new.directory.names.get(new.name):
            self._unlink(replaced)
        self._change_names({old: None, new: node})
        node.path = f"{new.directory.path}/{new.name}"
        self.calls.note(f"rename {old.directory.path}/{old.name} {node.path}")
        self.counts["journal files used again"] += old.name.endswith(".spare")
        self.counts["log files replaced"] += new.name.endswith(".log")
        self.counts["log files removed by retention"] += new.name.endswith(".log.deleted")

    def write(self, node: Node, position: int, content: bytes) -> None:
        change = Change(next(self.steps), position, content)
        self._change_file(node, change, max(len(node.data), change.end))
        self.calls.note(f"write {node.path}", f"{position} {len(content)}")

    def truncate(self, node: Node, length: int) -> None:
        self._change_file(node, Change(next(self.steps), length, None), length)
        self.calls.note(f"truncate {node.path}", str(length))

    def close(self, node: Node) -> None:
        node.open_count -= 1
        self._free_if_unused(node)

    def begin_sync(self, node: Node) -> int:
        """Returns the step for `end_sync`. A sync takes time, and keeps only what came before its beginning."""
        self.counts["syncs"] += 1
        self.calls.note(sync_call(node))
        return next(self.steps)

    def end_sync(self, node: Node, step: int) -> None:
        call = sync_call(node)
        if _matches(self.behaviour.ignored_syncs, call):
            self.counts["ignored syncs"] += 1
        elif stat.S_ISDIR(node.mode):
            self.unsynced_names.sync(node, step)
        elif _matches(self.behaviour.failing_sync, call):
            self.behaviour.failing_sync = None
            node.fail_sync(step, next(self.steps))
            self.counts["failed syncs"] += 1
            self.calls.note(f"failed {call}")
            raise refusal(errno.EIO)
        else:
            node.sync(step)
        self.calls.note(f"after {call}")

    def cut_power(self, kept_bytes: KeptBytes, kept_names: KeptNames) -> None:
        self.calls.thaw()
        self.behaviour.failing_sync = None
        for change in self.unsynced_names.cut(kept_names, self.dice):
            self.counts["lost changes of names"] += 1
            self.calls.note(f"lost {change}")
        self.nodes = {}
        self._revive(self.root, "", kept_bytes)
        self.calls.note(f"POWER CUT keeps of bytes: {kept_bytes}, of names: {kept_names}")

    def save(self, node: Node, path: Path) -> None:
        """Copies what programs see to a real disk."""
        if stat.S_ISDIR(node.mode):
            path.mkdir(parents=True, exist_ok=True)
            for name, child in node.names.items():
                self.save(child, path / name)
        elif stat.S_ISREG(node.mode):
            path.write_bytes(node.data)

    def _revive(self, node: Node, path: str, kept: KeptBytes) -> None:
        if node.unsynced_changes or not node.is_linked:
            apply_survivors(node.synced_data, node.unsynced_changes, kept, self.dice)
            self.counts["files that lost bytes"] += node.synced_data != node.data
            node.data = bytearray(node.synced_data)
            node.unsynced_changes = []
        node.path = path
        node.is_linked = True
        node.open_count = 0
        node.names = dict(node.synced_names)
        self.nodes[node.number] = node
        for name, child in node.names.items():
            self._revive(child, f"{path}/{name}", kept)

    def _change_names(self, entries: dict[Entry, Node | None]) -> None:
        self.unsynced_names.add(NameChange(next(self.steps), entries))

    def _change_file(self, node: Node, change: Change, new_length: int) -> None:
        self._take_pages(page_count(new_length) - page_count(len(node.data)))
        change.apply_to(node.data)
        node.unsynced_changes.append(change)

    def _unlink(self, node: Node) -> None:
        if node.names:
            raise refusal(errno.ENOTEMPTY)
        node.is_linked = False
        self._free_if_unused(node)

    def _free_if_unused(self, node: Node) -> None:
        # The synced bytes stay, because a cut can bring the name back.
        if not node.is_linked and not node.open_count:
            self._take_pages(-page_count(len(node.data)))
            node.data = bytearray()

    def _take_pages(self, count: int) -> None:
        if self.behaviour.free_pages is None:
            return
        if count > self.behaviour.free_pages:
            self.counts["refusals of a full disk"] += 1
            raise refusal(errno.ENOSPC)
        self.behaviour.free_pages -= count


def _matches(pattern: str | None, call: str) -> bool:
    return pattern is not None and re.search(pattern, call) is not None
