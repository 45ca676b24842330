"""Random schemas of Avro and JSON Schema, changes to them, and values."""

import copy
import itertools

SIMPLE = {"null": None, "boolean": True, "int": 1, "long": 1, "float": 1.5, "double": 1.5, "bytes": "a", "string": "a"}
LOGICAL = [("int", "date"), ("long", "timestamp-millis"), ("long", "timestamp-micros"), ("string", "uuid")]


class Avro:
    """With `for_values`, each value takes a byte at least, and has no logical type. fastavro needs that."""

    def __init__(self, random, for_values=False):
        self.random, self.for_values, self.numbers = random, for_values, itertools.count()

    def name(self, prefix):
        return f"{prefix}{next(self.numbers)}"

    def schema(self, depth=3, outer=(), in_union=False):
        """`outer` has the names of the records around it."""
        kinds = ["simple"] * 3 + ["enum", "fixed"] + ([] if self.for_values else ["logical"])
        kinds += (["record"] * 4 + ["array", "map"] + ([] if in_union else ["union"] * 3)) if depth else []
        kinds += ["recursion"] if outer and not in_union else []
        match kind := self.random.choice(kinds):
            case "simple":
                return self.random.choice(list(SIMPLE)[self.for_values and not in_union :])
            case "logical":
                return dict(zip(["type", "logicalType"], self.random.choice(LOGICAL), strict=True))
            case "enum":
                return {"type": kind, "name": self.name("E"), "symbols": self.random.sample("ABCD", 3)}
            case "fixed":
                return {"type": kind, "name": self.name("F"), "size": self.random.randint(1, 3)}
            case "array" | "map":
                return {"type": kind, "items" if kind == "array" else "values": self.schema(depth - 1, outer)}
            case "recursion":
                return ["null", self.random.choice(outer)]
            case "union":
                branches = [self.schema(depth - 1, outer, True) for _ in range(self.random.randint(1, 3))]
                return list({it if isinstance(it, str) else it.get("name", it["type"]): it for it in branches}.values())
        name = self.name("R")
        fields = [self.field(depth - 1, (*outer, name)) for _ in range(self.random.randint(1, 3))]
        return {"type": "record", "name": name, "fields": fields}

    def field(self, depth, outer=()):
        field = {"name": self.name("f"), "type": self.schema(depth, outer)}
        return field | {"default": default(field["type"])} if self.random.random() < 0.5 else field

    def changed(self, schema):
        """A copy with one to three changes. It may be invalid."""
        root = [copy.deepcopy(schema)]
        for _ in range(self.random.randint(1, 3)):
            holder, key = self.random.choice(list(places(root, 0)))
            holder[key] = self.change(holder[key])
            if key == "type" and "default" in holder:
                holder["default"] = default(holder[key])
        return root[0]

    def change(self, schema):
        random = self.random
        if random.random() < 0.1:
            return self.schema(1)
        if isinstance(schema, list):
            return random.choice([schema[0], schema[::-1], schema[1:] or schema, [*schema, self.schema(1, (), True)]])
        if random.random() < 0.15:
            return random.sample([schema, self.schema(0, (), True)], 2)
        if isinstance(schema, str) or "logicalType" in schema:
            return random.choice(["int", "long", "float", "double", "string", "bytes"])
        if "name" in schema and random.random() < 0.3:
            return self.renamed(schema) if random.random() < 0.7 else schema | {"namespace": "other"}
        if schema["type"] == "enum":
            symbols = random.sample("ABCD", random.randint(2, 4))
            return schema | {"symbols": symbols} | random.choice([{}, {"default": symbols[0]}])
        if schema["type"] == "fixed":
            return schema | {"size": random.randint(1, 3)}
        if fields := schema.get("fields"):
            first, *others = random.sample(fields, len(fields))
            choices = [others, [*others, first], [*fields, self.field(1)], [self.renamed(first), *others]]
            return schema | {"fields": random.choice(choices)}
        return schema

    def renamed(self, named):
        aliases = self.random.choice([[], [named["name"]], [named["name"]], [f"other.{named['name']}"]])
        is_field = named["name"].startswith("f")
        return named | {
            "name": self.name(named["name"][0]),
            "aliases": [it for it in aliases if not is_field or "." not in it],
        }


def places(holder, key):
    """Each type within `holder[key]`, as its holder and key."""
    yield holder, key
    schema = holder[key]
    if isinstance(schema, list):
        inner = [(schema, index) for index in range(len(schema))]
    elif isinstance(schema, dict):
        inner = [(it, "type") for it in schema.get("fields", [])]
        inner += [(schema, it) for it in ["items", "values"] if it in schema]
    else:
        inner = []
    for it in inner:
        yield from places(*it)


def default(schema):
    if isinstance(schema, list):
        return default(schema[0])
    if isinstance(schema, str):
        return SIMPLE.get(schema)
    match schema["type"]:
        case "record":
            return {it["name"]: default(it["type"]) for it in schema["fields"]}
        case "enum":
            return schema["symbols"][0]
        case "fixed":
            return "a" * schema["size"]
    return (SIMPLE | {"array": [], "map": {}})[schema["type"]]


def avro_value(random, schema, records, depth=0):
    """`records` collects the records by their names."""

    def inner(it):
        return avro_value(random, it, records, depth + 1)

    if isinstance(schema, list):
        return inner(schema[0] if depth > 8 else random.choice(schema))
    if isinstance(schema, str):
        if schema in records:
            return inner(records[schema])
        numbers = {
            "int": random.randint(-(2**31), 2**31 - 1) >> random.randrange(32),
            "long": -(2 ** random.randrange(64)),
        }
        return (SIMPLE | numbers | {"bytes": random.randbytes(2), "string": random.choice(["", "a", "Zürich"])})[schema]
    match schema["type"]:
        case "record":
            records[schema["name"]] = schema
            return {it["name"]: inner(it["type"]) for it in schema["fields"]}
        case "enum":
            return random.choice(schema["symbols"])
        case "fixed":
            return random.randbytes(schema["size"])
        case "array":
            return [inner(schema["items"]) for _ in range(random.randrange(3))]
    return {key: inner(schema["values"]) for key in "ab"[: random.randrange(3)]}


def damaged(random, value):
    """Up to two bytes at one place are replaced by up to two others, or the end is cut off."""
    at = random.randint(0, len(value))
    new = bytes(random.choice([random.randrange(256), random.randrange(20)]) for _ in range(random.randrange(3)))
    return value[:at] if random.random() < 0.1 else value[:at] + new + value[at + random.randrange(3) :]


def json_value(random, depth=2):
    simple = [None, True, False, 0, 1, 1.0, -3, 2.5, 6, 2**63, "", "a", "ab", "üüü", "\U0001f600", "b1"]
    match random.randrange(4) if depth else 0:
        case 2:
            return [json_value(random, depth - 1) for _ in range(random.randrange(4))]
        case 3:
            return {key: json_value(random, depth - 1) for key in random.sample("abc", random.randrange(4))}
    return random.choice(simple)


def json_schema(random, depth=2):
    types = ["null", "boolean", "integer", "number", "string", "array", "object"]
    keywords = {"type": random.sample(types, 4), "required": random.sample("abc", 1), "uniqueItems": True}
    keywords |= {"pattern": random.choice(["^a", "[0-9]$", "^(?!a)"]), "format": "email", "multipleOf": 2}
    limits = ["minimum", "exclusiveMaximum", "minLength", "maxLength", "minItems", "maxItems", "maxProperties"]
    keywords |= dict.fromkeys(limits, random.randrange(4))
    keywords["enum"] = [None, 1, "a", [], {}, 2.5]
    if depth:
        inner = [json_schema(random, depth - 1) for _ in range(2)]
        keywords |= dict.fromkeys(["items", "not", "contains", "additionalProperties", "if", "then"], inner[0])
        keywords |= dict.fromkeys(["anyOf", "oneOf", "allOf"], inner)
        keywords["properties"] = dict(zip("ab", inner, strict=True))
    return dict(random.sample(list(keywords.items()), 3))
