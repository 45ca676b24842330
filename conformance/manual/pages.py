"""Reads the steps of a page of the manual. `README.md` explains the comments that direct the test."""

import re
import textwrap
from dataclasses import dataclass

PART = re.compile(
    r"<!-- test: (?P<verb>\w+),? ?(?P<argument>.*?) ?-->|^ *```(?P<language>\w*)\n(?P<code>.*?)^ *```$",
    re.MULTILINE | re.DOTALL,
)
# These verbs are about a terminal of an earlier step, and have no code.
WITHOUT_CODE = ("stop", "watch")


@dataclass
class Step:
    verb: str
    argument: str = ""
    code: str = ""
    expected: str = ""

    def is_shown_in(self, output: str) -> bool:
        """Whether each expected line is a line of the output. Blanks and order do not count, and `…` is any text."""
        lines = [" ".join(line.split()) for line in output.splitlines()]
        for expected in filter(str.strip, self.expected.splitlines()):
            pattern = ".*".join(map(re.escape, " ".join(expected.split()).split("…")))
            found = next((line for line in lines if re.fullmatch(pattern, line)), None)
            if found is None:
                return False
            lines.remove(found)
        return True


USUAL_SERVER = Step("terminal", "server", "liftbridged --kafka-listen on --embedded-nats --mqtt-listen on")


def steps_of(page: str) -> list[Step]:
    steps: list[Step] = []
    awaits_code = False
    for part in PART.finditer(page):
        if part["verb"]:
            steps.append(Step(part["verb"], part["argument"]))
            awaits_code = part["verb"] not in WITHOUT_CODE
            continue
        code = textwrap.dedent(part["code"])
        if awaits_code:
            steps[-1].code = code
            awaits_code = False
        elif part["language"] == "sh":
            steps.append(Step("run", code=code))
        elif part["language"] == "text" and steps:
            steps[-1].expected += code
    return steps
