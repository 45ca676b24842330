"""Random schemas and values get the verdicts of Apache Avro for Java, fastavro, protobuf and jsonschema."""

import io
import json
import re
from collections import Counter
from random import Random

import fastavro
import jsonschema
import pytest
from google.protobuf.message import DecodeError
from listeners import by_websocket
from random_schemas import Avro, avro_value, damaged, json_schema, json_value
from registries import PROTOS, Registry, body, create_checked, framed, message_class
from test_schema_clients import flink_avro

pytestmark = pytest.mark.full


@pytest.fixture
def random():
    return Random(1)


@pytest.fixture
def registry(cleanup, server):
    return Registry(cleanup, server.url)


def assert_none(differences):
    shortest = sorted(map(str, differences), key=len)[:10]
    assert not shortest, "\n".join([f"{len(differences)} differences, the shortest:", *shortest])


def test_pairs_of_avro_schemas_get_javas_verdict(registry, random):
    pairs = []
    for _ in range(4200):
        maker = Avro(random)
        schema = maker.schema()
        writer = random.choice([schema, maker.changed(schema)])
        pairs += [(json.dumps(writer), json.dumps(maker.changed(schema))) for _ in range(6)]
    pairs = list(dict.fromkeys(pairs))
    verdicts = flink_avro("Verdicts.java", input="".join(f"{writer}\t{reader}\n" for writer, reader in pairs).encode())
    judged = list(zip(pairs, verdicts, strict=True))
    cases = [(*pair, True) for pair, it in judged if it == "COMPATIBLE"][:4000]
    cases += [(*pair, False) for pair, it in judged if it == "INCOMPATIBLE"][:6000]
    assert len(cases) == 10000

    subjects, differences = {}, []
    for writer, reader, wanted in cases:
        if writer not in subjects:
            subjects[writer] = f"s{len(subjects)}"
            answer = registry.http.post(f"/subjects/{subjects[writer]}/versions", json=body(writer))
            if not answer.is_success:
                differences.append(f"{writer} is valid: {answer.text}")
        answer = registry.http.post(f"/compatibility/subjects/{subjects[writer]}/versions/1", json=body(reader))
        if answer.json().get("is_compatible") is not wanted:
            differences.append(f"writer {writer} reader {reader} Java {wanted}: {answer.text}")
    assert_none(differences)


@pytest.fixture
def compare(server, registry, record_property):
    """Takes a type, and for each schema the values with their verdicts."""

    def compare(kind, cases):
        create_checked(server)
        registry.call("PUT", "/config", {"compatibility": "NONE"})
        counts, differences = Counter(), []
        for schema, verdicts in cases:
            schema_id = registry.register("orders-value", schema, kind)
            refusals = by_websocket(server, [framed(schema_id, it) for it in verdicts])
            for (value, fits), refusal in zip(verdicts.items(), refusals, strict=True):
                counts[fits] += 1
                if fits is not None and fits != (refusal is None):
                    differences.append(f"{value.hex()} fits: {fits}, refusal: {refusal}, {schema!r:.200}")
        record_property(f"{kind} values that fit, do not, and are open", [counts[it] for it in [True, False, None]])
        assert_none(differences)
        assert min(counts[True], counts[False]) > 1000 and counts[None] < counts.total() / 10

    return compare


def test_avro_values_get_fastavros_verdict(random, compare):
    def written(schema, value):
        fastavro.schemaless_writer(output := io.BytesIO(), schema, value)
        return output.getvalue()

    def fits(schema, value):
        """None for bytes that fastavro reads but no writer makes: a boolean 7, a negative index, an int of 40 bits."""
        try:
            found = fastavro.schemaless_reader(source := io.BytesIO(value), schema)
        except (EOFError, IndexError, ValueError, OverflowError, MemoryError):
            return False
        if source.read():
            return False
        return fastavro.validate(found, schema, raise_errors=False) and written(schema, found) == value or None

    def case():
        schema = Avro(random, for_values=True).schema()
        parsed = fastavro.parse_schema(schema)
        good = [written(parsed, avro_value(random, schema, {})) for _ in range(10)]
        others = [damaged(random, it) for it in good * 5]
        return json.dumps(schema), {it: fits(parsed, it) for it in others} | dict.fromkeys(good, True)

    compare("AVRO", [case() for _ in range(300)])


def test_protobuf_values_get_protobufs_verdict(random, compare):
    invoice = message_class("shop.Invoice")

    def good():
        number = random.randint(-(2**31), 2**31 - 1) >> random.randrange(32)
        fields = {"invoice_number": "Zürich", "total": {"currency_code": "EUR", "units": number}, "state": 1}
        fields |= {"due_at": {"seconds": abs(number)}, "line_counts": {"a": number}, "steps": [number, 1]}
        fields |= random.choice([{"person": "ada"}, {"company": random.randbytes(3)}])
        return invoice(**dict(random.sample(list(fields.items()), random.randint(1, 7)))).SerializeToString()

    def fits(value):
        """The check is stricter than the library: it allows no unknown field, and no number of more than 64 bits."""
        if re.search(rb"[\x80-\xff]{9}[\x02-\x7f]", value):
            return False
        try:
            found = invoice.FromString(value)
        except DecodeError:
            return False
        size = found.ByteSize()
        found.DiscardUnknownFields()
        return found.ByteSize() == size

    def case():
        values = [good() for _ in range(20)]
        values += [damaged(random, it) for it in values * 5]
        return (PROTOS / "invoice.proto").read_text(), {b"\0" + it: fits(it) for it in values}

    compare("PROTOBUF", [case() for _ in range(100)])


def test_json_values_get_jsonschemas_verdict(random, compare):
    def members(pairs):
        if len(dict(pairs)) < len(pairs):
            raise ValueError("a repeated name")
        return dict(pairs)

    def fits(validator, value):
        """The check is stricter than the library: it allows no repeated name, and no half of a surrogate pair."""
        try:
            found = json.loads(value.decode(), object_pairs_hook=members)
            json.dumps(found, ensure_ascii=False).encode()
        except ValueError:
            return False
        return validator.is_valid(found)

    def case():
        draft = random.choice([jsonschema.Draft7Validator, jsonschema.Draft202012Validator])
        schema = {"$schema": draft.META_SCHEMA["$id"]} | json_schema(random)
        values = [json.dumps(json_value(random), ensure_ascii=random.random() < 0.5).encode() for _ in range(40)]
        values += [damaged(random, it) for it in values[:15]]
        return schema, {it: fits(draft(schema), it) for it in values}

    compare("JSON", [case() for _ in range(300)])
