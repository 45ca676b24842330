"""The configuration check, reloads, logs, messages to systemd, and the commands `config` and `debug`."""

import json
import re
import signal
import socket
import subprocess
import tarfile
import time
from datetime import datetime

import pytest

from load import create_replicated
from server import DEADLINE, SECRET, run, wait_until

SHUTDOWN = """
shutdown:
  graceful: true
  timeout: 30s
  leadership.transfer.batch: 10
  leadership.transfer.delay: 100ms
"""
CONFIGURATION_MISTAKE = 78
MASTER_KEY = "c0ffee42" * 8
# Every call and every batch takes longer than this.
ALL_SLOW = {"logging.slow.requests": "1ns"}


def with_file(server, text):
    """Writes the configuration file of the server, and returns the flags that name it."""
    path = server.directory / "liftbridge.yaml"
    path.write_text(text)
    return "--config", path


def lines(server):
    """The whole lines of a log in JSON."""
    return [json.loads(line) for line in server.logged().split("\n")[:-1]]


def settings(server, *arguments):
    return {row["name"]: (row["value"], row["source"]) for row in server.shown("config", "show", *arguments)}


def test_a_valid_configuration_passes_the_check_and_nothing_is_written(new_server):
    server = new_server()

    checked = server.try_start("--check-config", *with_file(server, SHUTDOWN))

    assert (checked.returncode, checked.stdout) == (0, "the configuration is valid\n")
    assert [path.name for path in server.directory.iterdir()] == ["liftbridge.yaml"]


def test_the_check_runs_beside_the_server_whose_ports_and_directory_it_names(server):
    assert server.try_start("--check-config").returncode == 0


def test_the_check_lists_all_mistakes_and_a_start_the_first(new_server):
    server = new_server()
    flags = with_file(server, SHUTDOWN.replace("timeout", "timout") + "logging.level: loud\n")

    checked, started = server.try_start("--check-config", *flags), server.try_start(*flags)

    assert checked.returncode == started.returncode == CONFIGURATION_MISTAKE
    assert re.search(r"shutdown\.timout.*did you mean .shutdown\.timeout", checked.stderr)
    assert "`loud`" in checked.stderr
    assert (len(checked.stderr.splitlines()), len(started.stderr.splitlines())) == (2, 1)


@pytest.mark.parametrize(
    "setting",
    [
        "tls: {cert: MISSING, key: MISSING}",
        "auth: {stores: [file], file: MISSING}",
        "{streams.encryption: true, encryption.key.file: MISSING}",
    ],
)
def test_a_missing_file_is_a_mistake_for_the_check_and_for_a_start(new_server, setting):
    server = new_server()
    flags = with_file(server, setting.replace("MISSING", str(server.directory / "missing")))

    for outcome in (server.try_start("--check-config", *flags), server.try_start(*flags)):
        assert outcome.returncode == CONFIGURATION_MISTAKE and "/missing" in outcome.stderr


def test_a_failure_that_may_pass_has_code_1(server):
    second = server.try_start()

    assert second.returncode == 1 and "another directory" in second.stderr


def test_admin_is_also_a_word_of_the_one_program_and_delete_takes_both_forms(server):
    server.create("foo")

    command = [server.programs / "liftbridge", "admin", "--address", server.grpc]
    run(*command, "streams", "delete", "--name", "foo", env=server.environment)
    server.admin("streams", "delete", "weather")

    assert [stream["name"] for stream in server.shown("streams", "list") if stream["name"][0] != "_"] == []


def reload(server, text):
    """Changes the file, and returns what the server logs until it has read it."""
    start, timestamp = len(server.logged()), "liftbridge_config_reload_timestamp_seconds"
    before = server.metric(timestamp)
    with_file(server, text)
    server.process.send_signal(signal.SIGHUP)
    wait_until(lambda: server.metric(timestamp) != before, "the reload")
    return server.logged()[start:]


def test_a_reload_applies_a_change_and_refuses_a_file_with_a_mistake_as_a_whole(new_server):
    server = new_server()
    server.start_with(*with_file(server, "logging.level: error"))
    assert "INFO" not in server.logged()

    log = reload(server, "logging.level: info\nstreams.compact.enabled: true")
    assert "INFO" in log and 'changed="logging.level"' in log
    assert 'these changes need a restart settings="streams.compact.enabled"' in log
    assert settings(server)["streams.compact.enabled"] == ("false", "default")
    assert server.metric("liftbridge_config_reload_success") == 1

    log = reload(server, "logging.level: warn\nshutdown.timout: 5s")
    assert "settings refused" in log and "shutdown.timout" in log
    assert settings(server)["logging.level"] == ("info", "file")
    assert server.metric("liftbridge_config_reload_success") == 0

    reload(server, "shutdown.graceful: false")
    assert server.metric("liftbridge_config_reload_success") == 1
    server.stop()
    assert "stopping at once" in server.logged()


def test_a_refused_secret_is_not_logged(new_server):
    server = new_server()
    flags = with_file(server, "logging.level: info")
    server.start_with(*flags)

    log = reload(server, "nats.password: [PLANTED]")

    for text in (log, server.try_start("--check-config", *flags).stderr):
        assert "nats.password" in text and "PLANTED" not in text


def test_each_line_of_a_json_log_is_an_object_from_the_start_to_the_stop(new_server):
    server = new_server(settings=ALL_SLOW | {"logging.format": "json", "logging.raft": "true"})
    server.start_with(*with_file(server, "telemetry.enabled: true"))
    server.create("weather")
    server.admin("publish", "weather", "x", "--ack", "all")
    reload(server, '"two\\nlines": 1')
    server.stop()

    assert server.logged().endswith("\n")
    assert all({"timestamp", "level", "target", "message"} <= line.keys() for line in lines(server))
    assert {line["level"] for line in lines(server)} == {"DEBUG", "INFO", "WARN", "ERROR"}
    assert lines(server)[-1]["message"] == "stopped"


def test_a_failed_start_is_logged_as_json_too(new_server):
    server = new_server(settings={"logging.format": "json", "tls.cert": "missing", "tls.key": "missing"})

    logged = [json.loads(line) for line in server.try_start().stderr.splitlines()]

    assert logged[-1]["level"] == "ERROR" and "missing" in logged[-1]["message"]


def test_lines_for_the_journal_of_systemd_have_no_time(new_server):
    server = new_server()
    server.environment["JOURNAL_STREAM"] = "8:1234"
    server.start_with()
    server.stop()

    assert {line.split()[0] for line in server.logged().splitlines()} <= {"INFO", "WARN"}
    assert "stopped" in server.logged()


def test_slow_calls_and_batches_are_logged_with_their_stages(new_server):
    server = new_server(settings=ALL_SLOW | {"logging.format": "json"})
    server.start_with()
    server.create("weather")

    def logged(**fields):
        # Lines beyond one a second are left out, so one publish may not be enough.
        server.admin("publish", "weather", "x", "--ack", "all")
        return next((line for line in lines(server) if fields.items() <= line.items()), None)

    call = wait_until(lambda: logged(message="slow request", rpc="FetchMetadata"), "a slow call")
    batch = wait_until(lambda: logged(message="slow batch", stream="weather"), "a slow batch")

    assert call["address"].startswith("127.0.0.1:") and {"code", "client", "took"} <= call.keys()
    assert {"partition", "took", "queue", "append", "sync", "commit"} <= batch.keys()


def test_two_temporary_levels_end_each_at_its_own_time(new_server):
    # The levels silence two kinds of lines. A busy machine can delay their return, but cannot bring it forward.
    server = new_server(settings=ALL_SLOW | {"logging.format": "json"})
    server.start_with()
    server.create("weather")
    began = time.time()
    server.admin("debug", "level", "api=error", "--for", "1s")
    server.admin("debug", "level", "partition=error", "--for", "2s")
    start = len(lines(server))

    def returned_after(message):
        server.admin("publish", "weather", "x", "--ack", "all")
        times = [line["timestamp"] for line in lines(server)[start:] if line["message"] == message]
        return times and datetime.fromisoformat(times[0]).timestamp() - began

    assert wait_until(lambda: returned_after("slow request"), "the end of the first level") >= 1
    assert wait_until(lambda: returned_after("slow batch"), "the end of the second level") >= 2


def test_a_temporary_level_shows_more_until_it_is_reset(server):
    def debug_lines_of_a_change(stream):
        start = len(server.logged())
        server.create(stream)
        return server.logged()[start:].count("DEBUG")

    server.admin("debug", "level", "raft=debug")
    assert debug_lines_of_a_change("one") > 0
    server.admin("debug", "level", "--reset")
    assert debug_lines_of_a_change("two") == 0

    for arguments, advice in [("disk=debug", "`commitlog`"), ("loud", "`debug`"), ("debug --for 2d", "24h")]:
        refused = server.try_admin("debug", "level", *arguments.split())
        assert refused.returncode == 1 and advice in refused.stderr


def test_systemd_hears_of_the_start_a_reload_the_stop_and_that_the_server_lives(new_server, tmp_path_factory):
    # The path of a socket must be short.
    path = str(tmp_path_factory.mktemp("n") / "socket")
    server, heard = new_server(), []
    server.environment |= {"NOTIFY_SOCKET": path, "WATCHDOG_USEC": "300000"}

    def hear(state):
        """Returns the states of the next message that has this one."""
        while state not in (message := systemd.recv(4096).decode().splitlines()):
            heard.extend(message)
        heard.extend(message)
        return message

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd, server.log.open("ab") as log:
        systemd.bind(path)
        systemd.settimeout(DEADLINE)
        # The server waits for room in the socket, so the test must read while the server starts and stops.
        shell = ["sh", "-c", 'WATCHDOG_PID=$$ exec "$@"', "sh"]
        server.process = subprocess.Popen(shell + server.command(), env=server.environment, stdout=log, stderr=log)
        hear("READY=1")
        socket.create_connection(("127.0.0.1", int(server.grpc.split(":")[1]))).close()
        for _ in range(3):
            hear("WATCHDOG=1")
        before = time.monotonic_ns() // 1000
        server.process.send_signal(signal.SIGHUP)
        reloading = dict(state.split("=") for state in hear("RELOADING=1"))
        assert before <= int(reloading["MONOTONIC_USEC"]) <= time.monotonic_ns() // 1000
        hear("READY=1")
        server.process.terminate()
        hear("STOPPING=1")

    assert server.process.wait(DEADLINE) == 0
    changes = [state for state in heard if state.split("=")[0] in ("READY", "RELOADING", "STOPPING")]
    assert changes == ["READY=1", "RELOADING=1", "READY=1", "STOPPING=1"]
    assert any(state.startswith(f"STATUS=ready: grpc={server.grpc}") for state in heard)


def test_config_show_names_each_source_and_hides_secrets(new_server):
    server = new_server(settings={"shutdown.timeout": "45s", "clustering.secret": SECRET})
    server.configure({"clustering.listen": server.reserve_address()})
    server.start_with(*with_file(server, f"logging.level: warn\nencryption.key.command: echo first {MASTER_KEY}"))

    changed = settings(server, "--changed")

    assert changed["listen"] == (server.grpc, "flag")
    assert changed["shutdown.timeout"] == ("45s", "variable")
    assert changed["logging.level"] == ("warn", "file")
    assert changed["clustering.secret"] == ("***", "variable")
    assert changed["encryption.key.command"] == ("***", "file")
    assert "shutdown.graceful" not in changed and settings(server)["shutdown.graceful"] == ("true", "default")


@pytest.mark.parametrize(
    ("action", "commands"),
    [
        ("Diagnose", ["config show", "debug level warn"]),
        ("MaintainCluster", ["cluster maintenance on a", "cluster upgrade finalize --yes"]),
    ],
)
def test_the_right_to_see_the_cluster_is_not_enough(new_server, action, commands):
    server = new_server(settings={"auth.required": "true", "clustering.server.id": "a"})
    server.start()
    server.environment["LIFTBRIDGE_PASSWORD"] = "a password of ada"
    password = server.directory / "password"
    password.write_text(server.environment["LIFTBRIDGE_PASSWORD"])
    local = [server.programs / "liftbridge-admin", "--local", server.directory / "data", "--timeout", f"{DEADLINE}s"]
    run(*local, "users", "add", "ada", "--new-password-file", password, env=server.environment)
    run(*local, "acl", "add", "ada", "--allow", "read", "--cluster", env=server.environment)
    bundle = ["--user", "ada", "debug", "bundle", "--output", server.directory / "bundle.tar.gz"]

    server.admin("--user", "ada", "cluster", "upgrade", "status")
    server.admin("--user", "ada", "cluster", "maintenance", "status")
    for command in commands:
        refused = server.try_admin("--user", "ada", *command.split())
        assert refused.returncode == 1 and action in refused.stderr
    refused = server.try_admin(*bundle)
    assert refused.returncode == 1 and "Diagnose" in refused.stderr

    run(*local, "acl", "add", "ada", "--allow", action, "--cluster", env=server.environment)
    for command in commands:
        server.admin("--user", "ada", *command.split())


def test_a_bundle_names_the_missing_server_and_has_no_message_and_no_secret(new_cluster, tmp_path, full):
    key_file = tmp_path / "master.keys"
    key_file.write_text(f"first {MASTER_KEY}\n")
    key_file.chmod(0o600)
    secrets = {"auth.bootstrap.user": "ops:PLANTED-password", "encryption.key.file": key_file}
    cluster = new_cluster(ALL_SLOW | secrets | {"logging.level": "debug", "cursors.stream.partitions": 0})
    for server in cluster:
        server.environment["DATABASE_PASSWORD"] = "PLANTED-environment"
    cluster.start()
    for stream, flags in [("plain", []), ("encrypted", ["--encryption", "true"])]:
        create_replicated(cluster.a, stream, 1, *flags)
        message = ["PLANTED-value", "--key", "PLANTED-key", "--header", "PLANTED-name=PLANTED-header"]
        cluster.a.admin("publish", stream, *message, "--ack", "all")
    # A frozen server costs more time than one that refuses connections.
    cluster.c.process.send_signal(signal.SIGSTOP)
    wait_until(lambda: cluster.a.shown("cluster", "status")["troubled"], "partitions in trouble")

    path, began = tmp_path / "bundle.tar.gz", time.monotonic()
    written = cluster.a.try_admin("debug", "bundle", "--output", path)
    seconds = time.monotonic() - began

    assert written.returncode == 0 and "missing: c/" in written.stderr
    assert seconds < (20 if full else 60)
    assert path.stat().st_mode & 0o777 == 0o600
    with tarfile.open(path) as archive:
        files = {it.name.removeprefix("liftbridge-debug/"): archive.extractfile(it).read().decode() for it in archive}
    for name, text in files.items():
        assert [planted for planted in ("PLANTED", SECRET, MASTER_KEY[:16]) if planted in text] == [], name
    manifest = json.loads(files.pop("manifest.json"))
    assert manifest["files"] == sorted(files) and [line[:2] for line in manifest["missing"]] == ["c/"]
    assert {"cluster.json", "health.json", "releases.json", "partitions.json"} < files.keys()
    for name in "ab":
        hidden = {"name": "clustering.secret", "value": "***", "source": "variable"}
        assert hidden in json.loads(files[f"{name}/config.json"])
        assert "serving" in files[f"{name}/log.txt"] and "DEBUG" not in files[f"{name}/log.txt"]
        assert "VmRSS" in files[f"{name}/process.txt"] and "plain" in files[f"{name}/files.txt"]
        assert all("liftbridge_build_info" in files[f"{name}/metrics-{page}.txt"] for page in (1, 2))
