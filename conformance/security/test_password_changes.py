"""A password changes while programs with the old one still run."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from guarded import WRONG_PASSWORD, basic, refusal
from parts import free_port
from server import run

HASHES = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
REFUSED = f"UNAUTHENTICATED: {WRONG_PASSWORD}"


def users(server, *arguments, password=""):
    command = [server.programs / "liftbridge-admin", "--local", server.directory / "data", "users", *arguments]
    return run(*command, input=password.encode()).decode()


def retry(server, name, passwords):
    """Fails more often than a name and an address may. The logins run together, because each answer is delayed."""
    logins = [(mechanism, name, password) for mechanism in HASHES for password in passwords]
    logins *= 24 // len(logins)
    with ThreadPoolExecutor(len(logins)) as pool:
        assert all(it.startswith(REFUSED) for it in pool.map(lambda login: refusal(server.scram, *login), logins))


def logs_in(server, password):
    """The ways to log in as `ada` all work."""
    authorizations = [basic("ada", password), *(server.scram(mechanism, "ada", password) for mechanism in HASHES)]
    return all(server.client(it).who().name == "ada" for it in authorizations)


def test_former_passwords_lock_nobody_out_on_another_server_after_its_restart(new_server, cleanup):
    first, second = new_server(), new_server()
    peers = [f"127.0.0.1:{free_port(cleanup)}" for _ in range(2)]
    flags = ["--id", "b", "--cluster-listen", peers[1]]
    first.start("--id", "a", "--cluster-listen", peers[0])
    second.start(*flags, "--join", peers[0])
    first.add_user("ada")
    users(first, "passwd", "ada", password="second-secret")
    # The user changes its password itself.
    own = {"LIFTBRIDGE_USER": "ada", "LIFTBRIDGE_PASSWORD": "second-secret"}
    run(first.programs / "liftbridge-admin", "--address", first.grpc, "users", "passwd", env=own, input=b"third-secret")
    second.stop()
    second.start(*flags)
    retry(second, "ada", ["ada-secret", "second-secret"])
    assert logs_in(second, "third-secret")
    second.audited(call="Login", user="ada", reason="a former password")


def test_a_removed_user_locks_nobody_out_but_guesses_do(start_server):
    server = start_server()
    server.add_user("ada")
    users(server, "remove", "ada")
    retry(server, "ada", ["ada-secret"])
    users(server, "add", "ada", password="new-secret")
    assert logs_in(server, "new-secret")
    retry(server, "ada", ["guess"])
    assert refusal(server.scram, HASHES[0], "ada", "new-secret").startswith(REFUSED)


@pytest.mark.parametrize("end", ["command", "time"])
def test_both_passwords_work_until_the_overlap_ends(start_server, end):
    server = start_server()
    server.add_user("ada")
    server.allow("read,write", name="ada", stream={"name": "orders"})
    by_token = server.client(server.scram(HASHES[0], "ada", "ada-secret"))
    subscriptions = [client.subscribe() for client in [by_token, server.client(basic("ada"))]]
    users(server, "passwd", "ada", "--overlap", "10m", password="new-secret")
    assert "OLD PASSWORD UNTIL" in users(server, "list")
    assert logs_in(server, "ada-secret") and logs_in(server, "new-secret")
    new = server.client(basic("ada", "new-secret")).subscribe()
    assert by_token.publish() == 0 and [next(it).value for it in subscriptions] == [b"value"] * 2
    server.audited(call="RotatePassword", after="ada with a new password, and with the old one for 600 s")
    server.audited(call="Login", outcome="ok", reason="the old password of an overlap")

    if end == "command":
        users(server, "end-overlap", "ada")
    else:
        users(server, "passwd", "ada", "--overlap", "1s", password="new-secret")
    for subscription in subscriptions:
        with pytest.raises(grpc.RpcError) as raised:
            next(subscription)
        assert raised.value.code() == grpc.StatusCode.UNAUTHENTICATED
    server.audited(call="EndOverlap", after="ada without its old password")
    assert "OLD PASSWORD UNTIL" not in users(server, "list")
    assert refusal(server.scram, HASHES[1], "ada", "ada-secret").startswith(REFUSED)
    assert refusal(server.client(basic("ada")).who).startswith(REFUSED)
    assert refusal(by_token.who).startswith("UNAUTHENTICATED")
    assert server.client(basic("ada", "new-secret")).publish() == 1
    assert [next(new).offset for _ in range(2)] == [0, 1]
