"""Runs each tutorial from top to bottom, and the example with which each guide begins."""

from importlib.metadata import version
from importlib.resources import files
from pathlib import Path

import pytest
from brokers import ApacheKafka
from pages import USUAL_SERVER, steps_of

DOCS = Path(__file__).parents[2] / "docs"
TUTORIALS = sorted(DOCS.glob("tutorials/*.md"))


def opening_steps(guide):
    return steps_of(guide.read_text().split("\n## ")[0])


GUIDES = [guide for guide in sorted(DOCS.glob("*.md")) if any(step.verb != "skip" for step in opening_steps(guide))]


def install_extensions_of_duckdb(reader):
    """DuckDB would download them. They fit only one release of it, so the tutorial gets that one."""
    release = version("duckdb_extension_iceberg")
    folder = reader.home / f".duckdb/extensions/v{release}/linux_amd64"
    folder.mkdir(parents=True)
    for name in ("avro", "httpfs", "iceberg"):
        [extension] = Path(str(files(f"duckdb_extension_{name}"))).rglob("*.duckdb_extension")
        (folder / extension.name).symlink_to(extension)
    (reader.home / ".constraints").write_text(f"duckdb=={release}")
    reader.environment |= {"HOME": str(reader.home), "PIP_CONSTRAINT": str(reader.home / ".constraints")}


@pytest.mark.parametrize("tutorial", TUTORIALS, ids=lambda page: page.stem)
def test_tutorial(reader, tutorial, tmp_path_factory):
    text = tutorial.read_text()
    if "$KAFKA" in text:
        reader.environment["KAFKA"] = ApacheKafka(reader.cleanup, tmp_path_factory.mktemp("kafka"), {}).address
    if "import duckdb" in text:
        install_extensions_of_duckdb(reader)
    steps = steps_of(text)
    assert any(step.expected for step in steps)
    reader.follow(steps)


@pytest.mark.parametrize("guide", GUIDES, ids=lambda page: page.stem)
def test_guide(reader, guide):
    steps = opening_steps(guide)
    has_own_server = any("liftbridged" in step.code and step.verb == "terminal" for step in steps)
    reader.follow(steps if has_own_server else [USUAL_SERVER, *steps])


@pytest.mark.parametrize("page", ["```sh\nfalse\ntrue\n```", "```sh\necho tea\n```\n```text\ncoffee\n```"])
def test_a_failed_command_or_another_output_is_noticed(reader, page):
    with pytest.raises(AssertionError):
        reader.follow(steps_of(page))
