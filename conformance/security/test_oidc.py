"""Tokens of oidc-provider-mock."""

import hmac
import json
import signal
import sys
import time
from base64 import urlsafe_b64encode

import grpc
import httpx
import pytest
from joserfc.jwk import RSAKey

from guarded import Client, access, refusal
from parts import Part, free_port
from server import DEADLINE, wait_until

# The server asks the issuer for its keys at most once in so many seconds.
KEYS_INTERVAL = 30


class Issuer(Part):
    """It has a new key after each start."""

    def __init__(self, cleanup, directory, token_seconds):
        port = free_port(cleanup)
        self.url = f"http://127.0.0.1:{port}"
        self.http = cleanup.enter_context(httpx.Client(base_url=self.url, timeout=DEADLINE, trust_env=False))
        command = [sys.executable, "-m", "oidc_provider_mock", f"--port={port}", f"--token-max-age={token_seconds}"]
        command += ["--user-claims", json.dumps({"sub": "ada", "groups": ["staff"]})]
        super().__init__(cleanup, command, directory / "issuer.log", "Uvicorn running", signal.SIGKILL)

    def token(self, user="ada", audience="liftbridge"):
        """The ID token of a login by authorization code. The test does not follow the redirect."""
        back = {"redirect_uri": f"{self.url}/unused"}
        query = back | {"client_id": audience, "response_type": "code", "scope": "openid profile"}
        redirect = self.http.post("/oauth2/authorize", params=query, data={"sub": user}).headers["location"]
        form = back | {"grant_type": "authorization_code", "code": httpx.URL(redirect).params["code"]}
        return self.http.post("/oauth2/token", data=form, auth=(audience, "unused")).json()["id_token"]

    def key_requests(self):
        return self.log.read_text().count("GET /jwks")


@pytest.fixture
def token_seconds():
    return 3600


@pytest.fixture
def issuer(cleanup, tmp_path, token_seconds):
    return Issuer(cleanup, tmp_path, token_seconds)


@pytest.fixture
def server(issuer, start_server):
    settings = {"auth.oidc.issuer": issuer.url, "auth.oidc.audience": "liftbridge", "auth.oidc.groups": "groups"}
    return start_server(settings | {"auth.stores": "agreed,oidc"})


def bearer(server, token):
    return server.client(f"Bearer {token}")


def encode(data):
    return urlsafe_b64encode(data).rstrip(b"=").decode()


def with_header(token, **header):
    """The signed part of a token with the same claims."""
    return f"{encode(json.dumps(header).encode())}.{token.split('.')[1]}"


def test_a_token_reads_streams_also_while_the_issuer_is_away(server, issuer):
    server.root().access.PutRole(access.PutRoleRequest(name="readers", added=["group:staff"]))
    server.allow("read", role="readers", stream={"name": "orders"})
    ada, named_root = bearer(server, issuer.token()), bearer(server, issuer.token("root"))
    assert (ada.who().name, ada.who().source, ada.who().roles) == ("oidc:ada", "oidc", ["readers"])
    messages = ada.subscribe()
    issuer.stop()
    assert server.root().publish() == next(messages).offset == 0
    assert refusal(ada.publish).startswith("PERMISSION_DENIED")
    # The server sees this token for the first time. The issuer cannot name a local superuser.
    assert (named_root.who().name, named_root.who().superuser) == ("oidc:root", False)


def test_the_first_login_fails_while_the_issuer_is_away(server, issuer):
    token = issuer.token()
    issuer.stop()
    assert refusal(bearer(server, token).who).startswith("UNAVAILABLE")


@pytest.mark.parametrize("token_seconds", [-60])
def test_an_expired_token_is_refused(server, issuer):
    assert refusal(bearer(server, issuer.token()).who) == "UNAUTHENTICATED: the token has expired"


def test_tokens_for_others_and_forged_tokens_are_refused(server, issuer):
    token, key, began = issuer.token(), issuer.http.get("/jwks").json()["keys"][0], time.monotonic()
    assert "another audience" in refusal(bearer(server, issuer.token(audience="other")).who)
    signed = with_header(token, alg="HS256", kid=key["kid"])
    signature = hmac.digest(RSAKey.import_key(key).as_pem(), signed.encode(), "sha256")
    for forged in [with_header(token, alg="none") + ".", f"{signed}.{encode(signature)}"]:
        assert refusal(bearer(server, forged).who).startswith("UNAUTHENTICATED")
    channel = server.channel()
    for number in range(1000):
        unknown = f"{with_header(token, alg='RS256', kid=f'key-{number}')}.{token.split('.')[2]}"
        assert refusal(Client(channel, f"Bearer {unknown}").who).startswith("UNAUTHENTICATED")
    # One request was the test's own.
    assert 2 <= issuer.key_requests() <= 2 + (time.monotonic() - began) // KEYS_INTERVAL
    assert bearer(server, token).who().name == "oidc:ada"


@pytest.mark.skipif("not config.getoption('--full')", reason="LEFT OUT: it takes 30 s, and runs with --full")
def test_a_new_key_of_the_issuer_replaces_the_old_one(server, issuer):
    used, unused = issuer.token(), issuer.token("bob")
    assert bearer(server, used).who().name == "oidc:ada"
    issuer.stop()
    issuer.start()
    ada = bearer(server, issuer.token())

    def is_accepted():
        try:
            return ada.who()
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.UNAUTHENTICATED

    wait_until(is_accepted, "the server to read the new key")
    assert issuer.key_requests() == 2
    assert refusal(bearer(server, unused).who).startswith("UNAUTHENTICATED")
