"""Compares a value with its row of a table. A field's value may be in the column `FIELD`, or in any `FIELD__SUFFIX`."""

from collections import defaultdict
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from .model import CONTAINERS, Place, Value, children, to_32_bits

NUMBERS = (int, float, Decimal)


def differences(value: Value, row: dict[str, Any]) -> Iterator[str]:
    """Each part of the value that no typed column has, and each typed cell that the value does not have."""
    parts = {place: it for place, it in value.walk() if place and it.type.kind != "union"}
    found: dict[Place, dict[Place, object]] = defaultdict(dict)
    for column, cell in _cells({name: it for name, it in row.items() if not name.startswith("_")}, ()):
        found[tuple(step.split("__")[0] if isinstance(step, str) else step for step in column)][column] = cell
    for place, part in parts.items():
        if not any(_holds(cell, part) for cell in found[place].values()):
            shown = "" if part.type.kind in CONTAINERS else f" {part.content!r}"
            yield f"no typed column has the {part.type.kind}{shown} at {place}, only {found[place]}"
    for place, cells in found.items():
        for column, cell in cells.items():
            # A column of text or JSON repeats the values of the typed ones beside it.
            is_right = place in parts and (isinstance(cell, str) or _holds(cell, parts[place]))
            if not is_right and not isinstance(cell, list | dict):
                yield f"{column} has {cell!r}, which was not published"
    yield from (f"{name} has {row[name]}" for name in ["_rest", "_error"] if row[name] is not None)


def _cells(content: object, column: Place) -> Iterator[tuple[Place, object]]:
    for step, cell in children(content):
        if cell is not None:
            yield (*column, step), cell
            yield from _cells(cell, (*column, step))


def _holds(cell: Any, part: Value) -> bool:
    match part.type.kind:
        case "record":
            return isinstance(cell, dict)
        case "map":
            return isinstance(cell, dict) and cell.keys() == part.content.keys()
        case "list":
            return isinstance(cell, list) and len(cell) == len(part.content)
        case "float":
            # A column of doubles may have the float's shortest digits, such as 0.1.
            return isinstance(cell, float) and to_32_bits(cell) == part.content
        case _:
            # Python compares numbers of different types exactly.
            are_numbers = type(cell) in NUMBERS and type(part.content) in NUMBERS
            return bool((are_numbers or type(cell) is type(part.content)) and cell == part.content)
