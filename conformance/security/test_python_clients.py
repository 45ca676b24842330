"""scramp and python-liftbridge log in."""

import fcntl
import socket
from contextlib import suppress
from ipaddress import ip_address

import grpc
import pytest
from python_liftbridge import Lift, Message, Stream
from python_liftbridge.api_pb2_grpc import APIStub

from guarded import WRONG_PASSWORD, Authorization, access, basic, refusal, services
from parts import Relay, free_port
from server import DEADLINE

HASHES = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
# Linux's request for the IPv4 address of an interface.
SIOCGIFADDR = 0x8915


def with_ada(server):
    server.add_user("ada")
    server.allow("read,write", name="ada", stream={"name": "orders"})
    return server


def lift(cleanup, address, **options):
    """python-liftbridge has no setting for credentials, but its stub is a public field."""
    client = Lift(address, timeout=DEADLINE, **options)
    cleanup.callback(client.close)
    client.stub = APIStub(grpc.intercept_channel(client.channel, Authorization(basic("ada"))))
    return client


def own_address():
    """An IPv4 address of this machine that is not loopback."""
    with socket.socket() as probe:
        for _, name in socket.if_nameindex():
            with suppress(OSError):
                address = ip_address(fcntl.ioctl(probe, SIOCGIFADDR, name.encode().ljust(40, b"\0"))[20:24])
                if not address.is_loopback:
                    return str(address)
    pytest.skip("LEFT OUT: this machine has only loopback addresses")


@pytest.mark.parametrize("mechanism", HASHES)
def test_scramp_gets_a_token_only_with_the_right_password(start_server, mechanism):
    server = with_ada(start_server(tls="server"))
    ada = server.client(server.scram(mechanism, "ada", "ada-secret"))
    assert (ada.who().name, ada.who().source, ada.publish()) == ("ada", "agreed", 0)
    assert refusal(ada.publish, "secret").startswith("PERMISSION_DENIED")
    # The server has derived the verifiers of this user itself.
    assert server.client(server.scram(mechanism, "root", "root-secret")).who().superuser
    wrong = refusal(server.scram, mechanism, "ada", "wrong")
    assert wrong.startswith(f"UNAUTHENTICATED: {WRONG_PASSWORD}")
    assert refusal(server.scram, mechanism, "eve", "wrong") == wrong
    binding = ("tls-server-end-point", bytes(32))
    assert "mechanism" in refusal(server.scram, f"{mechanism}-PLUS", "ada", "ada-secret", binding)
    # A client that could bind says so with `y`. That is correct, because the server offers no binding.
    assert server.client(server.scram(mechanism, "ada", "ada-secret", binding)).who().name == "ada"


def test_a_token_works_on_all_servers_after_its_issuer_was_killed(new_server, cleanup):
    servers, peers = [new_server() for _ in range(3)], [f"127.0.0.1:{free_port(cleanup)}" for _ in range(3)]
    flags = [["--id", name, "--cluster-listen", peer] for name, peer in zip("abc", peers)]
    servers[0].start(*flags[0])
    for server, own in zip(servers[1:], flags[1:]):
        server.start(*own, "--join", peers[0])
    servers[0].add_user("ada")
    issuer = servers[2]
    tokens = [issuer.scram(mechanism, "ada", "ada-secret") for mechanism in HASHES]
    issuer.kill()
    assert [server.client(token).who().name for server in servers[:2] for token in tokens] == ["ada"] * 4
    issuer.start(*flags[2])
    # The issuer now has a new key. The old one must stay beside it.
    tokens.append(issuer.scram(HASHES[0], "ada", "ada-secret"))
    assert [server.client(token).who().name for server in servers for token in tokens] == ["ada"] * 9


def test_python_liftbridge_publishes_and_reads_over_tls(start_server, certificates, cleanup):
    server = with_ada(start_server(tls="server"))
    client = lift(cleanup, server.grpc, tls_cert=certificates / "ca.pem")
    assert client.publish(Message("hello", stream="orders").ack_policy_all()).ack.stream == "orders"
    messages = client.subscribe(Stream("orders", "orders").start_at_earliest_received())
    # The client passes on the empty message with which each subscription begins.
    assert [next(messages).value, next(messages).value] == [b"", b"hello"]
    # The client's own handler of errors fails on a code that it does not know. The refusal is the context.
    with pytest.raises(IndexError) as raised:
        client.publish(Message("hello", stream="secret").ack_policy_all())
    assert raised.value.__context__.code() == grpc.StatusCode.PERMISSION_DENIED


def test_credentials_without_tls_pass_only_from_loopback(start_server, cleanup):
    source = own_address()
    server = with_ada(start_server())
    # Only the source of the connection is the other address. Nothing listens outside of loopback.
    relay = Relay(cleanup, server.port, source)
    # The server remembers this login. That must not let the same password in from elsewhere.
    assert server.client(basic("ada")).publish() == 0
    with pytest.raises(IndexError) as raised:
        lift(cleanup, f"127.0.0.1:{relay.port}").publish(Message("hello", stream="orders").ack_policy_all())
    error = raised.value.__context__
    assert error.code() == grpc.StatusCode.UNAUTHENTICATED and "use TLS" in error.details()
    record = server.audited(call="Login", outcome="failed", user="ada")
    assert "without TLS" in record["reason"] and record["from"].startswith(f"{source}:") and not record.get("tls")
    assert server.client(basic("ada")).publish() == 1


def test_the_first_calls_of_a_connection_record_one_login(start_server):
    server = with_ada(start_server())
    # The Go client also begins with two calls at once.
    who, metadata = services.AuthStub(server.channel()).WhoAmI, [("authorization", basic("ada"))]
    calls = [who.future(access.WhoAmIRequest(), DEADLINE, metadata) for _ in range(4)]
    assert [call.result().name for call in calls] == ["ada"] * 4
    server.stop()
    logins = [record for record in server.audit() if (record["call"], record.get("user")) == ("Login", "ada")]
    assert [record["count"] for record in logins] == [1]
