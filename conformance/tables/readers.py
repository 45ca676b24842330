"""PyIceberg and DuckDB as their users connect them, and what the tests do with tables."""

import json
from collections.abc import Iterable
from importlib.resources import files
from pathlib import Path
from typing import Any

import duckdb
import httpx
from pyiceberg.catalog import Catalog, load_catalog
from server import PLAIN_HTTP, Server, wait_until

SAMPLE = Path(__file__).parents[2] / "tests/data/nyc-weather-sample.csv"
EXTENSIONS = ["avro", "httpfs", "iceberg"]


def pyiceberg(server: Server, credential: str | None = None) -> Catalog:
    return load_catalog("lb", uri=f"{server.url}/iceberg", **({"credential": credential} if credential else {}))


def duck(server: Server, credential: str | None = None) -> duckdb.DuckDBPyConnection:
    """A database with the catalog `lb`."""
    folder = str(server.directory / "duckdb")
    connection = duckdb.connect(config={"extension_directory": folder, "autoinstall_known_extensions": False})
    for name in EXTENSIONS:
        [extension] = Path(str(files(f"duckdb_extension_{name}"))).rglob("*.duckdb_extension")
        connection.execute(f"INSTALL '{extension}'; LOAD {name}")
    login = (
        "CLIENT_ID '{}', CLIENT_SECRET '{}'".format(*credential.split(":"))
        if credential
        else "AUTHORIZATION_TYPE 'none'"
    )
    connection.execute(
        f"SET TimeZone = 'UTC'; ATTACH '' AS lb (TYPE iceberg, ENDPOINT '{server.url}/iceberg', {login})"
    )
    return connection


def rows(server: Server, table: str = "weather", credential: str | None = None) -> list[dict[str, Any]]:
    """All rows in the order of their messages. Both readers must agree on them."""
    order = [("_stream_partition", "ascending"), ("_offset", "ascending"), ("_time", "ascending")]
    by_python = (
        pyiceberg(server, credential).load_table(f"streams.{table}").scan().to_arrow().sort_by(order).to_pylist()
    )
    by_duckdb = duck(server, credential).sql(f"FROM lb.streams.{table}").to_arrow_table().sort_by(order).to_pylist()
    assert by_duckdb == by_python
    return list(by_python)


def own_fields(row: dict[str, Any]) -> dict[str, Any]:
    """A row without its nulls, and without the columns that all rows have."""
    common = {"_stream_partition", "_offset", "_time", "_headers", "_schema_id", "_message_type", "_tombstone"}
    return {name: value for name, value in row.items() if value is not None and name not in common}


def post(server: Server, path: str, body: bytes | str, content_type: str = "application/json", **query: str) -> Any:
    headers = {"Content-Type": content_type}
    answer = httpx.post(server.url + path, content=body, headers=headers, params=query, **PLAIN_HTTP)
    assert answer.is_success, answer.text
    return answer.json()


def publish(server: Server, values: Iterable[object], stream: str = "weather", **query: str) -> None:
    lines = "".join(json.dumps(value) + "\n" for value in values)
    post(server, f"/v1/streams/{stream}/publish", lines, "application/x-ndjson", **query)


def register(server: Server, subject: str, schema: object, kind: str = "AVRO") -> None:
    """Adds a version, whether it is compatible or not."""
    httpx.put(f"{server.url}/config/{subject}", json={"compatibility": "NONE"}, **PLAIN_HTTP).raise_for_status()
    text = schema if isinstance(schema, str) else json.dumps(schema)
    post(server, f"/subjects/{subject}/versions", json.dumps({"schema": text, "schemaType": kind}))


def create(server: Server, stream: str = "weather", *flags: str) -> None:
    server.admin("tables", "create", stream, "--every", "5s", *flags)


def described(server: Server, table: str = "weather") -> Any:
    return server.shown("tables", "describe", table)


def caught_up(server: Server, table: str = "weather") -> Any:
    """Waits until a table has all messages and no trouble, and describes it."""

    def description() -> Any:
        found = described(server, table)
        return found if found["lag"] == 0 and found["rows"] is not None and not found["trouble"] else None

    return wait_until(description, f"the table {table}")


def trouble(server: Server, table: str = "weather") -> str:
    return str(wait_until(lambda: described(server, table)["trouble"], f"a trouble of the table {table}"))


def enforce(server: Server) -> None:
    """Adds the administrator `ops`, as whom the command line then works, and `ada`, who may read `weather`."""
    for name in ("ops", "ada"):
        (server.directory / "password").write_text(f"{name}-secret")
        server.admin("users", "add", name, "--new-password-file", server.directory / "password")
    server.admin("acl", "add", "ops", "--allow", "all", "--cluster", "--stream", "*", "--group", "*", "--subject", ">")
    server.admin("acl", "add", "ada", "--allow", "read", "--stream", "weather")
    server.environment |= {"LIFTBRIDGE_USER": "ops", "LIFTBRIDGE_PASSWORD": "ops-secret"}
    server.admin("acl", "mode", "enforce")
