"""The cells that are known to fail. In each, two clients give a nested message of Protobuf different indexes."""

from .matrix import Cell

# In these samples, a map stands before a nested message.
SHIFTED = ["map-before", "map-between", "deep-maps"]
# Go sends these with the map first, but counts in the order of its file.
MISPRINTED_BY_GO = ["map-after", "map-between"]


def expected(sample: str, cell: Cell) -> str:
    """`right`, `not found` for a look-up that is refused, or `misread` if nested messages get wrong indexes."""
    if sample not in SHIFTED + MISPRINTED_BY_GO:
        return "right"
    normalizes = cell.way.endswith("normalize")
    own = _counting(sample, cell.writer, normalizes)
    is_misprinted = cell.writer == "go" and sample in MISPRINTED_BY_GO
    if cell.first == "go" and sample in MISPRINTED_BY_GO:
        stored = "misprinted"
    else:
        stored = _counting(sample, cell.first, normalizes=False)
    if cell.first != "nothing" and own == stored:
        return "right"
    if cell.way.startswith("register"):
        return "misread" if is_misprinted else "right"
    if cell.way.startswith("lookup"):
        return "misread" if is_misprinted and cell.first == "go" else "not found"
    # With the latest version, Python writes no nested message, and Java counts in the text that it gets.
    is_safe = cell.writer == "python" or (cell.writer == "java" and not normalizes)
    return "right" if is_safe else "misread"


def _counting(sample: str, source: str, normalizes: bool) -> str:
    counts_entries = source in ("python", "go") or (source == "java" and not normalizes)
    return "with entries" if counts_entries and sample in SHIFTED else "without entries"
