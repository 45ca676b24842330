"""A link takes up new passwords, tokens and certificates without a command."""

import shutil
from functools import partial

import pytest
from certificates import write_certificates
from server import run, wait_until
from sites import link, status, wait_for_state

ROOT = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}


@pytest.fixture
def folder(tmp_path):
    """The files of the link `eu`."""
    path = tmp_path / "links/eu"
    path.mkdir(parents=True)
    return path


def as_user(server, user, password, *words, **more):
    login = {"LIFTBRIDGE_USER": user, "LIFTBRIDGE_PASSWORD": password}
    program = server.programs / "liftbridge-admin"
    return run(program, "--address", server.grpc, *words, env=server.environment | login, **more)


def set_password(eu, command, password):
    as_user(eu, "root", "root-secret", "users", command, "link", input=password.encode())


def source_with_logins(new_server):
    eu = new_server(ROOT)
    eu.start()
    eu.environment |= {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
    set_password(eu, "add", "first-password")
    eu.admin("acl", "add", "link", "--allow", "Subscribe", "--stream", "orders")
    return eu


def mirror_of(eu, new_server, folder):
    us = new_server({"links.directory": folder.parent})
    us.start()
    eu.admin("streams", "create", "orders")
    link(us, "eu", [eu])
    us.admin("links", "mirror", "eu", "orders")
    wait_for_state(us, "copying")
    return us


def assert_copies(eu, us, value):
    eu.admin("publish", "orders", value, "--ack", "all")
    wait_until(lambda: value in us.values("orders"), f"the copy of `{value}`")


def wait_for_refusal(us, cause):
    def is_refused():
        rows = status(us) + status(us, "")
        return all(row["state"] == "refused" and cause in row["detail"] for row in rows)

    wait_until(is_refused, f"a refusal with `{cause}`")


def test_a_password_can_change_in_either_cluster_first(new_server, folder):
    eu = source_with_logins(new_server)
    (folder / "login").write_text("link:first-password\n")
    us = mirror_of(eu, new_server, folder)

    set_password(eu, "passwd", "second-password")
    wait_for_refusal(us, "the password is wrong")
    (folder / "login").write_text("link:second-password \n")
    wait_for_refusal(us, "ends in a blank")
    (folder / "login").write_bytes(b"\xef\xbb\xbf\r\nlink:second-password\r\n  \r\n")
    assert_copies(eu, us, "the source was first")

    (folder / "login").write_text("link:third-password")
    wait_for_state(us, "refused", "")
    assert_copies(eu, us, "the old login still works")
    set_password(eu, "passwd", "third-password")
    assert_copies(eu, us, "the file was first")

    set_password(eu, "passwd", "third-password")
    assert_copies(eu, us, "the same password again")
    wait_for_state(us, "connected", "")


def test_a_token_replaces_a_login_that_still_works_and_one_that_has_ended(new_server, folder):
    eu = source_with_logins(new_server)
    (folder / "login").write_text("link:first-password")
    us = mirror_of(eu, new_server, folder)

    (folder / "token").write_bytes(as_user(eu, "link", "first-password", "login"))
    (folder / "login").unlink()
    wait_until(lambda: status(us)[0]["restarts"] > 0, "a new call")
    assert_copies(eu, us, "first token")

    set_password(eu, "passwd", "second-password")
    wait_for_state(us, "refused")
    (folder / "token").write_bytes(as_user(eu, "link", "second-password", "login"))
    assert_copies(eu, us, "second token")


def test_an_untrusted_certificate_is_a_refusal_until_the_files_are_new(new_server, folder, tmp_path):
    def install_client_certificate():
        shutil.copy(tmp_path / "client.pem", folder / "cert.pem")
        shutil.copy(tmp_path / "client.key", folder / "key.pem")

    write_certificates(tmp_path, ["server", "client"])
    settings = {"tls.cert": tmp_path / "server.pem", "tls.key": tmp_path / "server.key"}
    eu = new_server(settings | {"tls.client.auth.enabled": "true", "tls.client.auth.ca": tmp_path / "ca.pem"})
    eu.start()
    identity = ["--tls-cert", tmp_path / "client.pem", "--tls-key", tmp_path / "client.key"]
    eu.admin = partial(eu.admin, "--tls-ca", tmp_path / "ca.pem", *identity)
    shutil.copy(tmp_path / "ca.pem", folder)
    install_client_certificate()
    us = mirror_of(eu, new_server, folder)

    eu.stop()
    write_certificates(tmp_path, ["server", "client"])
    eu.start()
    wait_for_refusal(us, "authority")
    shutil.copy(tmp_path / "ca.pem", folder)
    wait_for_refusal(us, "the other end")
    install_client_certificate()
    assert_copies(eu, us, "new certificates")
