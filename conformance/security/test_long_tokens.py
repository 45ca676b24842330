"""Users with many groups, at every listener."""

import json
import signal
import socket
import struct
import subprocess
from base64 import b64encode

import grpc
import httpx
import pytest
from guarded import access, basic
from parts import Part, free_port
from server import DEADLINE, run
from test_ldap import BASE, CONFIGURATION, USER, wait_for_port
from test_oidc import Issuer

MESSAGES = "/v1/streams/orders/messages"
GUIDS = [f"{number:08}-0000-4000-8000-000000000000" for number in range(256)]


class Listeners:
    """Each method shows a token at one listener, and returns the text of the refusal or `None`."""

    def __init__(self, start_server, cleanup, settings, group):
        self.kafka_port, self.nats_port = free_port(cleanup), free_port(cleanup)
        listeners = {"kafka.listen": f"127.0.0.1:{self.kafka_port}", "nats.listen": f"127.0.0.1:{self.nats_port}"}
        self.server = start_server(settings | listeners | {"nats.embedded": "true"})
        self.server.root().access.PutRole(access.PutRoleRequest(name="readers", added=[f"group:{group}"]))
        self.server.allow("read", role="readers", stream={"name": "orders"})
        url, headers = self.server.url, {"Origin": self.server.url}
        self.web = cleanup.enter_context(httpx.Client(base_url=url, headers=headers, timeout=DEADLINE, trust_env=False))
        self.api = cleanup.enter_context(httpx.Client(base_url=url, timeout=DEADLINE, trust_env=False))

    def answers(self, token):
        listeners = [self.grpc, self.header, self.url, self.websocket, self.console, self.nats, self.kafka, self.admin]
        return {listener.__name__: listener(token) for listener in listeners}

    def grpc(self, token):
        try:
            self.server.client(f"Bearer {token}").subscribe().cancel()
        except grpc.RpcError as error:
            return error.details()
        return None

    def read(self, query="", **headers):
        answer = self.api.get(MESSAGES + query, headers=headers)
        return None if answer.status_code == 200 else answer.text

    def header(self, token):
        return self.read(Authorization=f"Bearer {token}")

    def url(self, token):
        return self.read(f"?access_token={token}")

    def websocket(self, token):
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
        upgrade |= {"Sec-WebSocket-Key": b64encode(bytes(16)).decode(), "Sec-WebSocket-Protocol": "liftbridge.v1"}
        with self.api.stream("GET", f"{MESSAGES}?access_token={token}", headers=upgrade) as answer:
            # A refusal comes after the upgrade. The header of a frame has up to 4 bytes, and each frame is an object.
            assert answer.status_code == 101
            link = answer.extensions["network_stream"]
            frame = link.read(4096, DEADLINE)
            while b"}" not in frame[4:]:
                frame += link.read(4096, DEADLINE) or b"}"
        return None if b'{"next"' in frame else frame.decode(errors="replace")

    def console(self, secret, name=""):
        answer = self.web.post("/console/api/login", json={"name": name, "secret": secret})
        if answer.status_code != 200:
            return answer.text
        # A browser drops a longer cookie.
        assert all(len(cookie) <= 4096 for cookie in answer.headers.get_list("set-cookie"))
        answer = self.web.get("/console/api/v1/streams/orders")
        return None if answer.status_code == 200 else answer.text

    def nats(self, token):
        with socket.create_connection(("127.0.0.1", self.nats_port), DEADLINE) as link, link.makefile("rb") as lines:
            lines.readline()
            link.sendall(f"CONNECT {json.dumps({'auth_token': token, 'verbose': False})}\r\nPING\r\n".encode())
            line = lines.readline().decode()
        return None if line == "PONG\r\n" else line

    def kafka(self, token):
        message = f"n,,\x01auth=Bearer {token}\x01\x01".encode()
        handshake = struct.pack(">hhihh11s", 17, 1, 1, -1, 11, b"OAUTHBEARER")
        authenticate = struct.pack(">hhihi", 36, 0, 2, -1, len(message)) + message
        with socket.create_connection(("127.0.0.1", self.kafka_port), DEADLINE) as link, link.makefile("rb") as frames:
            for request in [handshake, authenticate]:
                link.sendall(struct.pack(">i", len(request)) + request)
                answer = frames.read(int.from_bytes(frames.read(4)))
        return None if answer[4:6] == b"\0\0" else answer[8:].decode(errors="replace")

    def admin(self, token):
        command = [self.server.programs / "liftbridge-admin", "--address", self.server.grpc, "subscribe", "orders"]
        environment = self.server.environment | {"LIFTBRIDGE_TOKEN": token}
        ran = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=DEADLINE, check=False)
        return ran.stderr if ran.returncode else None


def test_every_listener_takes_256_groups_and_says_why_it_refuses_a_token(start_server, cleanup, tmp_path):
    issuer = Issuer(cleanup, tmp_path, 3600)
    settings = {"auth.oidc.issuer": issuer.url, "auth.oidc.audience": "liftbridge", "auth.oidc.groups": "groups"}
    listeners = Listeners(start_server, cleanup, settings | {"auth.stores": "agreed,oidc"}, GUIDS[-1])

    def answers(**claims):
        issuer.http.put("/users/bob", json=claims).raise_for_status()
        return listeners.answers(issuer.token("bob"))

    # This token has nearly 32 KiB.
    assert not any((got := answers(groups=GUIDS, padding="x" * 13_000)).values()), got
    for claims, reason in [
        ({"groups": GUIDS, "padding": "x" * 16_000}, "the token is too long"),
        ({"_claim_names": {"groups": "src1"}}, "use app roles"),
    ]:
        got = answers(**claims)
        assert all(reason in (answer or "") for answer in got.values()), got


@pytest.fixture
def directory_port(find_program, cleanup, tmp_path):
    """A directory in which ada has 256 groups, whose names are as long as Active Directory allows."""
    program, configuration, port = find_program("slapd"), tmp_path / "slapd.conf", free_port(cleanup)
    configuration.write_text(CONFIGURATION.format(base=BASE, directory=tmp_path) + "dbnosync\n")
    group = "dn: cn={0:064},{1}\nobjectClass: groupOfNames\ncn: {0:064}\nmember: uid=ada,{1}\n"
    entries = [f"dn: {BASE}\nobjectClass: domain\ndc: example\n", USER.format("ada", BASE)]
    entries += [group.format(number, BASE) for number in range(256)]
    run(program, "-T", "add", "-q", "-f", configuration, input="\n".join(entries).encode())
    command = [program, "-d", "none", "-f", configuration, "-h", f"ldap://127.0.0.1:{port}"]
    Part(cleanup, command, tmp_path / "slapd.log", "slapd starting", signal.SIGTERM)
    wait_for_port(port)
    return port


def test_the_clusters_token_for_a_user_with_256_groups_works_at_every_listener(start_server, cleanup, directory_port):
    ldap = {"url": f"ldap://127.0.0.1:{directory_port}", "base": BASE, "groups": "(member={dn})"}
    ldap |= {"bind.dn": f"cn=search,{BASE}", "bind.password": "search-secret"}
    settings = {f"auth.ldap.{key}": text for key, text in ldap.items()} | {"auth.stores": "agreed,ldap"}
    listeners = Listeners(start_server, cleanup, settings, f"{255:064}")

    answer = listeners.api.post("/v1/auth/token", headers={"Authorization": basic("ada")})
    assert not any((got := listeners.answers(answer.json()["token"])).values()), got
    assert listeners.console("ada-secret", name="ada") is None
    assert listeners.web.post("/console/api/renew", json={}).status_code == 200
    assert listeners.web.get("/console/api/session").json()["name"] == "ada"
    listeners.web.post("/console/api/logout", json={})
    assert not listeners.web.cookies
