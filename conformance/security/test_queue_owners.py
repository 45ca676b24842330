"""The owner of a queue has no connection, and still has only the rights that its store and the rules give it now."""

import json

from guarded import access
from server import run, wait_until
from test_ldap import BASE, change, element, replaced, slapd  # noqa: F401 - `slapd` is a fixture


def admin(server, *words):
    return server.admin("--local", server.directory / "data", *words)


def troubles(server):
    return " ".join(json.loads(admin(server, "queues", "describe", "billing", "--format", "json"))["troubles"])


def create_queue(server, user):
    command = [server.programs / "liftbridge-admin", "--address", server.grpc, "--user", user]
    environment = server.environment | {"LIFTBRIDGE_PASSWORD": f"{user}-secret"}
    run(*command, "queues", "create", "billing", "--streams", "orders", env=environment)


def test_an_owner_from_ldap_loses_its_rights_with_its_group_and_with_its_entry(slapd, start_server):  # noqa: F811
    settings = {"url": f"ldap://127.0.0.1:{slapd.port}", "base": BASE, "groups": "(member={dn})"}
    settings = {f"auth.ldap.{key}": text for key, text in settings.items()}
    server = start_server({"auth.stores": "agreed,ldap", "auth.revocation.time": "1s"} | settings)
    server.root().access.PutRole(access.PutRoleRequest(name="team", added=["group:staff"]))
    admin(server, "acl", "add", "role:team", "--allow", "all", "--stream", "*", "--group", "*")
    create_queue(server, "ada")
    server.kill()
    server.start()
    assert "ada" not in troubles(server)

    change(slapd, replaced("cn=staff", "member", f"uid=bob,{BASE}"))
    wait_until(lambda: "`ada` lacks `Subscribe` on `orders`" in troubles(server), "the loss of the group")
    admin(server, "queues", "give", "billing", "--to", "bob")
    assert "lacks" not in troubles(server)
    change(slapd, element(0x4A, f"uid=bob,{BASE}".encode()))
    wait_until(lambda: "can no longer log in" in troubles(server), "the loss of the entry")
