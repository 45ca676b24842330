"""A table's token opens that table's files for its user, and nothing else."""

import http.client
import json
import time

import httpx
import pytest
from pyiceberg.exceptions import ForbiddenError, OAuthError, UnauthorizedError
from readers import caught_up, create, described, enforce, publish, pyiceberg, rows, trouble
from server import PLAIN_HTTP, wait_until

ADA = "ada:ada-secret"


@pytest.fixture
def guarded(server):
    server.create("other")
    for stream in ("weather", "other"):
        publish(server, [{"temp": 1}], stream)
    enforce(server)
    server.admin("acl", "add", "ada", "--allow", "read", "--stream", "other")
    for stream in ("weather", "other"):
        create(server, stream)
        caught_up(server, stream)
    return server


def status_of(server, path, token, method="GET"):
    """Sends the path as it is written. httpx would resolve its dots."""
    connection = http.client.HTTPConnection(server.http)
    connection.request(method, path, headers={"x-amz-security-token": token, "Authorization": "AWS4-HMAC-SHA256 x"})
    return connection.getresponse().status


def test_a_token_opens_nothing_else(guarded, folder):
    guarded.admin("backup", "create", "first")
    catalog = pyiceberg(guarded, ADA)
    table, other = catalog.load_table("streams.weather"), catalog.load_table("streams.other")
    token = table.config["s3.session-token"]
    own, of_other, location = (
        it.replace("s3:/", "/iceberg/files")
        for it in (table.metadata_location, other.metadata_location, table.location())
    )
    assert status_of(guarded, own, token) == 200

    paths = [of_other, location, f"{location}/", "/iceberg/files/liftbridge", "/iceberg/files/liftbridge?list-type=2"]
    for name in folder.names():
        if table.location().rsplit("/", 1)[1] not in name:
            paths += [
                f"/iceberg/files/liftbridge/{name}",
                f"{location}/../../../{name}",
                f"{location}/data/../../../../{name}",
            ]
            paths += [
                f"{location}/data/{('../../../../' + name).replace('/', '%2F')}",
                f"{location}/%2e%2e/%2e%2e/%2e%2e/{name}",
            ]
    assert any("/catalogue/" in path for path in paths)
    assert {status_of(guarded, path, token) for path in paths} == {403}
    assert {status_of(guarded, own, token, method) for method in ("PUT", "DELETE", "POST")} == {403}

    login = httpx.post(f"{guarded.url}/v1/auth/token", auth=("ada", "ada-secret"), **PLAIN_HTTP).json()["token"]
    assert {status_of(guarded, own, wrong) for wrong in (login, "anonymous", "", token[:-2], ADA)} == {403}
    for path in (
        "/v1/streams/weather/messages",
        "/v1/tables",
        "/iceberg/v1/namespaces/streams/tables/weather",
        "/subjects",
    ):
        assert (
            httpx.get(guarded.url + path, headers={"Authorization": f"Bearer {token}"}, **PLAIN_HTTP).status_code == 401
        )


def test_a_revoked_user_is_refused_at_once_and_a_token_outlasts_a_restart(guarded):
    catalog = pyiceberg(guarded, ADA)
    table = catalog.load_table("streams.weather")
    path, token = table.metadata_location.replace("s3:/", "/iceberg/files"), table.config["s3.session-token"]
    guarded.stop()
    guarded.start()
    assert status_of(guarded, path, token) == 200

    guarded.admin("acl", "remove", "ada", "--allow", "read", "--stream", "weather", "--yes")
    assert status_of(guarded, path, token) == 403
    with pytest.raises(ForbiddenError):
        catalog.load_table("streams.weather")
    with pytest.raises(OAuthError, match="invalid_client"):
        pyiceberg(guarded, "ada:wrong")
    with pytest.raises(UnauthorizedError):
        pyiceberg(guarded)


def test_a_table_waits_for_the_rights_of_its_owner(guarded):
    ada = {"auth": ("ada", "ada-secret"), **PLAIN_HTTP}
    new = {"stream": "weather", "name": "own", "settings": {"every": "5s"}}
    assert httpx.post(f"{guarded.url}/v1/tables", json=new, **ada).status_code == 403
    guarded.admin("acl", "add", "ada", "--allow", "AlterStream", "--stream", "weather")
    assert httpx.post(f"{guarded.url}/v1/tables", json=new, **ada).json()["owner"] == "ada"

    guarded.admin("acl", "remove", "ada", "--allow", "read", "--stream", "weather", "--yes")
    guarded.admin("publish", "weather", '{"temp":2}')
    assert "`ada` lacks `Subscribe`" in trouble(guarded, "own")
    assert guarded.try_admin("cluster", "health").returncode != 0
    guarded.admin("tables", "alter", "own", "--take-ownership")
    assert caught_up(guarded, "own")["owner"] == "ops"
    assert [row["temp"] for row in rows(guarded, "own", "ops:ops-secret")] == [1, 2]
    wait_until(lambda: guarded.try_admin("cluster", "health").returncode == 0, "health")


def test_a_table_waits_for_a_schema_that_its_owner_may_not_read(guarded):
    (guarded.directory / "schema").write_text(
        '{"type": "record", "name": "R", "fields": [{"name": "n", "type": "int"}]}'
    )
    guarded.admin("schemas", "put", "hidden-value", guarded.directory / "schema", "--type", "avro")
    guarded.admin("acl", "add", "ada", "--allow", "AlterStream", "--stream", "weather")
    ada, ops = ({"auth": (name, f"{name}-secret"), **PLAIN_HTTP} for name in ("ada", "ops"))
    httpx.patch(f"{guarded.url}/v1/tables/weather", json={"take_ownership": True}, **ada).raise_for_status()
    httpx.post(f"{guarded.url}/v1/streams/weather/publish/raw", content=b"\0\0\0\0\x01\x06", **ops).raise_for_status()

    assert "tables seek weather --partition 0 --to 2" in trouble(guarded)
    assert described(guarded)["rows"] == 1
    guarded.admin("acl", "add", "ada", "--allow", "read", "--stream", "hidden")
    assert caught_up(guarded)["undecoded_rows"] == 0
    assert [row["n"] for row in rows(guarded, credential=ADA)] == [None, 3]


def test_another_users_subject_with_the_same_schema_stops_no_table(guarded):
    old, new = (
        {"type": "record", "name": "R", "fields": fields}
        for fields in ([], [{"name": "n", "type": "int", "default": 0}])
    )
    for subject, schema in [("weather-value", new), ("hidden-value", old), ("hidden-value", new)]:
        (guarded.directory / "schema").write_text(json.dumps(schema))
        guarded.admin("schemas", "put", subject, guarded.directory / "schema", "--type", "avro")
    guarded.admin("acl", "add", "ada", "--allow", "AlterStream", "--stream", "weather")
    ada, ops = ({"auth": (name, f"{name}-secret"), **PLAIN_HTTP} for name in ("ada", "ops"))
    httpx.patch(f"{guarded.url}/v1/tables/weather", json={"take_ownership": True}, **ada).raise_for_status()
    httpx.post(f"{guarded.url}/v1/streams/weather/publish/raw", content=b"\0\0\0\0\x01\x06", **ops).raise_for_status()
    caught_up(guarded)
    assert [row["n"] for row in rows(guarded, credential=ADA)] == [None, 3]


def test_a_reader_gets_a_new_token_without_loading_the_table(guarded):
    table = pyiceberg(guarded, ADA).load_table("streams.weather")
    url = f"{guarded.url}/iceberg/{table.config['client.refresh-credentials-endpoint']}"
    [given] = httpx.get(url, auth=("ada", "ada-secret"), **PLAIN_HTTP).json()["storage-credentials"]
    assert given["prefix"] == table.location()
    assert int(given["config"]["s3.session-token-expires-at-ms"]) > 1000 * (time.time() + 3000)
    path = table.metadata_location.replace("s3:/", "/iceberg/files")
    assert status_of(guarded, path, given["config"]["s3.session-token"]) == 200
    assert httpx.get(url, **PLAIN_HTTP).status_code == 401


def test_a_table_reports_its_quota_and_goes_on_when_that_is_raised(server):
    publish(server, ({"n": n, "text": "x" * 200} for n in range(6000)))
    enforce(server)
    server.admin("quotas", "set", "user", "ops", "--fetch", "200B")
    create(server)
    wait_until(lambda: 0 < (described(server)["rows"] or 0) < 6000, "the first round")
    assert "quota" in trouble(server)
    server.admin("quotas", "set", "user", "ops", "--fetch", "100MB")
    assert caught_up(server)["rows"] == 6000


def test_describe_asks_for_a_login_once_rules_are_enforced(server):
    create(server)
    assert b"CLIENT_ID" not in server.admin("tables", "describe", "weather")
    enforce(server)
    assert b"CLIENT_ID" in server.admin("tables", "describe", "weather")
