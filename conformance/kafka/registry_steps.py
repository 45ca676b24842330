"""One call to both Confluent's registry and ours, with what is needed to explain a difference between the answers."""

from dataclasses import dataclass
from typing import Self

from registry_answers import Answer, Sender, Versions, differing
from registry_calls import Call, Json


@dataclass
class Step:
    call: Call
    theirs: Answer
    ours: Answer
    earlier: list[Self]
    # What both registries held before the call, and what each one holds after it.
    before: Versions
    their_versions: Versions
    our_versions: Versions
    # The subject's config, if the call has a schema.
    config: Json

    @property
    def codes(self) -> tuple[int, int]:
        return self.theirs.code, self.ours.code

    @property
    def subject(self) -> str:
        return str(self.call.query.get("subject", self.call.subject)).removeprefix(":.:")

    @property
    def versions_of_subject(self) -> list[Json]:
        return [it for it in self.before.values() if it["subject"] == self.subject]

    @property
    def only_our_versions(self) -> list[Json]:
        return [it for at, it in self.our_versions.items() if at not in self.their_versions]

    @property
    def members(self) -> set[str]:
        """Those that differ."""
        members = differing(self.theirs.content, self.ours.content)
        # Unless the call names a subject that has the id, Confluent describes the first version in a hash table.
        if self.call.reads_by_id and self.theirs.content.get("subject") != self.subject:
            members -= {"subject", "version", "deleted"}
        return members

    @property
    def difference(self) -> str:
        if (self.theirs.status, self.theirs.code) != (self.ours.status, self.ours.code):
            return f"{self.ours.code} instead of {self.theirs.code}"
        return ", ".join(sorted(self.members) + ["the stored versions"] * (self.their_versions != self.our_versions))

    @property
    def title(self) -> str:
        return f"{self.call.method} {self.call.route}: {self.difference}"

    @property
    def may_have_written(self) -> bool:
        return self.call.writes and 200 in self.codes

    @property
    def has_parted(self) -> bool:
        """Whether the registries hold different things now."""
        is_one_sided = self.may_have_written and self.codes != (200, 200)
        return self.their_versions != self.our_versions or (is_one_sided and not self.call.registers)


def take_step(call: Call, theirs: Sender, ours: Sender, earlier: list[Step]) -> Step:
    before = earlier[-1].their_versions if earlier else {}
    config = theirs.send(Call("GET", "/config/{subject}", call.subject)).content if "schema" in call.content else {}
    answers = theirs.send(call), ours.send(call)
    after = (theirs.versions(), ours.versions()) if call.writes else (before, before)
    return Step(call, *answers, list(earlier), before, *after, config)
