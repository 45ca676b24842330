"""What a power cut leaves of the writes that were not synced."""

import itertools
from enum import StrEnum
from random import Random

from .nodes import PAGE_BYTES, SECTOR_BYTES, Change, set_length, write


class KeptBytes(StrEnum):
    NOTHING = "nothing"
    ALL = "all"
    # The changes up to a random one.
    PREFIX = "prefix"
    PAGES = "pages"
    SECTORS = "sectors"
    # Each file gets one of the others.
    MIXED = "mixed"


MIXTURE = [KeptBytes.NOTHING, KeptBytes.ALL, KeptBytes.PREFIX, KeptBytes.PAGES, KeptBytes.PAGES, KeptBytes.SECTORS]
BLOCK_BYTES = {KeptBytes.PAGES: PAGE_BYTES, KeptBytes.SECTORS: SECTOR_BYTES}


def apply_survivors(data: bytearray, changes: list[Change], kept: KeptBytes, dice: Random) -> None:
    if kept is KeptBytes.MIXED:
        kept = dice.choice(MIXTURE)
    whole_count = _whole_count(changes, kept, dice)
    for change in changes[:whole_count]:
        change.apply_to(data)
    writes = list(itertools.takewhile(lambda change: change.content is not None, changes[whole_count:]))
    if kept in BLOCK_BYTES and writes:
        _apply_torn(data, writes, BLOCK_BYTES[kept], dice)


def _whole_count(changes: list[Change], kept: KeptBytes, dice: Random) -> int:
    """How many of the first changes survive whole."""
    match kept:
        case KeptBytes.NOTHING:
            return 0
        case KeptBytes.ALL:
            return len(changes)
        case KeptBytes.PREFIX:
            return dice.randint(0, len(changes))
        case _:
            # A file system does not reorder a write with a truncation. So only the writes between two are torn.
            truncations = [count for count, change in enumerate(changes, 1) if change.content is None]
            return dice.choice([0, *truncations])


def _apply_torn(data: bytearray, writes: list[Change], block_bytes: int, dice: Random) -> None:
    """Leaves each block as it was at some moment, and the length as it was at another."""
    ends = [change.end for change in writes]
    length = max(len(data), dice.choice([0, max(ends), max(ends), dice.choice(ends)]))
    share_of_newest_blocks = dice.random()
    # For each block, the number of writes that had happened when it reached the disk.
    moments: dict[int, int] = {}
    for index, change in enumerate(writes):
        assert change.content is not None
        for block in range(change.position // block_bytes, (change.end - 1) // block_bytes + 1):
            if block not in moments:
                is_newest = dice.random() < share_of_newest_blocks
                moments[block] = len(writes) if is_newest else dice.randrange(len(writes))
            if index < moments[block]:
                start = max(change.position, block * block_bytes)
                end = min(change.end, (block + 1) * block_bytes)
                write(data, start, change.content[start - change.position : end - change.position])
    set_length(data, length)
