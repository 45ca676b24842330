"""Runs the commands of docs/federation.md."""

import re
import shlex
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path

from drill.clusters import Site

PAGE = Path(__file__).parents[3] / "docs/federation.md"


def steps_under(heading: str) -> list[list[str]]:
    """The lines of each `sh` block of a section."""
    [section] = [it for it in PAGE.read_text().split("\n## ") if it.startswith(f"{heading}\n")]
    return [block.strip().splitlines() for block in re.findall(r"```sh\n(.*?)```", section, re.DOTALL)]


class Runbook:
    """`eu` and `us` are the clusters that have those roles on the page, whatever their own names are."""

    def __init__(self, *, eu: Site, us: Site) -> None:
        self.sites = {"eu": eu, "us": us}

    def follow(self, lines: Iterable[str]) -> None:
        """Each command must succeed."""
        for line in lines:
            program, flag, address, *words = shlex.split(line, comments=True)
            assert [program, flag] == ["liftbridge-admin", "-a"], line
            site = self.sites[address.removesuffix("-1:9292")]
            arguments = [self._translated(word) for word in words]
            if "takeover" in arguments:
                arguments.append("--yes")
            # pytest shows this only if the drill fails.
            print(f"{datetime.now(UTC):%T.%f} {site.name}$ {shlex.join(arguments)}")
            print(site.admin(*arguments))

    def _translated(self, word: str) -> str:
        if word in self.sites:
            return self.sites[word].name
        return re.sub(r"(eu|us)-(\d):9292", lambda it: self.sites[it[1]].ways_in[int(it[2]) - 1].address, word)
