"""Sends generated calls to one registry, and brings its answers into a form that can be compared with another's."""

import json
import re
from dataclasses import dataclass
from typing import Any

from registries import Registry
from registry_calls import FREE_ID, GUID, ID, OWN, SUBJECTS, Call, Json

Versions = dict[tuple[str, int], Json]

# Other users of the registry take fewer ids than this while one sequence runs.
ID_GAP = 500
# Members that each registry has its own value for.
IGNORED = ["message", "messages", "guid", "ts"]
# To a client, these are the same as no member.
DEFAULTS = [("schemaType", "AVRO"), ("references", []), ("deleted", False)]


@dataclass(frozen=True)
class Answer:
    status: int
    content: Any

    @property
    def code(self) -> int:
        return self.content.get("error_code", self.status) if isinstance(self.content, dict) else self.status


class Sender:
    """Sends one sequence under a name. In its answers, the ids count from 1 in the order in which they first came."""

    def __init__(self, registry: Registry, name: str) -> None:
        self.http, self.name = registry.http, name
        self.guids: dict[int, str] = {}

    def send(self, call: Call) -> Answer:
        ids = list(self.guids) or [0]
        earlier = ids[call.earlier % len(ids)]
        target = call.target.replace(ID, str(earlier)).replace(GUID, self.guids.get(earlier, ""))
        content = json.loads(json.dumps(call.content).replace(OWN, self.name))
        if "id" in content:
            content["id"] = {ID: earlier, FREE_ID: max(ids) + ID_GAP}[content["id"]]
        answer = self.http.request(call.method, target.replace(OWN, self.name), json=content or None)

        found = parsed(answer.text.replace(self.name, OWN))
        if not answer.is_success:
            return Answer(answer.status_code, self.comparable(found))
        if call.registers:
            self.guids.setdefault(found["id"], found["guid"])
        if call.route.endswith("/schema"):
            found = {"schema": answer.text.replace(self.name, OWN)}
        elif call.route.endswith("/referencedby"):
            found = [{"id": it} for it in found]
        elif call.route.startswith("/schemas/ids/") and isinstance(found, list):
            # Confluent gives these in the order of a hash table.
            found.sort(key=lambda it: json.dumps(it, sort_keys=True))
        return Answer(answer.status_code, self.comparable(found))

    def comparable(self, found: Any) -> Any:
        if isinstance(found, list):
            return [self.comparable(it) for it in found]
        if not isinstance(found, dict):
            return found
        kept = {name: it for name, it in found.items() if name not in IGNORED and (name, it) not in DEFAULTS}
        if kept.get("id") in self.guids:
            kept["id"] = list(self.guids).index(kept["id"]) + 1
        if "schema" in kept:
            kept["schema"] = parsed(kept["schema"])
        return kept

    def versions(self) -> Versions:
        """Those of all subjects, also the deleted ones."""
        found = self.send(Call("GET", "/schemas", query={"subjectPrefix": OWN, "deleted": "true"})).content
        return {(it["subject"], it["version"]): it for it in found}

    def remove_subjects(self) -> None:
        for subject in SUBJECTS:
            for route in ["/mode/{subject}", "/config/{subject}", "/subjects/{subject}"]:
                self.send(Call("DELETE", route, subject))
            self.send(Call("DELETE", "/subjects/{subject}", subject, query={"permanent": "true"}))


def parsed(text: str) -> Any:
    """JSON's value, or the words and signs of another text."""
    try:
        return json.loads(text)
    except ValueError:
        return " ".join(re.findall(r"[\w.]+|\S", text))


def differing(one: Any, other: Any) -> set[str]:
    """The names of the members in which two bodies differ."""
    if isinstance(one, dict) and isinstance(other, dict):
        return {name for name in one | other if one.get(name) != other.get(name)}
    if isinstance(one, list) and isinstance(other, list) and len(one) == len(other):
        return set().union(*map(differing, one, other))
    return set() if one == other else {"the body"}
