"""What a stream must hold, and the rules by which a read is judged. No rule depends on when housekeeping runs."""

import math
from dataclasses import dataclass, field

# Retention removes whole files. With files of 1 KiB, it keeps at most so many messages less than its limit.
FILE_MESSAGES_MAX = 30


@dataclass(frozen=True)
class Message:
    key: str | None
    # `None` is Kafka's null.
    value: str | None
    # In seconds.
    time_to_live: float | None = None
    # The time that a Kafka producer has given it, in milliseconds.
    created: int | None = None

    @property
    def is_tombstone(self):
        return self.key is not None and (self.value is None or (self.value == "" and self.time_to_live is not None))


@dataclass(frozen=True)
class Stored:
    """A message, and the span of time in which the server has stored it."""

    message: Message
    sent: float
    acknowledged: float

    def expires(self, stored):
        return stored + (self.message.time_to_live or math.inf)


@dataclass(frozen=True)
class Seen:
    """A message as a reader gets it. The value is `None` for each kind of tombstone."""

    offset: int
    key: str | None
    value: str | None
    created: int | None


@dataclass
class Partition:
    # The index is the offset.
    log: list[Stored] = field(default_factory=list)
    # The bounds of the log's start. Retention raises the second. A start that a reader has seen raises the first.
    start_min: int = 0
    start_max: int = 0

    def newest_offsets(self):
        return {stored.message.key: offset for offset, stored in enumerate(self.log)}


@dataclass
class Stream:
    name: str
    partitions: list[Partition]
    is_tiered: bool = True
    is_compacted: bool = False
    was_compacted: bool = False
    is_encrypted: bool = False
    # 0 is no limit.
    messages_max: int = 0
    seconds_max: int = 0

    def allow_retention(self, now):
        """Notes what the present limits may have removed by now."""
        for partition in self.partitions:
            too_many = len(partition.log) - self.messages_max + FILE_MESSAGES_MAX if self.messages_max else 0
            too_old = sum(stored.sent + self.seconds_max < now for stored in partition.log) if self.seconds_max else 0
            partition.start_max = max(partition.start_max, too_many, too_old)

    def faults(self, number, seen, began, ended, start):
        """What is wrong with a whole read of a partition. `start` is the start of its log after the read."""
        partition = self.partitions[number]
        offsets, newest = [it.offset for it in seen], partition.newest_offsets()
        # Retention also passes offsets that compaction has emptied. So `start` is too late if a message is missing.
        if not partition.start_min <= start <= len(partition.log):
            yield f"the log starts at {start}, and not between {partition.start_min} and {len(partition.log)}"
        if offsets != sorted(set(offsets)) or not set(offsets) <= set(range(partition.start_min, len(partition.log))):
            yield f"the offsets {offsets} do not ascend from {partition.start_min} to before {len(partition.log)}"
            return
        for it in seen:
            yield from self.changes(it, partition.log[it.offset], began, ended)
        kept = {offset for offset in offsets if offset >= start}
        for offset in sorted(set(range(min(start, partition.start_max), len(partition.log))) - kept):
            stored = partition.log[offset]
            is_replaced = self.was_compacted and stored.message.key is not None and newest[stored.message.key] > offset
            if not is_replaced and stored.expires(stored.sent) > ended:
                yield f"offset {offset} is missing: {stored}"

    def changes(self, seen, stored, began, ended):
        message = stored.message
        may_be_remains = self.was_compacted and message.key is not None and stored.expires(stored.sent) <= ended
        if may_be_remains and seen == Seen(seen.offset, message.key, None, None):
            return
        if seen != Seen(seen.offset, message.key, None if message.is_tombstone else message.value, message.created):
            yield f"{seen} was stored as {message}"
        if not message.is_tombstone and stored.expires(stored.acknowledged) < began:
            yield f"{seen} has expired"

    def first_offsets_from(self, number, time, start):
        """The right answers to a search by Kafka's time, up to the first message that cannot be gone. -1 is none."""
        partition = self.partitions[number]
        newest = partition.newest_offsets()
        for offset in range(partition.start_min, len(partition.log)):
            message = partition.log[offset].message
            if message.created is None or message.created >= time:
                yield offset
                may_go = message.time_to_live or (message.key is not None and newest[message.key] > offset)
                if offset >= start and not (self.was_compacted and may_go):
                    return
        yield -1

    def returned_keys(self, number, seen):
        """The deleted keys for which a reader ends up with a value."""
        partition, table = self.partitions[number], {it.key: it.value for it in seen}
        deleted = [key for key, at in partition.newest_offsets().items() if partition.log[at].message.is_tombstone]
        return [key for key in deleted if table.get(key) is not None]
