"""A message means the same to Confluent's serializers in all languages, and to the server.

A message of Protobuf names its type by indexes. Python and Go count the hidden entry of each `map<>` in them, and
Node.js does not. Java counts the messages that a text writes out, but no entries if it normalizes.

Node.js and Go take part with `--full`. Java does if `CONFLUENT_CLASS_PATH` has Confluent's serializers.
"""

from contextlib import ExitStack
from random import Random

import pytest
from clients import Admin, read
from registries import Registry, decoded
from serializers.limits import expected
from serializers.matrix import Cell, Matrix, Outcome
from serializers.programs import start_programs
from serializers.samples import SAMPLES, generate

SEED = 1
NAMES = [pytest.param(it, marks=[] if it in ["AVRO", "JSON", "map-before"] else pytest.mark.full) for it in SAMPLES]
CHECKED = {"liftbridge.schema.check": "full"}


@pytest.fixture(scope="module")
def programs(request, tmp_path_factory):
    with ExitStack() as stack:
        yield start_programs(stack, tmp_path_factory.mktemp("serializers"), request.config.getoption("--full"))


def read_by_server(server, registry, stream, messages):
    """What the check and the decoding make of each message."""
    path = f"/v1/streams/{stream}/publish/raw"
    answers = [registry.http.post(path, content=bytes.fromhex(it["content"])) for it in messages]
    items = iter(decoded(server, stream))
    return [{"content": next(items).get("json")} if it.is_success else {"error": it.text} for it in answers]


def verdict(cell, outcome):
    # With any registry, this serializer looks for a nested message among those at the top of the latest version.
    has_own_fault = cell.writer == "python" and cell.way.startswith("latest")
    errors = [it for it in outcome.refused if not (has_own_fault and it.startswith("KeyError") and outcome.written)]
    if outcome.misread:
        return "misread"
    if errors:
        return "not found" if not outcome.written and all("40403" in it for it in errors) else "refused"
    return "right"


@pytest.mark.parametrize("name", NAMES)
def test_all_read_what_each_language_writes(cleanup, server, programs, name):
    registry, admin, misread, surprises = Registry(cleanup, server.url), Admin(server), {}, []
    matrix = Matrix(programs, registry, generate(name, Random(SEED)), "orders")
    for cell in matrix.cells():
        matrix.prepare(cell)
        outcome, topic = matrix.write(cell), matrix.topic(cell)
        # Many cells write the same id and bytes.
        if str(outcome.written) not in misread:
            admin.create(topic, configs=CHECKED)
            outcome.compare("server", read_by_server(server, registry, topic, outcome.written))
            matrix.read(cell, outcome)
        outcome.misread = misread.setdefault(str(outcome.written), outcome.misread)
        if verdict(cell, outcome) != expected(name, cell):
            surprises.append(f"{cell} is {verdict(cell, outcome)}: {outcome.refused[:1]} {outcome.misread}")
        if name in ["AVRO", "JSON", "no-map"]:
            assert registry.get(f"/subjects/{topic}-value/versions") == [1], cell
    assert not surprises, "\n".join(surprises)


@pytest.mark.parametrize("name", NAMES)
def test_each_language_reads_what_the_server_encodes(cleanup, server, programs, name):
    registry, admin, sample = Registry(cleanup, server.url), Admin(server), generate(name, Random(SEED))
    matrix = Matrix(programs, registry, sample, "orders")
    for first in ["text", *programs]:
        cell = Cell(first, "server", "latest")
        topic = matrix.topic(cell)
        matrix.prepare(cell)
        admin.create(topic, configs=CHECKED)
        for it in sample.messages:
            query = f"?message={it['name']}" if sample.kind == "PROTOBUF" else ""
            registry.call("POST", f"/v1/streams/{topic}/publish/json{query}", it["content"])
        stored = zip(sample.messages, read(server, topic, fetch_wait_max_ms=1), strict=True)
        written = [it | {"content": message.value().hex()} for it, message in stored]
        outcome = Outcome([it["content"] for it in sample.messages], written)
        outcome.compare("server", [{"content": it.get("json")} for it in decoded(server, topic)])
        matrix.read(cell, outcome)
        assert not outcome.misread, cell


@pytest.mark.full
@pytest.mark.parametrize("earlier_subject", ["other-value", "orders-text-go-register-value"], ids=["other", "same"])
@pytest.mark.parametrize(("earlier", "name"), [("map-before", "map-after"), ("map-after", "map-before")])
def test_go_is_not_misled_by_another_order_of_the_file(cleanup, server, programs, earlier_subject, earlier, name):
    """Go sends the same text for both files. Only the text that its subject got last tells which one it has."""
    registry, cell = Registry(cleanup, server.url), Cell("text", "go", "register")
    registry.register(earlier_subject, generate(earlier, Random(SEED)).schema, "PROTOBUF")
    matrix = Matrix(programs, registry, generate(name, Random(SEED)), "orders")
    matrix.prepare(cell)
    outcome = matrix.write(cell)
    matrix.read(cell, outcome)
    assert verdict(cell, outcome) == "right", outcome.misread
