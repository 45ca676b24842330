"""Users of a real slapd."""

import signal
import socket
import struct

import pytest

from guarded import WRONG_PASSWORD, access, basic, refusal
from parts import Part, free_port
from server import run, wait_until

BASE = "dc=example,dc=org"
# With `bind_anon_dn`, a bind with a name and an empty password succeeds. `bind_anon_cred` is its counterpart.
CONFIGURATION = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
allow bind_anon_cred bind_anon_dn
database mdb
suffix {base}
rootdn cn=search,{base}
rootpw search-secret
directory {directory}
"""
USER = "dn: uid={0},{1}\nobjectClass: inetOrgPerson\nuid: {0}\ncn: {0}\nsn: {0}\nuserPassword: {0}-secret\n"
ENTRIES = [
    f"dn: {BASE}\nobjectClass: domain\ndc: example\n",
    USER.format("ada", BASE),
    USER.format("bob", BASE),
    f"dn: cn=staff,{BASE}\nobjectClass: groupOfNames\ncn: staff\nmember: uid=ada,{BASE}\n",
    f"dn: ou=teams,{BASE}\nobjectClass: organizationalUnit\nou: teams\n",
    USER.format("eve", BASE) + f"seeAlso: cn=red,ou=teams,{BASE}\nseeAlso: cn=admins,{BASE}\n",
    f"dn: cn=red,ou=teams,{BASE}\nobjectClass: groupOfNames\ncn: red\nmember: uid=eve,{BASE}\n",
    f"dn: cn=admins,{BASE}\nobjectClass: groupOfNames\ncn: admins\nmember: uid=eve,{BASE}\n",
]


@pytest.fixture
def slapd(find_program, cleanup, tmp_path):
    program, configuration, port = find_program("slapd"), tmp_path / "slapd.conf", free_port(cleanup)
    configuration.write_text(CONFIGURATION.format(base=BASE, directory=tmp_path))
    run(program, "-T", "add", "-f", configuration, input="\n".join(ENTRIES).encode())
    command = [program, "-d", "none", "-f", configuration, "-h", f"ldap://127.0.0.1:{port}"]
    slapd = Part(cleanup, command, tmp_path / "slapd.log", "slapd starting", signal.SIGTERM)
    slapd.port = port
    wait_for_port(port)
    return slapd


def wait_for_port(port):
    """slapd reports its start before it listens."""

    def is_open():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    wait_until(is_open, "the port of slapd")


@pytest.fixture
def server(slapd, start_server):
    settings = {"url": f"ldap://127.0.0.1:{slapd.port}", "base": BASE, "groups": "(member={dn})"}
    settings |= {"bind.dn": f"cn=search,{BASE}", "bind.password": "search-secret"}
    server = start_server({"auth.stores": "agreed,ldap"} | {f"auth.ldap.{key}": text for key, text in settings.items()})
    server.root().access.PutRole(access.PutRoleRequest(name="writers", added=["group:staff"]))
    server.allow("read,write", role="writers", stream={"name": "orders"})
    return server


def test_a_group_of_the_directory_gives_a_role(server):
    ada = server.client(basic("ada"))
    who = ada.who()
    assert (who.name, who.source, who.groups, who.roles, ada.publish()) == ("ada", "ldap", ["staff"], ["writers"], 0)
    assert refusal(server.client(basic("bob")).publish).startswith("PERMISSION_DENIED")
    server.audited(call="Login", outcome="ok", user="ada", by="ldap")


# `seeAlso` stands in for `memberOf`, which needs a module.
@pytest.mark.parametrize("groups", ["(member={dn})", "seeAlso"])
def test_only_the_groups_under_their_base_count(slapd, start_server, groups):
    settings = {"url": f"ldap://127.0.0.1:{slapd.port}", "base": BASE, "groups": groups, "groups.base": f"OU=Teams, {BASE}"}
    server = start_server({"auth.stores": "agreed,ldap"} | {f"auth.ldap.{key}": text for key, text in settings.items()})
    assert server.client(basic("eve")).who().groups == ["red"]


def test_wrong_and_empty_passwords_and_names_with_filters_are_refused(server):
    assert refusal(server.client(basic("ada", "wrong")).who).startswith(f"UNAUTHENTICATED: {WRONG_PASSWORD}")
    assert refusal(server.client(basic("ada", "")).who).startswith("UNAUTHENTICATED")
    for name in ["*)(uid=*", "ad*", "ada)(cn=ada"]:
        assert refusal(server.client(basic(name, "ada-secret")).who).startswith("UNAUTHENTICATED"), name


def test_without_slapd_logins_fail_and_clients_that_are_logged_in_go_on(server, slapd):
    ada = server.client(basic("ada"))
    messages = ada.subscribe()
    slapd.stop()
    assert refusal(server.client(basic("bob")).who).startswith("UNAVAILABLE")
    assert ada.publish() == next(messages).offset == 0
    slapd.start()
    wait_for_port(slapd.port)
    assert server.client(basic("bob")).who().name == "bob"


def change(slapd, operation):
    """Sends one operation of LDAP as the directory's administrator."""
    bind = element(0x60, element(2, b"\3"), element(4, f"cn=search,{BASE}".encode()), element(0x80, b"search-secret"))
    with socket.create_connection(("127.0.0.1", slapd.port)) as connection:
        for request in [bind, operation]:
            connection.sendall(element(0x30, element(2, b"\1"), request))
            assert b"\x0a\x01\x00" in connection.recv(1000), "the result is success"


def element(tag, *parts):
    return struct.pack(">BBH", tag, 0x82, sum(map(len, parts))) + b"".join(parts)


def replaced(entry, attribute, value):
    values = element(0x30, element(4, attribute.encode()), element(0x31, element(4, value.encode())))
    changes = element(0x30, element(0x30, element(10, b"\2"), values))
    return element(0x66, element(4, f"{entry},{BASE}".encode()), changes)


def test_running_calls_end_with_a_group_a_password_or_an_entry_and_with_nothing_else(slapd, start_server):
    settings = {"url": f"ldap://127.0.0.1:{slapd.port}", "base": BASE, "groups": "(member={dn})"}
    settings = {f"auth.ldap.{key}": text for key, text in settings.items()}
    server = start_server({"auth.stores": "agreed,ldap", "auth.revocation.time": "1s"} | settings)
    server.root().access.PutRole(access.PutRoleRequest(name="readers", added=["group:staff", "bob", "eve"]))
    server.allow("read", role="readers", stream={"name": "orders"})
    ada, bob, eve = (server.client(basic(name)).subscribe() for name in ["ada", "bob", "eve"])
    change(slapd, replaced("uid=bob", "sn", "Builder"))
    change(slapd, replaced("cn=staff", "member", f"uid=bob,{BASE}"))
    assert refusal(next, ada).startswith("PERMISSION_DENIED")
    change(slapd, element(0x4A, f"uid=eve,{BASE}".encode()))
    assert refusal(next, eve).startswith("UNAUTHENTICATED: the login has ended")
    assert server.root().publish() == next(bob).offset
    change(slapd, replaced("uid=bob", "userPassword", "other-secret"))
    assert refusal(next, bob).startswith("UNAUTHENTICATED: the login has ended")
    assert server.client(basic("bob", "other-secret")).who().groups == ["staff"]
