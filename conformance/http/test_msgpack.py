"""The server reads the MessagePack that the libraries for Python and JavaScript write."""

from msgpack import Timestamp, packb

from scripts import node

VALUES = [
    '{"id":1,"name":"Zoë"}',
    '{"id":2,"name":null}',
    '{"time":"2024-01-15T00:00:00.123000000Z","photo_base64":"/9g="}',
    '{"7":"seven","largest":18446744073709551615,"level":0.1}',
]


def python_body(**options):
    """An array of two rows, and then two rows without an array."""
    values = [
        [{"id": 1, "name": "Zoë"}, {"id": 2, "name": None}],
        {"time": Timestamp(1705276800, 123_000_000), "photo": b"\xff\xd8"},
        {7: "seven", "largest": 2**64 - 1, "level": 0.1},
    ]
    return b"".join(packb(value, **options) for value in values)


def assert_arrives(server, body):
    assert server.publish(body, "application/msgpack")["published"] == len(VALUES)
    assert server.values() == VALUES


def test_python(server):
    assert_arrives(server, python_body())


def test_python_with_bytes_as_str_and_short_floats(server):
    assert_arrives(server, python_body(use_bin_type=False, use_single_float=True))


def test_javascript(server):
    assert_arrives(server, node("msgpack.cjs"))
