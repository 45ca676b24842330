"""Generates share consumers that meet bad records, and runs them against a broker.

They send single requests, because a real client needs about a second for each new start.
"""

import random
import time
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from server import DEADLINE
from share_requests import ACCEPT, EARLIEST, PASSING, REJECT, RELEASE, Member, ShareGroup, partitions_of, ranges

# The epoch that closes a session, or leaves a group.
FINAL_EPOCH = -1


class AcksRefusedError(AssertionError):
    """A broker has refused the acks of records that it had given to the member."""


def check_acks(codes: list[int]) -> None:
    if any(codes):
        raise AcksRefusedError(f"the partitions have answered with the codes {codes}")


class Reaction(Enum):
    """What a consumer does at a bad record."""

    THROWS_AND_CLOSES = auto()
    HALTS = auto()
    RELEASES_THE_POLL = auto()
    RELEASES_THE_RECORD = auto()
    REJECTS = auto()


class AckMode(Enum):
    """`share.acknowledgement.mode`. In the implicit mode, a consumer accepts its whole poll or nothing."""

    IMPLICIT = auto()
    EXPLICIT = auto()


class AcquireMode(Enum):
    """`share.acquire.mode`, with its number in a request."""

    BATCH_OPTIMIZED = 0
    RECORD_LIMIT = 1


class Record(NamedTuple):
    partition: int
    offset: int


@dataclass
class Behaviour:
    """`batches` has the sizes of the produced batches of each partition."""

    batches: dict[int, list[int]]
    good: set[Record] = field(repr=False)
    bad: dict[Record, Reaction]
    delivery_limit: int
    consumers: int
    max_poll_records: int
    ack_mode: AckMode
    acquire_mode: AcquireMode
    # Otherwise the acks travel with the next fetch.
    commits_each_poll: bool


@dataclass
class Result:
    """`delivery_counts` has the highest count that came with each record."""

    processed: set[Record] = field(default_factory=set)
    deliveries: Counter[Record] = field(default_factory=Counter)
    delivery_counts: Counter[Record] = field(default_factory=Counter)


def generate(seed: int) -> Behaviour:
    """Any five seeds in a row have all reactions."""
    chance = random.Random(seed)
    batches = {}
    for partition in range(chance.randint(1, 2)):
        batches[partition] = [chance.randint(4, 20), *chance.choices([1, 3, 8, 20], k=chance.randint(0, 2))]
    records = [Record(partition, offset) for partition, sizes in batches.items() for offset in range(sum(sizes))]

    reactions = list(Reaction)
    first, *others = chance.sample(records, chance.choice([1, 1, 2, 3]))
    bad = {record: chance.choice(reactions) for record in others}
    bad[first] = reactions[seed % len(reactions)]
    may_be_implicit = set(bad.values()) <= {Reaction.THROWS_AND_CLOSES, Reaction.HALTS}
    return Behaviour(
        batches=batches,
        good=set(records) - set(bad),
        bad=bad,
        delivery_limit=chance.choice([2, 3, 4, 5, 5, 10]),
        consumers=chance.choice([1, 1, 2]),
        max_poll_records=chance.choice([2, 10, 500, 500]),
        ack_mode=chance.choice(list(AckMode)) if may_be_implicit else AckMode.EXPLICIT,
        acquire_mode=chance.choice(list(AcquireMode)),
        commits_each_poll=chance.choice([False, True]),
    )


class Consumer:
    """After a close or a halt, it starts again as a new member."""

    def __init__(self, group: ShareGroup, behaviour: Behaviour, result: Result) -> None:
        self.group = group
        self.behaviour = behaviour
        self.result = result
        self.polled: list[Record] = []
        self.unsent: dict[Record, int] = {}
        self.member = Member(group).join()

    def poll(self) -> None:
        response = self.member.fetch(
            {partition: [] for partition in self.behaviour.batches} | self.take_unsent(),
            max_wait_ms=10,
            max_records=self.behaviour.max_poll_records,
            batch_size=self.behaviour.max_poll_records,
            share_acquire_mode=self.behaviour.acquire_mode.value,
        )
        assert response.error_code == 0
        self.polled = []
        for index, partition in sorted(partitions_of(response).items()):
            assert partition.error_code in {0, *PASSING}
            check_acks([partition.acknowledge_error_code])
            for first, last, count in ranges(partition):
                for offset in range(first, last + 1):
                    record = Record(index, offset)
                    self.polled.append(record)
                    self.result.delivery_counts[record] = max(self.result.delivery_counts[record], count)
        self.result.deliveries.update(self.polled)

    def process(self) -> None:
        if any(self.behaviour.bad.get(record) == Reaction.RELEASES_THE_POLL for record in self.polled):
            # Such a consumer handles a poll as a whole, like one insert into a database.
            self.unsent = dict.fromkeys(self.polled, RELEASE)
        else:
            self.process_each()
        if self.unsent and self.behaviour.commits_each_poll:
            self.commit()

    def process_each(self) -> None:
        for record in self.polled:
            match self.behaviour.bad.get(record):
                case None:
                    self.result.processed.add(record)
                    self.unsent[record] = ACCEPT
                case Reaction.RELEASES_THE_RECORD:
                    self.unsent[record] = RELEASE
                case Reaction.REJECTS:
                    self.unsent[record] = REJECT
                case Reaction.THROWS_AND_CLOSES:
                    self.close()
                    self.restart()
                    return
                case Reaction.HALTS:
                    self.restart()
                    return

    def take_unsent(self) -> dict[int, list[tuple[int, int, int]]]:
        acks: dict[int, list[tuple[int, int, int]]] = {}
        for record, ack in sorted(self.unsent.items()):
            acks.setdefault(record.partition, []).append((record.offset, record.offset, ack))
        self.unsent.clear()
        return acks

    def commit(self, epoch: int | None = None) -> None:
        response = self.member.acknowledge(self.take_unsent(), epoch)
        assert response.error_code == 0
        check_acks([partition.error_code for partition in partitions_of(response).values()])

    def close(self) -> None:
        if self.behaviour.ack_mode == AckMode.IMPLICIT:
            self.unsent.clear()
        self.commit(FINAL_EPOCH)
        assert self.member.heartbeat(FINAL_EPOCH).error_code == 0

    def restart(self) -> None:
        self.member.connection.close()
        self.unsent.clear()
        self.member = Member(self.group).join()


def consume(group: ShareGroup, behaviour: Behaviour) -> Result:
    """Produces the records, and runs the consumers until the group has no lag."""
    group.configure(EARLIEST | {"share.delivery.count.limit": str(behaviour.delivery_limit)})
    for partition, sizes in behaviour.batches.items():
        for size in sizes:
            group.produce(size, partition)
    result = Result()
    consumers = [Consumer(group, behaviour, result) for _ in range(behaviour.consumers)]
    deadline = time.monotonic() + DEADLINE
    while True:
        # All poll first, so that they hold records at the same time.
        for consumer in consumers:
            consumer.poll()
        for consumer in consumers:
            consumer.process()
        is_idle = not any(consumer.polled for consumer in consumers)
        if is_idle and all(lag == 0 for _, lag in group.offsets(*behaviour.batches).values()):
            return result
        assert time.monotonic() < deadline, f"the group stands at {group.offsets()} with {behaviour}"
