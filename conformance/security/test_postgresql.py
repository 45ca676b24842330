"""Users in a real PostgreSQL, with the verifiers that it has made for its own roles."""

import os
import pwd
import shutil
import signal
import tempfile
from pathlib import Path

import httpx
import pytest

from certificates import write_certificates
from guarded import WRONG_PASSWORD, basic, refusal
from parts import Part, free_port
from server import run

SETUP = """
CREATE ROLE lift LOGIN PASSWORD 'lift-secret';
CREATE ROLE ada PASSWORD 'ada-secret';
CREATE ROLE bob PASSWORD 'bob-secret';
CREATE ROLE "o'neil" PASSWORD 'o''neil-secret';
CREATE TABLE users AS SELECT rolname::text AS name, rolpassword AS verifier FROM pg_authid WHERE NOT rolcanlogin;
GRANT SELECT, DELETE ON users TO lift;
"""


@pytest.fixture
def postgres(find_program, cleanup, tmp_path):
    programs, port = find_program("initdb").parent, free_port(cleanup)
    # PostgreSQL does not run as root, and another user cannot enter pytest's directories.
    data = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="liftbridge-postgres-")))
    options = {"cwd": data, "env": {"LC_ALL": "C"}}
    write_certificates(tmp_path, ["database"])
    if os.geteuid() == 0:
        nobody = pwd.getpwnam("nobody")
        shutil.chown(data, nobody.pw_uid, nobody.pw_gid)
        options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
    run(programs / "initdb", "--no-sync", "--auth-host=scram-sha-256", "--auth-local=reject", "-D", data, **options)
    alone = [programs / "postgres", "--single", "-F", "-D", data, "-c", "exit_on_error=on", "postgres"]
    run(*alone, input=SETUP.encode(), **options)
    for source, name in [("database.pem", "server.crt"), ("database.key", "server.key")]:
        run("sh", "-c", f"umask 077 && cat >{name}", input=(tmp_path / source).read_bytes(), **options)
    command = [programs / "postgres", "-l", "-F", "-D", data, "-h", "127.0.0.1", "-p", str(port), "-k", ""]
    # With SIGTERM, PostgreSQL would wait for the server's idle connections.
    postgres = Part(cleanup, command, tmp_path / "postgres.log", "is ready to accept", signal.SIGINT, **options)
    postgres.url = f"postgres://lift:lift-secret@127.0.0.1:{port}/postgres"
    return postgres


@pytest.fixture
def server(postgres, start_server):
    query = "SELECT verifier FROM users WHERE name = $1"
    server = start_server({"auth.stores": "agreed,sql", "auth.sql.url": postgres.url, "auth.sql.query": query})
    server.allow("read,write", name="ada", stream={"name": "orders"})
    return server


def test_verifiers_of_pg_authid_log_in_by_scram_and_basic(server):
    for name in ["ada", "o'neil"]:
        for authorization in [server.scram("SCRAM-SHA-256", name, f"{name}-secret"), basic(name)]:
            who = server.client(authorization).who()
            assert (who.name, who.source) == (name, "sql")
    wrong = f"UNAUTHENTICATED: {WRONG_PASSWORD}"
    assert refusal(server.scram, "SCRAM-SHA-256", "ada", "wrong").startswith(wrong)
    # PostgreSQL has no verifier for this hash.
    assert refusal(server.scram, "SCRAM-SHA-512", "ada", "ada-secret").startswith(wrong)
    assert refusal(server.client(basic("x' OR name = 'ada", "ada-secret")).who).startswith(wrong)


def test_without_the_database_logins_fail_and_clients_that_are_logged_in_go_on(server, postgres):
    ada = server.client(server.scram("SCRAM-SHA-256", "ada", "ada-secret"))
    messages = ada.subscribe()
    postgres.stop()
    assert refusal(server.scram, "SCRAM-SHA-256", "bob", "bob-secret").startswith("UNAVAILABLE")
    assert refusal(server.client(basic("bob")).who).startswith("UNAVAILABLE")
    assert ada.publish() == next(messages).offset == 0
    postgres.start()
    assert server.client(basic("bob")).who().name == "bob"


def test_a_url_may_require_channel_binding(postgres, start_server, tmp_path):
    settings = {"url": f"{postgres.url}?channel_binding=require", "ca": tmp_path / "ca.pem"}
    settings["query"] = "SELECT verifier FROM users WHERE name = $1"
    server = start_server({"auth.stores": "agreed,sql"} | {f"auth.sql.{key}": it for key, it in settings.items()})
    assert server.client(basic("ada")).who().name == "ada"


def test_a_removed_user_loses_its_calls_its_token_and_the_console(postgres, start_server, find_program):
    settings = {"auth.sql.url": postgres.url, "auth.sql.query": "SELECT verifier FROM users WHERE name = $1"}
    server = start_server({"auth.stores": "agreed,sql", "auth.revocation.time": "1s"} | settings)
    for name in ["ada", "bob"]:
        server.allow("read,write", name=name, stream={"name": "orders"})
    token = server.scram("SCRAM-SHA-256", "ada", "ada-secret")
    ada, bob = server.client(token).subscribe(), server.client(basic("bob")).subscribe()
    headers = {"origin": f"http://{server.http}", "content-type": "application/json"}
    with httpx.Client(base_url=f"http://{server.http}/console/api/", headers=headers, trust_env=False) as console:
        console.post("login", json={"name": "ada", "secret": "ada-secret"}).raise_for_status()
        console.post("renew").raise_for_status()
        run(find_program("initdb").parent / "psql", postgres.url, "-c", "DELETE FROM users WHERE name = 'ada'")
        assert refusal(next, ada).startswith("UNAUTHENTICATED: the login has ended")
        assert console.post("renew").status_code == 401
    assert refusal(server.client(token).who).startswith("UNAUTHENTICATED: the login has ended")
    assert server.root().publish() == next(bob).offset
