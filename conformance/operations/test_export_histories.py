"""Random histories of a schema are exported, and DuckDB gets each value back from a typed column.

`LIFTBRIDGE_EXPORT_SEEDS=100:200` runs other seeds, here from 100 to 199.
"""

import os
from random import Random

import pytest
from exporting.cells import differences
from exporting.histories import Author
from exporting.languages import AVRO, JSON, PROTOBUF
from exporting.model import random_value
from exporting.streams import Stream, rows

VERSIONS = 5
PROPOSALS_FOR_A_VERSION = 6
ROWS_OF_A_VERSION = 5


def versions(stream, language, random):
    """The type of each version. The caller registers one before it asks for the next."""
    author = Author(random, language)
    yield (first := author.first())
    latest = first
    for _ in range(VERSIONS - 1):
        # Only `FORWARD` lets a type become narrower, or a closed JSON object lose a property.
        stream.set_compatibility(random.choice(["BACKWARD", "BACKWARD", "FORWARD"]))
        for _ in range(PROPOSALS_FOR_A_VERSION):
            proposal = author.change(latest)
            if stream.accepts(language.schema(proposal), language.name):
                latest = proposal
        yield latest
    # A producer that was never updated.
    yield first


def check_history(server, language, seed, directory):
    """Returns the number of different versions."""
    random, stream = Random(seed), Stream(server, f"{language.name}-{seed}")
    stepwise, at_once = directory / f"{stream.name}-stepwise", directory / f"{stream.name}-at-once"
    heads, published = {}, []
    for root in versions(stream, language, random):
        schema = language.schema(root)
        heads[schema] = stream.register(schema, language.name)
        values = [random_value(random, root) for _ in range(ROWS_OF_A_VERSION)]
        stream.publish(*(heads[schema] + it for it in language.encode(schema, values)))
        published += values
        stream.export(stepwise)
    stream.export(at_once)
    for folder in [stepwise, at_once]:
        pairs = zip(published, rows(folder), strict=True)
        faults = [f"offset {row['_offset']}: {it}" for value, row in pairs for it in differences(value, row)]
        assert not faults, "\n".join([f"seed {seed}, {folder}:", *faults[:5], "the versions:", *heads])
    return len(heads)


@pytest.mark.parametrize("language", [AVRO, PROTOBUF, JSON], ids=lambda it: it.name)
def test_each_value_of_each_accepted_version_is_in_a_typed_column(server, language, tmp_path, full):
    first, end = os.environ.get("LIFTBRIDGE_EXPORT_SEEDS", "0:10" if full else "0:3").split(":")
    counts = [check_history(server, language, seed, tmp_path) for seed in range(int(first), int(end))]
    assert sum(counts) > 2 * len(counts), "the registry has refused too many changes for this test to show anything"
