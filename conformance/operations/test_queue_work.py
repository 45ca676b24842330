"""`queues work`: what its command gets, when the command ends, and what a dead letter says of it."""

import json
import os
import select
import signal
import subprocess

import pytest
from server import DEADLINE, wait_until

# Each process holds the worker's output, so that ends only when all have ended. One of them leaves the process group.
FAMILY = "(sleep 600 &); trap '' HUP TERM; timeout 600 sh -c 'echo begun; sleep 600'; echo survived"


@pytest.fixture(autouse=True)
def queue(server):
    server.admin("queues", "create", "jobs", "--streams", "weather", "--tries", "1", "--lock", "3s")


@pytest.fixture
def start_worker(server, tmp_path):
    """Starts a worker, and waits until its command has written `begun`."""
    workers = []

    def start(command, *flags):
        # The suite may run under `nohup`, or in the background of a shell.
        program = ["env", "--default-signal", server.programs / "liftbridge-admin", "--address", server.grpc]
        line = [*program, "queues", "work", "jobs", "--exec", command, *flags]
        workers.append(subprocess.Popen(line, stdout=subprocess.PIPE, bufsize=0, cwd=tmp_path, env=server.environment))
        assert next_line(workers[-1]) == b"begun\n"
        return workers[-1]

    yield start
    for worker in workers:
        with worker:
            worker.kill()


def next_line(worker):
    assert select.select([worker.stdout], [], [], DEADLINE)[0]
    return worker.stdout.readline()


def work(server, command, *flags):
    return server.admin("queues", "work", "jobs", "--count", "1", "--exec", command, *flags).decode()


def error_of_letter(server):
    [letter] = wait_until(lambda: server.messages("jobs.dead"), "a dead letter")
    return letter["headers"]["Liftbridge-Dead-Error"]


@pytest.mark.parametrize("name", ["SIGKILL", "SIGHUP", "SIGQUIT"])
def test_a_command_and_its_children_end_with_the_worker(server, start_worker, name):
    server.admin("publish", "weather", "rain")
    worker = start_worker(FAMILY)
    worker.send_signal(signal.Signals[name])
    assert next_line(worker) == b""


def test_one_signal_lets_the_command_end_and_a_second_kills_it(server, start_worker, tmp_path):
    server.admin("publish", "weather", "rain")
    worker = start_worker(f"echo begun; until [ -e go ]; do sleep 0.05; done; {FAMILY}")
    worker.terminate()
    (tmp_path / "go").touch()
    assert next_line(worker) == b"begun\n"
    worker.send_signal(signal.SIGINT)
    assert next_line(worker) == b""


def test_even_a_daemon_that_outlives_the_worker_reads_the_whole_value(server, start_worker, tmp_path):
    server.publish(b"x" * 900_000, "application/octet-stream")
    reader = "until [ -e go ]; do sleep 0.05; done; wc -c"
    worker = start_worker(f"setsid -f sh -c 'echo begun; {reader}'; echo begun; sleep 600")
    assert next_line(worker) == b"begun\n"
    worker.kill()
    worker.wait()
    (tmp_path / "go").touch()
    assert next_line(worker) == b"900000\n"


def test_the_late_ack_of_a_command_whose_lock_has_expired_counts(server, start_worker):
    server.admin("queues", "alter", "jobs", "--tries", "2", "--lock", "1s", "--retry", "1h")
    server.admin("publish", "weather", "rain")
    worker = start_worker("echo begun; kill -STOP $PPID; sleep 2; kill -CONT $PPID; sleep 1", "--count", "1")
    assert worker.wait(DEADLINE) == 0
    assert server.shown("queues", "describe", "jobs")["partitions"][0]["acked"] == 1


def test_a_command_whose_lock_is_lost_is_killed_on_request(server, start_worker):
    server.admin("publish", "weather", "rain")
    worker = start_worker(FAMILY, "--count", "1", "--kill-on-lost-lock")
    server.kill()
    server.start()
    assert next_line(worker) == b""
    assert work(server, "echo $LIFTBRIDGE_TRIES") == "1\n"


def test_a_command_runs_once_through_a_restart(server, start_worker, tmp_path):
    server.admin("publish", "weather", "rain")
    worker = start_worker("echo begun; until [ -e go ]; do sleep 0.05; done", "--count", "1", "--job-timeout", "7d")
    server.stop()
    (tmp_path / "go").touch()
    server.start()
    assert worker.wait(DEADLINE) == 0
    assert server.shown("queues", "describe", "jobs")["partitions"][0]["acked"] == 1


def test_a_command_gets_headers_and_the_message_id(server):
    headers = {"Trace-Id": "$(exit 1) é", "trace_id": "other", "Nats-Msg-Id": "order-7", "large": "x" * 40_000}
    server.admin("publish", "weather", "rain", *(f"--header={name}={value}" for name, value in headers.items()))
    server.environment["LIFTBRIDGE_HEADER_LARGE"] = "inherited"
    names = ["HEADER_TRACE_ID", "MESSAGE_ID", "HEADER_LARGE", "OMITTED_HEADERS"]
    command = "".join(f'echo "$LIFTBRIDGE_{name}"; ' for name in names) + "cat /dev/stdin"
    *variables, message = work(server, command, "--input", "json").splitlines()
    assert variables == ["$(exit 1) é", "order-7", "", "2"]
    assert json.loads(message)["headers"] == headers
    assert json.loads(message)["value"] == "rain"


def test_a_value_is_decoded_by_its_schema(server, tmp_path):
    schema = tmp_path / "reading.avsc"
    schema.write_text('{"type":"record","name":"Reading","fields":[{"name":"city","type":"string"}]}')
    server.admin("schemas", "put", "weather-value", schema)
    server.admin("streams", "alter", "weather", "--schema-check", "full")
    for _ in range(2):
        server.admin("publish", "weather", "--encode", '{"city":"Oslo"}')
    server.admin("streams", "alter", "weather", "--schema-check", "off")
    server.admin("publish", "weather", "no schema")
    server.publish(b"\0\0\0\0\x63unknown schema", "application/octet-stream")
    assert json.loads(work(server, "cat", "--decode")) == {"city": "Oslo"}
    assert json.loads(work(server, "cat", "--decode", "--input", "json"))["json"] == {"city": "Oslo"}
    assert work(server, "cat", "--decode") == "no schema"
    assert work(server, "echo ran", "--decode") == ""
    assert error_of_letter(server).startswith("cannot decode the value")


@pytest.mark.parametrize(
    ("ending", "last_line"),
    [
        ("exit 1", "KeyError"),
        ("sleep 600 & exit 1", "KeyError"),
        ("kill -KILL $$", "the command was ended by signal 9 (SIGKILL)"),
        ("sh -c 'kill -TERM $$'; exit $?", "exit code 143, as after signal 15 (SIGTERM)"),
        (FAMILY, "the command has not ended within 2s"),
    ],
)
def test_a_letter_has_the_end_of_standard_error_and_the_cause(server, ending, last_line):
    server.admin("publish", "weather", "rain")
    # Bytes that are not UTF-8 become longer in the letter.
    work(server, rf"printf '%s\377\n' $(seq 900) >&2; echo KeyError >&2; {ending}", "--job-timeout", "2s")
    error = error_of_letter(server)
    assert "KeyError" in error
    assert error.splitlines()[-1] == last_line


def test_a_missing_program_ends_the_worker_and_costs_a_try_only_inside_of_a_script(server):
    server.admin("publish", "weather", "rain")
    for command in ["no-such-program --flag", os.devnull, "true; missing-for-this-message"]:
        ran = server.try_admin("queues", "work", "jobs", "--exec", command)
        assert ran.returncode == 1
        assert "cannot be run" in ran.stderr
    assert "missing-for-this-message" in error_of_letter(server)


def test_an_idle_worker_says_that_a_retry_waits(server):
    server.admin("queues", "alter", "jobs", "--tries", "2", "--retry", "1h")
    server.admin("publish", "weather", "rain")
    work(server, "false")
    ran = server.try_admin("queues", "work", "jobs", "--exec", "true", "--idle", "100ms")
    assert ran.returncode == 0
    assert "the queue still has 1" in ran.stderr
