"""The last calls that a disk has served, and the trap that freezes the disk at one of them."""

import re
from collections import deque

KEPT_COUNT = 4000


class Calls:
    """A call is a text such as `write PATH`, `rename OLD NEW`, `fsyncdir PATH` or `after fsync PATH`."""

    def __init__(self) -> None:
        self.last: deque[str] = deque(maxlen=KEPT_COUNT)
        self.thaw()

    def thaw(self) -> None:
        # A frozen disk answers no call and ends no sync.
        self.is_frozen = False
        self.trapped_call: str | None = None
        self.trap: str | None = None
        self.matches_left = 0

    def set_trap(self, pattern: str, count: int) -> None:
        self.thaw()
        self.trap = pattern
        self.matches_left = count

    def note(self, call: str, details: str = "") -> None:
        self.last.append(f"{call} {details}")
        if self.trap and re.search(self.trap, call):
            self.matches_left -= 1
            if self.matches_left == 0:
                self.is_frozen = True
                self.trapped_call = call
