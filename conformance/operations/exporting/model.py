"""Types that belong to no schema language, and random values of them."""

import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from random import Random
from typing import Any

# The names of fields, keys of maps and positions in lists that lead to a value.
Place = tuple[str | int, ...]
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
SYMBOLS = ["RED", "GREEN"]
CONTAINERS = ["record", "list", "map", "union"]


@dataclass
class Type:
    # One of `CONTAINERS` or `SCALARS`, or `decimal`.
    kind: str
    # Unique in a history. It names a record or an enum.
    number: int
    # Of a decimal.
    precision: int = 0
    scale: int = 0
    fields: dict[str, Field] = field(default_factory=dict)
    # The branches of a union, or the one type in a list or map.
    parts: list[Type] = field(default_factory=list)

    @property
    def name(self) -> str:
        return f"{self.kind.title()}{self.number}"

    def walk(self, depth: int = 0) -> Iterator[tuple[Type, int]]:
        """This type and all within it, each with its depth."""
        yield self, depth
        for part in [*self.parts, *(it.type for it in self.fields.values())]:
            yield from part.walk(depth + 1)


@dataclass
class Field:
    type: Type
    # Protobuf's number. A field that is added again gets a new one.
    tag: int
    is_optional: bool


@dataclass
class Value:
    type: Type
    # A scalar, the `Value` of a union's branch, or a list or dict of `Value`. A record lacks the fields that are null.
    content: Any

    def walk(self, place: Place = ()) -> Iterator[tuple[Place, Value]]:
        """This value and all within it. A branch has the place of its union."""
        yield place, self
        if isinstance(self.content, Value):
            yield from self.content.walk(place)
        for step, part in children(self.content):
            yield from part.walk((*place, step))


def children(content: object) -> list[tuple[str | int, Any]]:
    if isinstance(content, dict):
        return list(content.items())
    return list(enumerate(content)) if isinstance(content, list) else []


def to_32_bits(number: float) -> float:
    return float(struct.unpack("f", struct.pack("f", number))[0])


def _integers(low: int, high: int) -> Callable[[Random], int]:
    return lambda random: random.choice([low, high, random.randint(low, high), random.randint(0, min(high, 9))])


def _instant(random: Random) -> datetime:
    return EPOCH + timedelta(microseconds=random.randint(-(10**15), 4 * 10**15))


SCALARS: dict[str, Callable[[Random], object]] = {
    "boolean": lambda random: random.random() < 0.5,
    "int": _integers(-(2**31), 2**31 - 1),
    "long": _integers(-(2**63), 2**63 - 1),
    "uint32": _integers(0, 2**32 - 1),
    "uint64": _integers(0, 2**64 - 1),
    "float": lambda random: to_32_bits(random.choice([0.1, 3.0, 1e30, random.uniform(-1000, 1000)])),
    "double": lambda random: random.choice([0.1, 3.0, -1e300, random.uniform(-1000, 1000)]),
    # Some of them look like the JSON of another kind.
    "string": lambda random: random.choice(["", "007", "null", "abcd", "2026-12-24", 'Zoë "1"\n']),
    "bytes": lambda random: random.choice([b"", b"abcd", b"\xff" + random.randbytes(3)]),
    "enum": lambda random: random.choice(SYMBOLS),
    "date": lambda random: date(1970, 1, 1) + timedelta(days=random.randint(-30_000, 60_000)),
    "time": lambda random: time(random.randrange(24), random.randrange(60), 59, random.randrange(10**6)),
    "timestamp": _instant,
    "local": lambda random: _instant(random).replace(tzinfo=None),
}


def random_value(random: Random, of: Type) -> Value:
    match of.kind:
        case "record":
            present = [name for name, it in of.fields.items() if not it.is_optional or random.random() < 0.8]
            return Value(of, {name: random_value(random, of.fields[name].type) for name in present})
        case "list":
            return Value(of, [random_value(random, of.parts[0]) for _ in range(random.randrange(4))])
        case "map":
            keys = random.sample(["k", "K", "long", ""], random.randrange(4))
            return Value(of, {key: random_value(random, of.parts[0]) for key in keys})
        case "union":
            return Value(of, random_value(random, random.choice(of.parts)))
        case "decimal":
            largest = 10**of.precision - 1
            return Value(of, Decimal(f"{_integers(-largest, largest)(random)}e-{of.scale}"))
        case kind:
            return Value(of, SCALARS[kind](random))
