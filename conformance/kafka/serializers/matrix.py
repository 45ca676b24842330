"""Lets each language write a sample in each way, and all languages read it."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import product
from typing import Any, NamedTuple

from registries import Registry

from .programs import Program
from .samples import Sample

# A way is named after the settings that are on. `lookup` has none.
WAYS = ["register", "register-normalize", "lookup", "lookup-normalize", "latest", "latest-normalize"]
Messages = list[dict[str, Any]]


class Cell(NamedTuple):
    """`first` is what the subject has before: `nothing`, the `text`, or what the named language has registered."""

    first: str
    writer: str
    way: str


@dataclass
class Outcome:
    """`written` has the bytes of the messages in `values`. `misread` has a wrong result for each reader with one."""

    values: list[Any] = field(default_factory=list)
    written: Messages = field(default_factory=list)
    refused: list[str] = field(default_factory=list)
    misread: dict[str, str] = field(default_factory=dict)

    def compare(self, reader: str, results: Messages) -> None:
        for message, value, result in zip(self.written, self.values, results, strict=True):
            if result != {"content": value}:
                self.misread[reader] = f"{message['name']} ({message['content']}) gave {result}"


class Matrix:
    """Each cell has its own topic, whose name begins with `prefix`."""

    def __init__(self, programs: dict[str, Program], registry: Registry, sample: Sample, prefix: str) -> None:
        self.programs, self.registry, self.sample, self.prefix = programs, registry, sample, prefix

    def cells(self) -> Iterator[Cell]:
        # These take no text of Avro or JSON Schema, but derive another schema from the value.
        deriving = [] if self.sample.kind == "PROTOBUF" else ["go", "node"]
        for first, writer, way in product(["nothing", "text", *self.programs], self.programs, WAYS):
            if self.sample.kind == "AVRO" and writer == "node" and not way.startswith("latest"):
                # It gives the record of each value a new name, which no registry finds compatible.
                continue
            if way == "latest-normalize" and writer != "java":
                # The others ignore that setting with the latest version.
                continue
            if first == "nothing":
                is_possible = way.startswith("register")
            elif first in deriving:
                is_possible = writer == first
            else:
                is_possible = writer not in deriving or way.startswith("latest")
            if is_possible:
                yield Cell(first, writer, way)

    def topic(self, cell: Cell) -> str:
        return "-".join([self.prefix, *cell])

    def prepare(self, cell: Cell) -> None:
        topic, sample = self.topic(cell), self.sample
        if cell.first == "text":
            name, references = f"{topic}.proto", []
            if sample.imported:
                self.registry.register(name, sample.imported, sample.kind)
                references = [{"name": name, "subject": name, "version": 1}]
            self.registry.register(f"{topic}-value", sample.schema_with(name), sample.kind, references=references)
        elif cell.first != "nothing":
            [result] = self._do(cell.first, "write", cell, sample.messages[:1], "register")
            assert "error" not in result, f"{cell}: {result}"

    def write(self, cell: Cell) -> Outcome:
        outcome, messages = Outcome(), self.sample.messages
        for message, result in zip(messages, self._do(cell.writer, "write", cell, messages, cell.way), strict=True):
            if "error" in result:
                outcome.refused.append(result["error"])
            else:
                outcome.values.append(message["content"])
                outcome.written.append(message | result)
        return outcome

    def read(self, cell: Cell, outcome: Outcome) -> None:
        for reader in self.programs:
            outcome.compare(reader, self._do(reader, "read", cell, outcome.written))

    def _do(self, language: str, action: str, cell: Cell, messages: Messages, way: str = "") -> Messages:
        topic, sample = self.topic(cell), self.sample
        task = {"action": action, "url": self.registry.url, "topic": topic, "kind": sample.kind, "messages": messages}
        task |= {"schema": sample.schema, "files": sample.files_with(f"{topic}.proto", language).hex()}
        return self.programs[language].do(task | {it: it in way for it in ["register", "normalize", "latest"]})
