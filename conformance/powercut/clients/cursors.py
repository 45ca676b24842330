"""Moves cursors forward. Each must be at its last acknowledged offset, or at that of a later request without an ack."""

import json
import time
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from verdict import Fault

from .base import Client, Context
from .ledger import Logs
from .streams import HTTP

NO_CURSOR = -1


@dataclass
class Cursor:
    name: str
    acknowledged: int = NO_CURSOR
    requested: int = NO_CURSOR


class CursorSetter(Client):
    streams = (HTTP,)
    success = "cursor acks"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.cursors: list[Cursor] = []
        # A request that is open during a cut may succeed after it. With one cursor, that would hide a loss.
        self.taking_turns = deque([self._new_cursor(), self._new_cursor()])

    def step(self) -> None:
        cursor = self.taking_turns.popleft()
        cursor.requested = next(self.context.numbers)
        result = self.context.admin("cursors", "set", cursor.name, HTTP.name, str(cursor.requested), seconds=2)
        if result.returncode == 0:
            cursor.acknowledged = cursor.requested
            self.taking_turns.append(cursor)
            self.count_success()
        else:
            # The request may still take effect, and would then rightly undo a later one. So this cursor gets none.
            self.taking_turns.appendleft(self._new_cursor())
        # Each step starts a program.
        time.sleep(0.1)

    def check(self, logs: Logs) -> Iterator[str]:
        for cursor in self.cursors:
            if cursor.acknowledged == NO_CURSOR:
                continue
            stored = self._stored_offset(cursor)
            if stored in (cursor.acknowledged, cursor.requested):
                # What a client has read must stay too.
                cursor.acknowledged = stored
            else:
                yield f"`{cursor.name}` was set to {cursor.acknowledged}, and is at {stored}"

    def _new_cursor(self) -> Cursor:
        self.cursors.append(Cursor(f"cursor-{len(self.cursors)}"))
        return self.cursors[-1]

    def _stored_offset(self, cursor: Cursor) -> int:
        # The stream of cursors may have no leader yet.
        for _ in range(30):
            result = self.context.admin("cursors", "get", cursor.name, HTTP.name, "--format", "json")
            if result.returncode == 0:
                return int(json.loads(result.stdout)["offset"])
            if "no such cursor" in result.stderr:
                return NO_CURSOR
            time.sleep(1)
        raise Fault(f"the servers do not tell the offset of `{cursor.name}`: {result.stderr}")
