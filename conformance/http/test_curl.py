"""curl publishes the examples of each format and large files, and makes the usual mistakes."""

import json

import msgpack
import pytest

from server import GROWTH_MAX, MIB, run

# The server checks a body up to this size before it stores the first row.
CHECKED_BYTES_MAX = 16 * MIB
ROW_BYTES = 1000
CSV = ["-H", "Content-Type: text/csv"]

# For each format: the content type, the body, further arguments, and the keys and values of the messages.
EXAMPLES = {
    "csv": (
        "text/csv",
        b"timestamp,sensor_id,temp\n2024-01-15,sensor-1,23.5",
        ["-H", "X-Liftbridge-Key-Field: sensor_id"],
        [("sensor-1", '{"timestamp":"2024-01-15","sensor_id":"sensor-1","temp":23.5}')],
    ),
    "lineprotocol": (
        "application/x-influxdb-line-protocol",
        b"weather,loc=us temp=82 1465839830",
        [],
        [("weather", '{"measurement":"weather","tags":{"loc":"us"},"fields":{"temp":82}}')],
    ),
    "msgpack-columnar": (
        "application/x-msgpack-columnar",
        msgpack.packb({"columns": {"id": [1, 2], "name": ["A", "B"]}}),
        [],
        [(None, '{"id":1,"name":"A"}'), (None, '{"id":2,"name":"B"}')],
    ),
}


def curl(server, path, *arguments, body=None):
    """Returns the status and the answer. curl itself must succeed: a broken pipe fails the test."""
    command = ["curl", "--disable", "--silent", "--show-error", "--write-out", "\n%{http_code}", "-X", "POST"]
    answer, _, status = run(*command, *arguments, f"{server.url}/v1/streams/{path}", input=body).rpartition(b"\n")
    return int(status), json.loads(answer)


def note(number):
    return f"n{number:09}".ljust(ROW_BYTES - 2 - len(str(number)), "x")


def write_table(path, row_count, bad_row=None):
    """Writes a CSV file with rows of `ROW_BYTES`. The row with the index `bad_row` has a field too many."""
    with path.open("w") as file:
        file.write("id,note\n")
        for number in range(row_count):
            file.write(f"{number},{note(number)}{',extra' if number == bad_row else ''}\n")
    return path


def assert_table_stored(server, row_count):
    values = server.values()
    assert len(values) == row_count
    for number, value in enumerate(values):
        assert value == f'{{"id":{number},"note":"{note(number)}"}}'


@pytest.fixture
def large_row_count(full):
    return (500_000_000 if full else 20_000_000) // ROW_BYTES


@pytest.mark.parametrize("chosen_by", ["type", "path"])
@pytest.mark.parametrize("name", EXAMPLES)
def test_examples_arrive_to_the_byte(server, name, chosen_by):
    content_type, body, arguments, expected = EXAMPLES[name]
    path, header = ("", ["-H", f"Content-Type: {content_type}"]) if chosen_by == "type" else (f"/{name}", [])
    status, answer = curl(server, f"weather/publish{path}", *header, *arguments, "--data-binary", "@-", body=body)
    assert (status, answer["published"]) == (200, len(expected))
    assert answer["partitions"] == [{"partition": 0, "first": 0, "last": len(expected) - 1, "count": len(expected)}]
    messages = server.messages()
    assert [(message.get("key") or None, message["value"]) for message in messages] == expected
    assert {message["headers"]["X-Liftbridge-Format"] for message in messages} == {name}


def test_large_file_arrives_in_bounded_memory(server, tmp_path, large_row_count):
    table = write_table(tmp_path / "table.csv", large_row_count)
    before = server.memory()
    status, answer = curl(server, "weather/publish?ack=all", *CSV, "-T", table)
    growth = server.memory_peak() - before
    print(f"the server grew by {growth / MIB:.1f} MiB")
    assert (status, answer["published"]) == (200, large_row_count)
    assert growth < GROWTH_MAX
    assert_table_stored(server, large_row_count)


def test_large_file_is_stored_up_to_its_bad_row(server, tmp_path, large_row_count):
    bad_row = max(large_row_count // 2, (CHECKED_BYTES_MAX + MIB) // ROW_BYTES)
    table = write_table(tmp_path / "table.csv", large_row_count, bad_row)
    status, answer = curl(server, "weather/publish", *CSV, "-T", table)
    assert (status, answer["code"], answer["line"], answer["row"]) == (400, "bad_row", bad_row + 2, bad_row + 1)
    assert (answer["published"], answer["stored"]) == (bad_row, "some")
    assert_table_stored(server, bad_row)


def test_checked_file_with_a_bad_last_row_stores_nothing(server, tmp_path):
    row_count = CHECKED_BYTES_MAX // ROW_BYTES
    table = write_table(tmp_path / "table.csv", row_count, bad_row=row_count - 1)
    assert table.stat().st_size <= CHECKED_BYTES_MAX
    status, answer = curl(server, "weather/publish", *CSV, "-T", table)
    assert (status, answer["line"], answer["published"], answer["stored"]) == (400, row_count + 1, 0, "no")
    assert server.messages() == []


@pytest.mark.parametrize(
    "path, arguments, expected_status, hint",
    [
        ("weather/publish/csv", ["-d", "@-"], 400, "--data-binary"),
        ("weather/publish", ["--data-binary", "@-"], 415, "text/csv"),
        ("weather/publish", ["-H", "Content-Type:", "--data-binary", "@-"], 415, "text/csv"),
        ("weather/publish/csv?delimeter=;", ["--data-binary", "@-"], 400, "delimeter"),
    ],
    ids=["line ends removed", "default type", "no type", "misspelled parameter"],
)
def test_mistake_gets_a_hint(server, path, arguments, expected_status, hint):
    status, answer = curl(server, path, *arguments, body=b"city,temp\nOslo,3\nRome,17\n")
    assert (status, answer["stored"]) == (expected_status, "no")
    assert hint in answer["error"]
    assert server.messages() == []


@pytest.mark.parametrize("arguments", [[], ["-H", "Expect:"]], ids=["curl asks first", "curl sends at once"])
def test_refusal_arrives_during_a_large_transfer(server, tmp_path, full, arguments):
    table = write_table(tmp_path / "table.csv", (100_000_000 if full else 20_000_000) // ROW_BYTES)
    status, answer = curl(server, "wether/publish", *CSV, *arguments, "-T", table)
    assert (status, answer["code"]) == (404, "not_found")
    assert "wether" in answer["error"]
