"""A stream with schemas, and its export as DuckDB reads it."""

import json
from base64 import b64encode
from pathlib import Path
from typing import Any

import duckdb
import httpx
from server import PLAIN_HTTP, Server

from .languages import avro_bytes


class Stream:
    """Creates a stream that checks its values."""

    def __init__(self, server: Server, name: str, *flags: str) -> None:
        self.server = server
        self.name = name
        server.admin("streams", "create", "--name", name, "--schema-check", "full", *flags)

    def call(self, method: str, path: str, body: object = None) -> httpx.Response:
        answer = httpx.request(method, self.server.url + path, json=body, **PLAIN_HTTP)
        assert answer.is_success, f"{answer.text} for {body}"
        return answer

    def set_compatibility(self, level: str) -> None:
        self.call("PUT", f"/config/{self.name}-value", {"compatibility": level})

    def accepts(self, schema: str, language: str) -> bool:
        path = f"/compatibility/subjects/{self.name}-value/versions/latest"
        return bool(self.call("POST", path, {"schema": schema, "schemaType": language}).json()["is_compatible"])

    def register(self, schema: object, language: str = "AVRO", part: str = "value") -> bytes:
        """Returns the bytes with which each message of this schema begins."""
        body = {"schema": schema if isinstance(schema, str) else json.dumps(schema), "schemaType": language}
        return int(self.call("POST", f"/subjects/{self.name}-{part}/versions", body).json()["id"]).to_bytes(5)

    def publish(self, *values: bytes) -> None:
        messages = [{"value_base64": b64encode(it).decode()} for it in values]
        self.call("POST", f"/v1/streams/{self.name}/publish/json?as=messages&ack=all", messages)

    def publish_avro(self, schema: object, *data: object) -> None:
        head = self.register(schema)
        self.publish(*(head + avro_bytes(schema, it) for it in data))

    def export(self, folder: Path, *flags: str) -> str:
        """Returns the warnings and the summary."""
        result = self.server.try_admin("export", self.name, "--to", folder, *flags)
        assert result.returncode == 0, result.stderr
        return str(result.stderr)


def record(name: str, /, **fields: object) -> dict[str, object]:
    """An Avro record."""
    return {"type": "record", "name": name, "fields": [{"name": name, "type": it} for name, it in fields.items()]}


def rows(folder: Path, columns: str = "*") -> list[dict[str, Any]]:
    """In the order of partitions and offsets."""
    try:
        return _query(f"select {columns} from read_parquet('{folder}/*.parquet', union_by_name = true)")
    except duckdb.InternalException as error:
        # DuckDB 2.0.1 fails so on a null in a record that has gained a record, also in files of its own.
        if "requires a flat vector" not in str(error):
            raise
    files = " union all by name ".join(f"from '{it}'" for it in sorted(folder.glob("*.parquet")))
    return _query(f"select {columns} from ({files})")


def _query(text: str) -> list[dict[str, Any]]:
    with duckdb.connect() as database:
        table = database.sql(text)
        return [dict(zip(table.columns, row, strict=True)) for row in table.fetchall()]


def column(folder: Path, expression: str) -> list[Any]:
    return [row["cell"] for row in rows(folder, f"{expression} as cell")]
