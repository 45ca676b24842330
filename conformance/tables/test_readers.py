"""Unchanged readers find the tables through the catalog, and without it."""

import re
import subprocess
from functools import partial
from types import SimpleNamespace

import httpx
import pytest
import stores
from pyiceberg.exceptions import ForbiddenError, NoSuchNamespaceError, NoSuchTableError
from pyiceberg.table import StaticTable
from readers import SAMPLE, caught_up, create, described, duck, enforce, publish, pyiceberg, rows
from server import PLAIN_HTTP, wait_until

ADA = "ada:ada-secret"
READINGS = [{"origin": "EWR", "temp": 24}, {"origin": "EWR", "temp": 3.5}, {"origin": "JFK", "temp": 1}]


@pytest.mark.parametrize("kind", ["folder", "minio"])
def test_a_reader_needs_only_its_login(new_server, new_store, kind):
    server = new_server(new_store(kind), settings={"storage.tiered.remote.prefix": "a=1/b"} if kind == "minio" else {})
    server.create("weather")
    server.create("private")
    publish(server, READINGS)
    enforce(server)
    server.admin("tables", "create", "weather", "--every", "1m", "--keep", "365d")
    create(server, "private")
    caught_up(server)

    assert [row["temp"] for row in rows(server, credential=ADA)] == [24, 3.5, 1]
    query = "SELECT origin, avg(temp) FROM lb.streams.weather GROUP BY origin ORDER BY origin"
    assert duck(server, ADA).sql(query).fetchall() == [("EWR", 13.75), ("JFK", 1)]
    catalog = pyiceberg(server, ADA)
    assert catalog.list_namespaces() == [("streams",)]
    assert catalog.list_tables("streams") == [("streams", "weather")]
    with pytest.raises(ForbiddenError):
        catalog.load_table("streams.private")


def test_an_engine_with_its_own_keys_needs_no_cluster(new_server, new_store):
    store = new_store("minio")
    server = new_server(store)
    server.create("weather")
    publish(server, READINGS)
    create(server)
    location = caught_up(server)["metadata_location"]
    server.stop()

    assert location.endswith(max(name for name in store.names() if name.endswith(".metadata.json")))
    keys = {"s3.access-key-id": stores.KEY_ID, "s3.secret-access-key": stores.SECRET, "s3.region": "us-east-1"}
    table = StaticTable.from_metadata(
        location, keys | {"s3.endpoint": store.settings["storage.tiered.remote.endpoint"]}
    )
    assert table.scan().to_arrow()["temp"].to_pylist() == [24, 3.5, 1]


def test_an_empty_table_an_older_snapshot_and_the_lines_of_describe(server):
    server.create("mqtt.sensors")
    create(server, "mqtt.sensors")
    assert rows(server, "mqtt_sensors") == []
    for reading in READINGS[:2]:
        publish(server, [reading], "mqtt.sensors")
        caught_up(server, "mqtt_sensors")

    table = pyiceberg(server).load_table("streams.mqtt_sensors")
    first = table.history()[0].snapshot_id
    assert table.scan(snapshot_id=first).to_arrow()["temp"].to_pylist() == [24]
    database = duck(server)
    assert database.sql(f"SELECT temp FROM lb.streams.mqtt_sensors AT (VERSION => {first})").fetchall() == [(24,)]

    lines = server.admin("tables", "describe", "mqtt_sensors").decode().splitlines()
    attach, select = lines[lines.index("DuckDB:") + 1 : lines.index("PyIceberg:")]
    assert len(database.execute(f"DETACH lb; {attach} {select}").fetchall()) == 2
    *connect, scan = (line.strip() for line in lines[lines.index("PyIceberg:") + 1 :][:3])
    names = {}
    exec("\n".join(connect), names)  # noqa: S102
    assert eval(scan, names).num_rows == 2


def test_the_catalog_changes_nothing(server):
    create(server)
    catalog = pyiceberg(server)
    assert catalog.table_exists("streams.weather") and catalog.namespace_exists("streams")
    with pytest.raises(NotImplementedError, match="does not support"):
        catalog.drop_table("streams.weather")
    for method in ("POST", "DELETE"):
        answer = httpx.request(
            method, f"{server.url}/iceberg/v1/namespaces/streams/tables/weather", json={}, **PLAIN_HTTP
        )
        assert (answer.status_code, answer.json()["error"]["type"]) == (403, "ForbiddenException")
    with pytest.raises(NoSuchTableError):
        catalog.load_table("streams.other")
    with pytest.raises(NoSuchNamespaceError):
        catalog.list_tables("other")


def test_a_query_survives_a_rewrite(server):
    create(server)
    for reading in READINGS[:2]:
        publish(server, [reading])
        caught_up(server)
    before = pyiceberg(server).load_table("streams.weather")
    # Files with earlier columns are joined at once.
    publish(server, [{"temp": 7, "wind": 3}])
    wait_until(lambda: (described(server)["rows"], described(server)["files"]) == (3, 2), "the rewrite")

    assert before.scan().to_arrow()["temp"].to_pylist() == [24, 3.5]
    assert [row["temp"] for row in rows(server)] == [24, 3.5, 7]
    after = pyiceberg(server).load_table("streams.weather")
    assert [it.summary.operation.value for it in after.snapshots()] == ["append", "append", "append", "replace"]
    assert sorted(after.inspect.entries()["status"].to_pylist()) == [0, 1, 2, 2]


def test_many_rounds_leave_few_files(server, full):
    create(server, "weather", "--snapshots", "1m")
    count = 2000 if full else 60
    with httpx.Client(base_url=server.url, **PLAIN_HTTP) as client:

        def has_few_files_with(wanted_rows):
            table = client.get("/v1/tables/weather").json()
            return table["rows"] == wanted_rows and table["files"] <= 24

        for number in range(count):
            client.post("/v1/streams/weather/publish", json={"n": number}).raise_for_status()
            # A change of the settings begins a round at once. It would also make a running join fail.
            client.patch("/v1/tables/weather", json={"settings": {"every": f"{6 + number % 2}s"}})
            wait_until(partial(has_few_files_with, number + 1), "a round, and the join after it")
    assert [row["n"] for row in rows(server)] == list(range(count))


def test_a_file_is_served_in_ranges(server):
    publish(server, READINGS)
    create(server)
    caught_up(server)
    table = pyiceberg(server).load_table("streams.weather")
    [task] = table.scan().plan_files()
    url = task.file.file_path.replace("s3:/", table.config["s3.endpoint"])
    whole = httpx.get(url, **PLAIN_HTTP).content
    assert len(whole) == task.file.file_size_in_bytes == int(httpx.head(url, **PLAIN_HTTP).headers["content-length"])
    for wanted, part in {"0-3": whole[:4], "-8": whole[-8:], "5-": whole[5:], "5-99999999": whole[5:]}.items():
        answer = httpx.get(url, headers={"Range": f"bytes={wanted}"}, **PLAIN_HTTP)
        assert (answer.status_code, answer.content) == (206, part)
        assert answer.headers["content-range"].endswith(f"/{len(whole)}")
    assert httpx.get(url, headers={"Range": f"bytes={len(whole)}-"}, **PLAIN_HTTP).status_code == 416
    assert httpx.get(url.replace("-v1.", "-v9."), **PLAIN_HTTP).status_code == 404


def test_the_query_of_the_readme_works_with_the_demo(server):
    [query] = re.findall(
        r"^```sql\n(.*?)^```$", (SAMPLE.parents[2] / "README.md").read_text(), re.MULTILINE | re.DOTALL
    )
    with subprocess.Popen(
        [server.programs / "liftbridge", "demo", "--free-ports"], stdout=subprocess.PIPE, text=True
    ) as demo:
        try:
            url = next(line.split()[1] for line in demo.stdout if line.startswith("Console"))
            database = duck(SimpleNamespace(url=url, directory=server.directory))
            attach, select = query.replace("http://localhost:9293", url).splitlines()
            database.execute(f"DETACH lb; {attach}")
            wait_until(
                lambda: database.sql("SELECT count(*) FROM lb.streams.weather").fetchall() == [(855,)], "the sample"
            )
            assert sorted(origin for origin, _ in database.sql(select).fetchall()) == ["EWR", "JFK", "LGA"]
        finally:
            demo.terminate()
