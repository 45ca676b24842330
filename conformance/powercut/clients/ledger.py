"""Every message that was acknowledged or read, and the rules for what a partition must still have."""

import threading
import zlib
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import NamedTuple, Self

from verdict import Fault

from .streams import Stream


class Partition(NamedTuple):
    stream: str
    number: int

    def __str__(self) -> str:
        return f"{self.stream}/{self.number}"


class Record(NamedTuple):
    key: bytes | None
    # A value is a unique label, `|`, and a filling.
    label: str
    checksum: int

    @classmethod
    def of(cls, value: bytes, key: bytes | None = None) -> Self:
        return cls(key, value.partition(b"|")[0].decode(errors="replace"), zlib.crc32(value))


# By their offsets.
Records = dict[int, Record]
Logs = dict[Partition, Records]


class Ledger:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.promised: Logs = defaultdict(dict)
        # Streams whose publishers may have sent a message twice in a way that no server can recognise.
        self.may_repeat: set[str] = set()
        # For a stream that a client truncates, the offset before which messages may be gone.
        self.truncated_before: dict[str, int] = {}

    def promise(self, partition: Partition, offset: int, record: Record) -> None:
        with self.lock:
            earlier = self.promised[partition].setdefault(offset, record)
        if earlier != record:
            raise Fault(f"{partition}: offset {offset} was given to `{earlier.label}` and to `{record.label}`")

    def promise_all(self, partition: Partition, records: Records) -> None:
        with self.lock:
            self.promised[partition].update(records)

    def copy(self) -> Logs:
        with self.lock:
            return {partition: dict(records) for partition, records in self.promised.items()}

    def last_offset(self, partition: Partition) -> int:
        with self.lock:
            return max(self.promised[partition], default=0)


def duplicates(found: Records) -> Iterator[str]:
    counts = Counter(record.label for record in found.values())
    if repeated := [label for label, count in counts.items() if count > 1]:
        yield f"{len(repeated)} messages are there twice, such as `{repeated[0]}`"


def losses(stream: Stream, promised: Records, found: Records, start: int) -> Iterator[str]:
    """A message may be gone only if it is before `start`, or compaction has a newer one with its key."""
    newest_of_key = {record.key: offset for offset, record in sorted(found.items())} if stream.is_compacted else {}

    def is_lost(offset: int, record: Record) -> bool:
        if offset in found:
            return found[offset] != record
        return offset >= start and newest_of_key.get(record.key, -1) < offset

    if lost := [offset for offset, record in promised.items() if is_lost(offset, record)]:
        yield (
            f"{len(lost)} of {len(promised)} acknowledged messages are lost or changed, "
            f"offsets {min(lost)} to {max(lost)}"
        )
    first = min(found, default=0)
    end = max([*found, *promised], default=-1) + 1
    if stream.kept_messages and first > 0 and end <= stream.kept_messages:
        yield f"it begins at offset {first}, although it has had only {end} messages"
