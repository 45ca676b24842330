"""Generates sequences of calls to a schema registry's REST API.

A sequence does not depend on the answers, so any part of it can be sent again. Each subject and each schema has `OWN`
in it. The sender puts a new name there, and so a sequence shares no subject and no id with other users of a registry.
"""

import json
from dataclasses import dataclass, field
from random import Random
from typing import Any
from urllib.parse import urlencode

from registries import TYPES, body, record

Json = dict[str, Any]

# What the sender replaces: its name, the id or the guid of an earlier answer, and an id that no schema has.
OWN, ID, GUID, FREE_ID = "OWN", "{id}", "{guid}", "{free}"
PART = f"{OWN}-part"
SUBJECTS = [f"{OWN}-a", f"{OWN}-b", PART]
LEVELS = ["NONE"] + [way + reach for way in ["BACKWARD", "FORWARD", "FULL"] for reach in ["", "_TRANSITIVE"]]
PROPERTIES = [{"major": "1"}, {"major": "2"}, {"owner": "ada"}, {"major": "1", "owner": "bob"}]
PART_NAMES = {"AVRO": f"{OWN}.Part", "PROTOBUF": "part.proto", "JSON": "part.json"}
# The fields of a schema. Only `note` and `part` are optional.
SHAPES = [
    {"id": "int"},
    {"id": "int", "note": "string"},
    {"id": "int", "zip": "string"},
    {"id": "string"},
    {"id": "int", "part": "Part"},
]


@dataclass(frozen=True)
class Call:
    method: str
    # With `{subject}` and `{version}` in it.
    route: str
    subject: str = ""
    version: int | str = ""
    query: Json = field(default_factory=dict)
    content: Json = field(default_factory=dict)
    # Which of the earlier answers gives `ID` and `GUID`.
    earlier: int = 0

    @property
    def target(self) -> str:
        path = self.route.replace("{subject}", self.subject).replace("{version}", str(self.version))
        return f"{path}?{urlencode(self.query, doseq=True)}".rstrip("?")

    @property
    def registers(self) -> bool:
        return (self.method, self.route) == ("POST", "/subjects/{subject}/versions")

    @property
    def looks_up(self) -> bool:
        return (self.method, self.route) == ("POST", "/subjects/{subject}")

    @property
    def reads_by_id(self) -> bool:
        return self.route in [f"/schemas/ids/{ID}", f"/schemas/guids/{GUID}"]

    @property
    def writes(self) -> bool:
        return self.registers or self.method in ["PUT", "DELETE"]

    def has(self, flag: str) -> bool:
        return self.query.get(flag) == "true"

    def __str__(self) -> str:
        return f"{self.method} {self.target} {json.dumps(self.content) if self.content else ''}"


def text(kind: str, name: str, fields: dict[str, str], is_reordered: bool = False) -> str:
    """A schema. The reordered one is the same schema only with `normalize`."""
    step = -1 if is_reordered else 1
    if kind == "AVRO":
        optional = {"note": ("string", ""), "part": (["null", "Part"], None)}
        schema = record(name, **{it: optional.get(it, fields[it]) for it in fields})
        return json.dumps(schema | {"namespace": OWN} | dict([("x", "1"), ("y", "2")][::step]))
    if kind == "PROTOBUF":
        lines = [f"{of.replace('int', 'int32')} {it} = {number};" for number, (it, of) in enumerate(fields.items(), 1)]
        imports = 'import "part.proto"; ' if "part" in fields else ""
        return f'syntax = "proto3"; package {OWN}; {imports}message {name} {{ {" ".join(lines[::step])} }}'
    types = {"int": {"type": "integer"}, "string": {"type": "string"}, "Part": {"$ref": "part.json"}}
    members = {
        "additionalProperties": False,
        "properties": {it: types[of] for it, of in fields.items()},
        "required": [it for it in fields if it not in ["note", "part"]],
        "title": f"{OWN}.{name}",
        "type": "object",
    }
    return json.dumps(dict(list(members.items())[::step]))


REORDERED = {text(kind, "Order", it, True) for kind in TYPES for it in SHAPES}
REORDERED -= {text(kind, "Order", it) for kind in TYPES for it in SHAPES}


class Generator:
    """Each seed has one type of schema and some of the features, so that the few things that it uses meet often."""

    def __init__(self, seed: int) -> None:
        self.random, self.kind = Random(seed), TYPES[seed % len(TYPES)]
        features = ["metadata", "version", "normalize", "defaults", "modes", "import", "default context", "refused"]
        self.features = {it for it in features if self.random.random() < 0.35}

    def calls(self, count: int) -> list[Call]:
        weights = {self.register: 10, self.look_up: 4, self.compare: 4, self.delete: 5, self.config: 5, self.mode: 3}
        weights |= {self.listing: 6, self.by_version: 4, self.by_metadata: 2, self.by_id: 5}
        first = Call("POST", "/subjects/{subject}/versions", PART, content=self.schema(PART))
        return [first] + [make() for make in self.random.choices(list(weights), list(weights.values()), k=count - 1)]

    def one_of(self, *choices: Any) -> Any:
        return self.random.choice(choices)

    def chance(self, share: float, feature: str | None = None) -> bool:
        return (feature is None or feature in self.features) and self.random.random() < share

    def flags(self, *names: str) -> Json:
        return {it: self.one_of("true", "true", "true", "false") for it in names if self.chance(0.45)}

    def page(self) -> Json:
        chosen = {"offset": self.one_of(0, 1, 2, 9), "limit": self.one_of(-1, 0, 1, 2)}
        return {name: value for name, value in chosen.items() if self.chance(0.25)}

    def format(self) -> Json:
        return {"format": "resolved"} if self.chance(0.25) else {}

    def normalize(self) -> Json:
        return {"normalize": "true"} if self.chance(0.4, "normalize") else {}

    def subject(self) -> str:
        [subject] = self.random.choices(SUBJECTS, [7, 2, 2])
        return f":.:{subject}" if self.chance(0.2, "default context") else subject

    def version(self) -> Any:
        return self.one_of(0, "first", 99) if self.chance(0.05) else self.one_of(1, 1, 1, 2, 2, 3, "latest", -1)

    def metadata(self) -> Json:
        more = self.one_of({"tags": {"**.id": ["PII"]}}, {"tags": {"**.note": ["FREE"]}}) if self.chance(0.15) else {}
        return {"properties": self.one_of(*PROPERTIES), **more}

    def schema(self, subject: str) -> Json:
        if subject.endswith(PART):
            return body(text(self.kind, "Part", self.one_of(*SHAPES[:2])), self.kind)
        kind, fields = (self.one_of(*TYPES), SHAPES[0]) if self.chance(0.04) else (self.kind, self.one_of(*SHAPES))
        content = body("{" if self.chance(0.03) else text(kind, "Order", fields, self.chance(0.4, "normalize")), kind)
        if "part" in fields:
            content["references"] = [{"name": PART_NAMES[kind], "subject": PART, "version": self.one_of(1, 1, 1, 2)}]
        if self.chance(0.5, "metadata"):
            content["metadata"] = self.metadata()
        return content

    def register(self) -> Call:
        subject = self.subject()
        content = self.schema(subject)
        if self.chance(0.4, "import"):
            content |= {"id": self.one_of(FREE_ID, FREE_ID, ID)} | self.one_of({}, {"version": self.one_of(1, 3, 7)})
        elif self.chance(0.4, "version"):
            content["version"] = self.one_of(-1, 0, 1, 2, 2, 3)
        elif self.chance(0.02, "refused"):
            content["schemaTagsToAdd"] = [
                {"schemaEntity": {"entityPath": "Order.id", "entityType": "sr_field"}, "tags": ["PII"]}
            ]
        earlier = self.random.randrange(60)
        query = self.normalize() | ({"force": "true"} if self.chance(0.03, "refused") else {})
        return Call("POST", "/subjects/{subject}/versions", subject, "", query, content, earlier)

    def look_up(self) -> Call:
        subject, query = self.subject(), self.flags("deleted") | self.normalize() | self.format()
        return Call("POST", "/subjects/{subject}", subject, query=query, content=self.schema(subject))

    def compare(self) -> Call:
        subject, query = self.subject(), self.flags("verbose") | self.normalize()
        route = "/compatibility/subjects/{subject}/versions" + self.one_of("", "/{version}")
        return Call("POST", route, subject, self.version(), query, self.schema(subject))

    def delete(self) -> Call:
        route = "/subjects/{subject}" + ("/versions/{version}" if self.chance(0.7) else "")
        return Call("DELETE", route, self.subject(), self.version(), self.flags("permanent"))

    def config(self) -> Call:
        members = [
            (0.6, None, "compatibility", self.one_of(*LEVELS, "NONE", "full", "SIDEWAYS")),
            (0.4, "normalize", "normalize", self.one_of(True, True, False)),
            (0.4, "metadata", "compatibilityGroup", self.one_of("major", "major", None)),
            (0.3, "defaults", "defaultMetadata", self.one_of(self.metadata(), self.metadata(), None)),
            (0.3, "defaults", "overrideMetadata", self.metadata()),
            (0.03, "refused", "alias", f"{OWN}-other"),
            (0.03, "refused", "validateFields", True),
        ]
        content = {name: value for share, feature, name, value in members if self.chance(share, feature)}
        return self.setting("/config/{subject}", content, {})

    def mode(self) -> Call:
        modes = ["READWRITE"]
        modes += ["READONLY", "READONLY_OVERRIDE", "READWRITE", "ASLEEP"] if "modes" in self.features else []
        modes += ["IMPORT"] * 4 if "import" in self.features else []
        return self.setting("/mode/{subject}", {"mode": self.one_of(*modes)}, self.flags("force"))

    def setting(self, route: str, content: Json, query: Json) -> Call:
        if content and self.chance(0.6):
            return Call("PUT", route, self.subject(), query=query, content=content)
        if self.chance(0.35):
            return Call("DELETE", route, self.subject())
        return Call("GET", route, self.subject(), query=self.flags("defaultToGlobal"))

    def listing(self) -> Call:
        prefix = {"subjectPrefix": self.one_of(OWN, OWN, self.subject())}
        route, query = self.one_of(
            ("/subjects", prefix | self.flags("deleted", "deletedOnly")),
            ("/schemas", prefix | self.flags("deleted", "latestOnly")),
            ("/subjects/{subject}/versions", self.flags("deleted", "deletedOnly", "deletedAsNegative")),
        )
        # A context is only read, because one that was written to stays in the registry's list.
        subject = f":.{OWN}:{OWN}-a" if self.chance(0.1, "refused") else self.subject()
        return Call("GET", route, subject, query=query | self.page())

    def by_version(self) -> Call:
        route, query = "/subjects/{subject}/versions/{version}", self.flags("deleted")
        if self.chance(0.3):
            return Call("GET", f"{route}/referencedby", PART, self.version(), query | self.page())
        return Call("GET", route + self.one_of("", "/schema"), self.subject(), self.version(), query | self.format())

    def by_metadata(self) -> Call:
        wanted = self.one_of(*PROPERTIES)
        query = {"key": list(wanted), "value": list(wanted.values())} | self.flags("deleted") | self.format()
        return Call("GET", "/subjects/{subject}/metadata", self.subject(), query=query)

    def by_id(self) -> Call:
        subject = {"subject": self.subject()} if self.chance(0.3) else {}
        route, query = self.one_of(
            (f"/schemas/ids/{ID}", subject | self.format()),
            (f"/schemas/ids/{ID}/schema", subject | self.format()),
            (f"/schemas/ids/{ID}/subjects", subject | self.flags("deleted")),
            (f"/schemas/ids/{ID}/versions", subject | self.flags("deleted")),
            (f"/schemas/guids/{GUID}", self.format()),
            (f"/schemas/guids/{GUID}/ids", {}),
        )
        return Call("GET", route, query=query, earlier=self.random.randrange(60))
