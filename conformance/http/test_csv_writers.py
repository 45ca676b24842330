"""The server reads the CSV that pandas, papaparse and csv-stringify write."""

import io

import pandas
import pytest

from scripts import node

FRAME = pandas.DataFrame(
    {
        "id": ["007", "010", "0815"],
        "city": ["Zürich", 'a "b", c; d', "two\nlines"],
        "count": [1, -2, 0],
        "level": [1e-7, 1e20, 23.5],
        "gap": [0.5, None, 24.0],
    }
)
ROWS = [
    {"id": "007", "note": "two\nlines", "temp": 23.5},
    {"id": "a,b", "note": 'say "hi"\r\nand go 🌧', "temp": -4},
]


@pytest.mark.parametrize(
    "options, content_type, parameters",
    [
        ({}, "text/csv", {}),
        ({"encoding": "utf-8-sig"}, "text/csv", {}),
        ({"sep": ";", "decimal": ","}, "text/csv", {"decimal": ","}),
        ({"encoding": "utf-16"}, "text/csv", {}),
        ({"encoding": "cp1252"}, "text/csv; charset=windows-1252", {}),
    ],
    ids=["plain", "byte order mark", "decimal comma", "utf-16", "cp1252"],
)
def test_pandas_gets_its_frame_back(server, options, content_type, parameters):
    file = io.BytesIO()
    FRAME.to_csv(file, **options)
    answer = server.publish(file.getvalue(), content_type, **parameters)
    # pandas writes its index as a column without a name.
    assert answer["columns"] == ["column1", *FRAME.columns]
    values = server.values()
    assert values[0] == '{"column1":0,"id":"007","city":"Zürich","count":1,"level":1e-07,"gap":0.5}'
    frame = pandas.read_json(io.StringIO("\n".join(values)), lines=True, dtype=False, precise_float=True)
    frame = frame.set_index("column1").rename_axis(None)
    pandas.testing.assert_frame_equal(frame, FRAME, check_exact=True)


@pytest.mark.parametrize("library", ["papaparse", "csv-stringify"])
def test_javascript_rows_arrive(server, library):
    server.publish(node("csv.cjs", library, data=ROWS), "text/csv")
    assert server.rows() == ROWS


@pytest.mark.parametrize("library", ["papaparse", "csv-stringify"])
def test_quoted_fields_are_text(server, library):
    server.publish(node("csv.cjs", library, "all", data=ROWS), "text/csv")
    assert server.rows() == [{name: str(value) for name, value in row.items()} for row in ROWS]
