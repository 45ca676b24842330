"""The folder of an export: Polars reads it by its name, and it remembers its options."""

from datetime import time

import polars
import pytest
from exporting.streams import Stream, column, record, rows

TIME = {"type": "int", "logicalType": "time-millis"}
SHOP = record("Shop", opens=TIME, breaks={"type": "array", "items": TIME})
HOURS = {"opens": time(9), "breaks": [time(12, 30, 0, 125_000)]}


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "table"


@pytest.fixture
def stream(server):
    return Stream(server, "shops")


def test_polars_reads_a_folder_by_its_name(server, stream, folder):
    stream.export(folder)
    for _ in range(2):
        stream.publish_avro(SHOP, HOURS)
        stream.export(folder)
    # The folder must also note an offset that is in no file.
    stream.publish_avro(SHOP, HOURS)
    server.admin("streams", "truncate", "shops", "--before", "3", "--yes")
    assert "were removed" in stream.export(folder)
    assert polars.read_parquet(folder).select("opens", "breaks").to_dicts() == [HOURS, HOURS]
    assert {(it.name[0], it.stat().st_size) for it in folder.iterdir() if it.suffix != ".parquet"} == {("_", 0)}


def test_the_newest_file_is_enough_to_keep_the_columns(stream, folder):
    for kind, value in [("bytes", b"\xff"), ("string", "a")]:
        stream.publish_avro(record("Shop", v=kind), {"v": value})
        stream.export(folder)
    min(folder.glob("*.parquet")).unlink()
    stream.publish_avro(record("Shop", v="string"), {"v": "b"})
    stream.export(folder)
    assert column(folder, "(_offset, v, v__text)") == [(1, None, "a"), (2, None, "b")]


def test_a_folder_remembers_the_prefix_of_its_columns(stream, folder, tmp_path):
    for flags in [["--column-prefix", "msg_"], [], ["--column-prefix", "msg_"]]:
        stream.publish_avro(SHOP, HOURS)
        stream.export(folder, *flags)
    stream.export(tmp_path / "default")
    renamed = [
        {f"msg{name}" if name.startswith("_") else name: cell for name, cell in row.items()}
        for row in rows(tmp_path / "default")
    ]
    assert rows(folder) == renamed
    assert column(folder, "(msg_partition, msg_offset)") == [(0, 0), (0, 1), (0, 2)]


def test_a_folder_remembers_that_times_of_day_are_text(stream, folder):
    for flags in [["--times-of-day", "text"], []]:
        stream.publish_avro(SHOP, HOURS)
        stream.export(folder, *flags)
    # Unlike DuckDB, Polars does not convert a file whose types differ from the first one's.
    assert polars.read_parquet(folder).select("opens", "breaks").rows() == [("09:00:00", ["12:30:00.125"])] * 2


def test_a_folder_refuses_other_options_than_those_of_its_files(server, stream, folder):
    stream.publish_avro(SHOP, HOURS)
    stream.export(folder)
    stream.publish_avro(SHOP, HOURS)
    for flags in [["--column-prefix", "msg_"], ["--times-of-day", "text"]]:
        result = server.try_admin("export", "shops", "--to", folder, *flags)
        assert result.returncode == 1, result.stderr
    assert column(folder, "_offset") == [0]
