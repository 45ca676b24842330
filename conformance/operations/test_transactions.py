"""Transactions, as clients see them that know nothing of transactions, and at large sizes.

With `LIFTBRIDGE_OLD_PROGRAMS`, the `liftbridge-admin` of that release reads too. See `cargo xtask upgrade-test`.
"""

import itertools
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import stores
from load import create_replicated, partitions
from observing.clients import Transactional, call_coordinator, connect, publish
from server import DEADLINE, MIB, launch, run, wait_until
from tiers import KEY, TIERED, create, local_start

# It lets a few transactions fill several files.
FILLER = "." * 500
# In seconds.
KILL_EVERY = 5
LONG = pytest.mark.skipif("not config.getoption('--full')", reason="needs --full")


class Log:
    """Fills `weather` with commits and aborts that overlap. It ends with an abort, and two open transactions."""

    OPEN_COUNT = 2

    def __init__(self, leader):
        self.committed = []
        self.committer, self.aborter = Transactional(leader, "committer"), Transactional(leader, "aborter")
        for number in range(8):
            key = str(number % 2)
            self.committed += [f"plain-{number}", f"committed-{number}"]
            self.aborter.write(f"aborted{FILLER}", key)
            publish(leader, value=f"plain-{number}{FILLER}".encode(), key=key.encode())
            self.committer.write(f"committed-{number}{FILLER}", key)
            self.aborter.write(f"aborted{FILLER}", key)
            self.committer.end(commit=True)
            self.aborter.end(commit=False)
        self.committer.write("open", "0")
        self.aborter.write("aborted", "1")

    def end_open_ones(self):
        self.committer.end(commit=True)
        self.aborter.end(commit=False)
        self.committed.append("open")


def values(output):
    return [line.rstrip(".") for line in output.decode().splitlines()]


def read(server, *flags, stream="weather"):
    return values(server.admin("subscribe", stream, "--values", *flags))


def wait_for(server, value, stream="weather"):
    wait_until(lambda: value in read(server, stream=stream), f"the message `{value}`")


def has_lag(server, group, lag):
    """Whether the group has this lag in each partition."""
    shown = server.try_admin("groups", "lag", group, "--format", "json").stdout
    return 0 < shown.count(f'"lag":{lag},') == shown.count('"lag":')


@pytest.fixture(scope="module")
def go_reader(tmp_path_factory):
    program = tmp_path_factory.mktemp("go") / "reader"
    run("go", "build", "-o", program, "./reader", cwd=Path(__file__).parents[1] / "go")
    return program


@pytest.fixture
def check_readers(go_reader, tmp_path):
    """Checks that each client gets these values and comes to an end, and that only open messages are left as lag."""

    def check(server, expected, stream="weather", open_count=Log.OPEN_COUNT):
        go = [go_reader, server.grpc, stream]
        assert values(run(*go, "all")) == expected
        assert values(run(*go, "latest")) == expected[-1:]
        for programs in filter(None, [server.programs, os.environ.get("LIFTBRIDGE_OLD_PROGRAMS")]):
            admin = [Path(programs, "liftbridge-admin"), "--address", server.grpc, "--timeout", f"{DEADLINE}s"]
            assert values(run(*admin, "subscribe", stream, "--values")) == expected
            assert values(run(*admin, "subscribe", stream, "--values", "--from", "latest")) == expected[-1:]
        output = tmp_path / f"group-{stream}"
        with launch([*go, "group"], output, expected[-1]) as member:
            try:
                wait_until(lambda: has_lag(server, "readers", open_count), "a group that has read everything")
            finally:
                member.kill()
        assert values(output.read_bytes()) == expected

    return check


@pytest.fixture(params=[pytest.param("plain", marks=LONG), "encrypted"])
def settings(request):
    return {"streams.encryption": "true"} if request.param == "encrypted" else {}


def test_older_clients_get_only_committed_messages(folder, tiered, settings, check_readers):
    server = tiered(folder, "server", settings, KEY)
    server.create("weather")
    check_readers(server, Log(server).committed)


def test_only_committed_messages_replace_others_in_a_compaction(folder, tiered, settings, check_readers):
    server = tiered(folder, "server", settings, KEY)
    flags = ["--compact-enabled", "true", "--segment-max-bytes", "512", "--cleaner-interval", "1s"]
    server.admin("streams", "create", "weather", *flags)
    log = Log(server)
    wait_until(lambda: "plain-0" not in read(server), "a compaction")
    server.admin("streams", "alter", "weather", "--compact-enabled", "false")
    server.kill()
    server.start()
    left = read(server)
    assert {"committed-6", "committed-7"} <= set(left) < set(log.committed)
    check_readers(server, left)


def test_the_archive_a_mount_and_a_restore_have_only_committed_messages(
    folder, tiered, settings, check_readers, tmp_path_factory
):
    source = tiered(folder, "source", settings, KEY)
    create(source)
    log = Log(source)
    source.admin("archive", "upload")
    wait_until(lambda: local_start(source) > 0, "the deletion of archived files")
    source.kill()
    source.start()
    check_readers(source, log.committed)

    def other(name):
        with stores.folder(tmp_path_factory.mktemp(name)) as store:
            return tiered(store, name, {"storage.tiered.upload.interval": "1s"}, KEY)

    for name, flags in [("restored", []), ("copied", ["--copy"])]:
        target = other(name)
        target.admin("restore", "--from", folder.url, "--streams", "weather", "--as", f"{name}-%", "--yes", *flags)
        stream = f"{name}-weather"
        wait_for(target, log.committed[-1], stream)
        check_readers(target, log.committed, stream, open_count=0)
        target.admin("publish", stream, "new")
        assert read(target, "--isolation", "read_uncommitted", stream=stream) == [*log.committed, "new"]

    mount = other("mount")
    mount.admin("streams", "mount", "weather", "--from", folder.url, "--as", "mounted")
    check_readers(mount, log.committed, "mounted", open_count=0)
    log.end_open_ones()
    source.admin("archive", "upload")
    wait_for(mount, "open", "mounted")
    assert read(mount, stream="mounted") == read(source) == log.committed


@LONG
@pytest.mark.parametrize("storage", ["local", "tiered"])
def test_a_replica_that_was_offline_knows_the_outcomes(new_cluster, folder, check_readers, storage):
    """With an archive, the replica begins again at its leader's first file."""
    cluster = new_cluster(TIERED | folder.settings if storage == "tiered" else {}).start()
    if storage == "tiered":
        create(cluster.a, "--replication-factor", "3")
    else:
        create_replicated(cluster.a, "weather", 1)
    cluster.wait_until_whole()
    leader = cluster.servers[partitions(cluster.a, "weather")[0]["leader"]]
    name, late = next(it for it in cluster.servers.items() if it[1] is not leader)
    Transactional(leader, "aborter").write("aborted while the replica is away")
    late.stop()
    log = Log(leader)
    if storage == "tiered":
        wait_until(lambda: leader.try_admin("archive", "upload") and local_start(leader) > 0, "a deletion of files")
    late.start()
    cluster.wait_until_whole()
    late.admin("partitions", "prefer", "weather", "0", name)
    wait_until(lambda: all(partitions(it, "weather")[0]["leader"] == name for it in cluster), "the new leader")
    wait_for(late, log.committed[-1])
    check_readers(late, log.committed)
    log.end_open_ones()
    assert read(late) == log.committed


def test_one_user_opens_many_names_which_outlast_a_kill(server, full, record_property):
    names = [f"a-job-that-takes-a-new-name-for-each-checkpoint-{it:06}" for it in range(100_000 if full else 100)]
    start = time.monotonic()
    with connect(server) as channel, ThreadPoolExecutor(64) as pool:
        ids = set(pool.map(lambda name: call_coordinator(channel, "OpenTransactional", name=name).id, names))
    seconds = time.monotonic() - start
    record_property(f"{len(names)} names", f"{seconds:.1f} s, a server of {server.memory() // MIB} MiB")
    assert len(ids) == len(names) and seconds < 3600
    server.kill()
    server.start()
    assert [it["name"] for it in server.shown("transactions", "list")] == names
    first = Transactional(server, names[0])
    first.write()
    first.end(commit=True)
    assert first.producer.id in ids and read(server) == ["rain"]


@LONG
def test_the_example_copies_each_message_once_while_jobs_and_servers_are_killed(new_cluster, cleanup, record_property):
    count = int(os.environ.get("COPY_JOB_MESSAGES", "1000000"))
    cluster = new_cluster().start()
    a, addresses = cluster.a, ",".join(server.grpc for server in cluster)
    for stream in ["orders", "invoices"]:
        create_replicated(a, stream, 6)
    admin = [a.programs / "liftbridge-admin", "--address", addresses, "--timeout", f"{DEADLINE}s"]

    def start(*command):
        process = cleanup.enter_context(subprocess.Popen(command))
        cleanup.callback(process.kill)
        return process

    def feed():
        """It takes at least 50 s, so each process is killed at work, however fast the job is."""
        for first in range(0, count, count // 100):
            lines = "".join(f"{it}\n" for it in range(first, min(first + count // 100, count)))
            run(*admin, "publish", "orders", "--stdin", "--key", str(first), input=lines.encode())
            time.sleep(0.5)

    job = [Path(os.environ["LIFTBRIDGE_EXAMPLES"], "copy_job"), addresses, "orders", "invoices"]
    jobs = {name: start(*job, name) for name in ["one", "two"]}
    feeding = cleanup.enter_context(ThreadPoolExecutor()).submit(feed)
    victims, kills, began = itertools.cycle(["one", "a", "two", "b", "c"]), 0, time.monotonic()
    while not (feeding.done() and has_lag(a, "copy-to-invoices", 0)):
        kills, victim = kills + 1, next(victims)
        assert kills * KILL_EVERY < 3 * DEADLINE, "the job does not catch up"
        time.sleep(max(began + kills * KILL_EVERY - time.monotonic(), 0))
        assert all(it.poll() is None for it in jobs.values()), "a job has ended by itself"
        if victim in jobs:
            jobs[victim].kill()
            jobs[victim] = start(*job, victim)
        else:
            cluster.servers[victim].kill()
            cluster.servers[victim].start()
    feeding.result()
    record_property(f"a copy of {count} messages", f"{time.monotonic() - began:.0f} s, {kills} kills")
    wait_until(lambda: not a.shown("transactions", "list", "--older-than", "0s"), "the last markers")
    copies = sorted(map(int, read(a, stream="invoices")))
    assert len(copies) == count and all(copy == number for number, copy in enumerate(copies))
