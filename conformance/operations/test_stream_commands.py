"""The list of streams, a repeated `streams create`, and the completion of stream names."""

import os

import pytest
from server import run, wait_until


def counts(server):
    return {row["name"]: row["messages"] for row in server.shown("streams", "list") if row["name"][0] != "_"}


def test_the_list_counts_the_messages_of_all_servers_or_says_unknown(new_cluster, tmp_path):
    a, _, c = new_cluster().start()
    (tmp_path / "orders").write_text("tea\n" * 9)
    a.admin("streams", "create", "empty")
    a.admin("streams", "create", "orders", "--partitions", "3", "--replication-factor", "1")
    a.admin("publish", "orders", "--file", tmp_path / "orders", "--round-robin")
    a.admin("streams", "truncate", "orders", "--before", "1", "--partition", "0", "--yes")
    assert counts(a) == {"empty": 0, "orders": 8}

    wait_until(lambda: a.shown("streams", "list")[0]["name"] == "__cursors", "the released order in JSON")
    names = [line.split()[0] for line in a.admin("streams", "list").decode().splitlines()]
    assert names[:4] == ["STREAM", "empty", "orders", "__cursors"]
    c.kill()
    assert counts(a)["orders"] is None


def test_if_not_exists_leaves_an_existing_stream_as_it_is(server):
    assert server.shown("streams", "create", "orders", "--if-not-exists")["created"] == "orders"
    assert server.shown("streams", "create", "orders", "--if-not-exists", "--partitions", "2") == {"exists": "orders"}
    too_many = ["--if-not-exists", "--replication-factor", "5"]
    assert server.shown("streams", "create", "orders", *too_many) == {"exists": "orders"}
    assert server.try_admin("streams", "create", "returns", *too_many).returncode == 1
    assert len(server.shown("streams", "describe", "orders")["partitions"]) == 1
    assert server.try_admin("streams", "create", "orders").returncode == 1


@pytest.mark.parametrize("program", ["liftbridge-admin", "liftbridge admin"])
def test_bash_completes_the_streams_of_the_addressed_server(server, program):
    for name in ["eu:prices", "orders", "returns"]:
        server.admin("streams", "create", name)

    def offered(words):
        script = f"""
            PATH='{os.environ["LIFTBRIDGE_PROGRAMS"]}':$PATH
            source <({program} completions bash)
            COMP_LINE='{program} --address {server.grpc} {words}'
            COMP_POINT=${{#COMP_LINE}}
            compopt() {{ echo no-files; }}
            $(complete -p | grep -o '_liftbridge[a-z_]*') {program.split()[0]} "${{COMP_LINE##*[ :\\"]}}"
            echo "${{COMPREPLY[*]}}"
        """
        return run("bash", "--norc", "-c", script).decode().split()

    assert offered("subscribe ") == ["no-files", "eu:prices", "orders", "returns", "weather"]
    assert offered("subscribe eu:p") == ["no-files", "prices"]
    assert offered('subscribe "ord') == ["no-files", "orders"]
    assert offered("subscribe unknown") == ["no-files"]
    assert offered("groups seek billing --stream ret") == ["no-files", "returns"]
    assert offered("queues create billing --streams orders,ret") == ["no-files", "orders,returns"]
    assert "no-files" not in offered("publish orders --file ")


def test_a_user_without_a_right_gets_no_figures_and_one_refusal(new_server):
    server = new_server(settings={"auth.required": "true", "cursors.stream.partitions": 3})
    server.start()
    server.environment["LIFTBRIDGE_PASSWORD"] = "a password of ada"
    password = server.directory / "password"
    password.write_text(server.environment["LIFTBRIDGE_PASSWORD"])
    local = [server.programs / "liftbridge-admin", "--local", server.directory / "data"]
    run(*local, "users", "add", "ada", "--new-password-file", password, env=server.environment)
    run(*local, "acl", "add", "ada", "--allow", "read", "--stream", "orders", env=server.environment)
    run(*local, "streams", "create", "orders", env=server.environment)

    def listed():
        return {row["name"]: row["messages"] for row in server.shown("--user", "ada", "streams", "list")}

    wait_until(lambda: "__cursors" in listed(), "the internal stream")
    assert listed() == {"__cursors": None, "orders": 0}
    refused = server.try_admin("--user", "ada", "subscribe", "__cursors")
    assert refused.returncode == 1 and refused.stderr.count("error:") == refused.stderr.count("not authorized") == 1


def test_publish_warns_of_indented_json_and_of_a_mixed_column(server, tmp_path):
    def publish(text, *flags):
        (tmp_path / "input").write_text(text, encoding="utf-8-sig", newline="\r\n")
        done = server.try_admin("publish", "orders", "--file", tmp_path / "input", *flags)
        assert done.returncode == 0, done.stderr
        return done.stderr

    server.create("orders")
    assert "`jq -c '.[]' FILE`" in publish('[\n  {"id": 1}\n]\n')
    assert counts(server)["orders"] == 3
    assert "warning" not in publish('{"id": 1}\n[2]\n')
    addresses = "city,zip\nLA,90210\nBoston,01234\n"
    told = publish(addresses, "--csv", "--json-rows")
    assert "types of the columns: city: text, zip: mixed" in told and "`--types zip:text`" in told
    assert "warning" not in publish(addresses, "--csv", "--json-rows", "--types", "zip:text")
    assert "types" not in publish(addresses, "--csv")
