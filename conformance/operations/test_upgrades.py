"""Upgrades, and the way back.

`LIFTBRIDGE_OLD_PROGRAMS` names a folder with `liftbridged` and `liftbridge-admin` of an older release. Without it, only
the test that needs no such programs runs.
"""

import hashlib
import itertools
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from load import Load, create_replicated, partitions
from observing.clients import call
from server import DEADLINE, wait_until
from tiers import TIERED, local_start, offsets, publish, refusal

MANUAL = {"clustering.upgrade.finalize": "manual"}


@pytest.fixture
def old():
    if "LIFTBRIDGE_OLD_PROGRAMS" not in os.environ:
        pytest.skip("needs LIFTBRIDGE_OLD_PROGRAMS, see `cargo xtask upgrade-test`")
    return Path(os.environ["LIFTBRIDGE_OLD_PROGRAMS"])


@pytest.fixture
def new():
    return Path(os.environ["LIFTBRIDGE_PROGRAMS"])


def upgrade_status(server):
    """The exit code and the state that `cluster upgrade status` gives."""
    shown = server.try_admin("cluster", "upgrade", "status", "--format", "json")
    return shown.returncode, shown.stdout and json.loads(shown.stdout)["state"]


def wait_for_status(server, code, state):
    wait_until(lambda: upgrade_status(server) == (code, state), f"an upgrade that is {state}")


def level(server):
    return server.shown("cluster", "status")["feature_level"]


def refusal_to_finalize(server):
    refused = server.try_admin("cluster", "upgrade", "finalize", "--yes")
    assert refused.returncode == 1
    return refused.stderr


def test_a_held_level_rises_by_command_once_all_servers_answer(new_cluster):
    cluster = new_cluster(MANUAL | {"cursors.stream.partitions": 0}).start()
    a, c = cluster.a, cluster.c
    wait_for_status(a, 1, "ready to finalize")
    too_early = a.try_admin("cluster", "maintenance", "on", "c")
    assert too_early.returncode == 1 and "cluster upgrade finalize" in too_early.stderr
    assert a.try_admin("cluster", "upgrade", "finalize").returncode != 0, "it needs --yes"

    c.stop()
    wait_for_status(a, 2, "blocked")
    assert "`c` does not answer" in refusal_to_finalize(a)
    assert level(a) == 2

    c.start_with()
    cluster.wait_until_whole()
    wait_for_status(a, 1, "ready to finalize")
    finalized = a.shown("cluster", "upgrade", "finalize", "--yes")

    assert finalized["feature_level"] == finalized["feature_level_newest"] > 2
    for server in cluster:
        wait_for_status(server, 0, "finalized")
        assert server.metric("liftbridge_feature_level") == finalized["feature_level"]
    a.admin("cluster", "maintenance", "on", "c")


class Installation:
    """A cluster that was founded with the old release, and every message that it has acknowledged."""

    def __init__(self, cluster, old, new):
        self.cluster, self.old, self.new = cluster, old, new
        self.loads, self.numbers = [], itertools.count()
        for server in cluster:
            server.programs = old
            server.configure({"groups.consumer.timeout": "1h"})
        cluster.start()
        self.old_level = level(cluster.a)
        create_replicated(cluster.a, "orders", 6)

    def load(self, programs, *flags):
        self.loads.append(Load(self.cluster, "orders", f"load{next(self.numbers)}", *flags, programs=programs))
        return self.loads[-1]

    def check_messages(self, server):
        values = server.values("orders")
        for load in self.loads:
            load.check_stored(values, allows_repeats="--at-least-once" in load.command)

    def install(self, server, programs):
        """Starts a stopped server with these programs, and waits until it has caught up."""
        server.programs = programs
        # The founder must not have this setting: an old release that knows it would begin at a lower level.
        server.configure(MANUAL)
        server.start_with()
        self.cluster.wait_until_whole()

    def roll(self, programs, *servers):
        """Restarts one server after the other, while the clients of both releases publish."""
        with self.load(self.old) as of_old, self.load(self.new) as of_new:
            for server in servers:
                of_old.wait_for_progress(server)
                server.stop()
                self.install(server, programs)
            of_new.wait_for_progress(servers[-1])
        self.check_messages(servers[-1])

    def controller(self):
        return self.cluster.servers[wait_until(lambda: self.cluster.a.shown("cluster", "status")["controller"], "one")]

    def give_control_to(self, programs):
        """Restarts the controller until the next one runs these programs. No command chooses a controller."""
        for _ in range(20):
            if (controller := self.controller()).programs == programs:
                return controller
            self.roll(controller.programs, controller)
        pytest.fail(f"no server with {programs} became the controller")

    def crash(self, server, programs):
        """Kills a server while the new client publishes, and starts it with these programs."""
        other = next(it for it in self.cluster if it is not server)
        # An old client may have no way to repeat what the killed server has not acknowledged.
        with self.load(self.new, "--at-least-once") as load:
            load.wait_for_progress(other)
            server.kill()
            wait_until(lambda: is_out_of_sync(other, server.directory.name), "leaders without the killed server")
            load.wait_for_progress(other)
            self.install(server, programs)
        self.check_messages(other)

    def use_features(self, server):
        """Creates, alters, compacts, reads as a group and deletes, all through this server."""
        stream = f"stream{next(self.numbers)}"
        create_replicated(server, stream, 1, "--segment-max-bytes", "1KiB", "--cleaner-interval", "1s")
        values = [f"{number:0600}" for number in range(8)]
        for value in values:
            server.admin("publish", stream, value, "--key", "one", "--ack", "all")
        assert server.values(stream) == values

        server.admin("streams", "alter", stream, "--compact-enabled", "true")
        wait_until(lambda: server.values(stream)[0] != values[0], "compaction")
        assert server.values(stream)[-1] == values[-1]

        group = f"readers-of-{stream}"
        server.admin("groups", "seek", group, "--stream", stream, "--to", "offset:7")
        call(server, "JoinConsumerGroup", groupId=group, consumerId="first-reader", streams=[stream])
        for asked in self.cluster:
            wait_until(lambda: "first-reader" in asked.try_admin("groups", "describe", group).stdout, "the member")
            assert [row["lag"] for row in asked.shown("groups", "lag", group)] == [1]

        server.admin("streams", "delete", stream)
        for asked in self.cluster:
            wait_until(lambda: stream not in [it["name"] for it in asked.shown("streams", "list")], "the deletion")


def is_out_of_sync(asked, name):
    shown = asked.try_admin("streams", "describe", "orders", "--format", "json")
    return shown.returncode == 0 and all(name not in it["isr"] for it in json.loads(shown.stdout)["partitions"])


def checksums(server):
    files = (path for path in (server.directory / "data").rglob("*") if path.is_file())
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


@pytest.fixture
def installation(old, new, new_cluster):
    return Installation(new_cluster(), old, new)


@pytest.fixture
def new_level(new_server):
    """The newest feature level of this release."""
    server = new_server("alone")
    server.start()
    newest = level(server)
    server.stop()
    return newest


@pytest.fixture
def with_lower_level(installation, new_level):
    if installation.old_level == new_level:
        pytest.skip("needs an older release with a lower feature level")


def test_servers_roll_forward_and_back_between_two_releases_of_one_level(installation, new_level, old, new):
    if installation.old_level != new_level:
        pytest.skip("needs an older release with the same feature level")
    a, b, c = installation.cluster

    installation.roll(new, a)
    wait_for_status(a, 1, "under way")
    installation.roll(new, b, c)
    wait_for_status(a, 0, "finalized")
    installation.use_features(a)

    installation.crash(c, old)
    wait_for_status(a, 1, "under way")
    installation.roll(old, b, a)
    installation.use_features(a)


@pytest.mark.usefixtures("with_lower_level")
def test_servers_roll_forward_back_and_forward_again_and_after_finalizing_the_old_one_refuses(installation, old, new):
    cluster = installation.cluster
    a, b, c = cluster

    installation.roll(new, a)
    wait_for_status(a, 1, "under way")
    assert "`b` runs an older release" in refusal_to_finalize(a)
    installation.roll(new, b, c)
    wait_for_status(a, 1, "ready to finalize")
    installation.use_features(a)
    if installation.old_level < 8:
        # The old release could not read this rule, so the way back would be gone.
        refused = a.try_admin("acl", "add", "ada", "--allow", "Diagnose", "--cluster")
        assert refused.returncode == 1 and "feature level" in refused.stderr

    installation.crash(c, old)
    installation.roll(old, b, a)
    assert level(a) == installation.old_level
    installation.use_features(a)

    installation.roll(new, a, b, c)
    wait_for_status(b, 1, "ready to finalize")
    with installation.load(old) as load, installation.load(new):
        load.wait_for_progress(b)
        finalized = b.shown("cluster", "upgrade", "finalize", "--yes")
        for server in cluster:
            wait_for_status(server, 0, "finalized")
        load.wait_for_progress(b)
    assert finalized["feature_level"] > installation.old_level
    installation.check_messages(b)

    for server, end in [(c, c.stop), (b, b.kill)]:
        end()
        before = checksums(server)
        server.programs = old
        refused = server.try_start()
        assert refused.returncode != 0 and "feature level" in refused.stderr
        assert checksums(server) == before
        installation.install(server, new)
    installation.roll(new, a)
    installation.use_features(a)


@pytest.mark.parametrize("controller", ["old", "new"])
def test_a_cluster_of_both_releases_works_under_either_controller(installation, old, new, controller):
    a, b, c = installation.cluster
    # Two servers run the release that is to have the controller.
    installation.roll(new, *([c] if controller == "old" else [b, c]))
    wanted = old if controller == "old" else new

    installation.give_control_to(wanted)
    with installation.load(old), installation.load(new):
        installation.use_features(a)
        installation.use_features(c)
    installation.crash(installation.give_control_to(wanted), wanted)
    other = c if controller == "old" else a
    installation.crash(other, other.programs)

    assert [level(server) for server in (a, b, c)] == [installation.old_level] * 3


@pytest.mark.usefixtures("with_lower_level")
def test_without_the_setting_the_level_rises_when_the_last_server_is_new(installation, new):
    cluster = installation.cluster
    with installation.load(new) as load:
        for server in cluster:
            load.wait_for_progress(server)
            assert level(server) == installation.old_level
            server.stop()
            server.programs = new
            server.start_with()
            cluster.wait_until_whole()
        wait_for_status(cluster.a, 0, "finalized")

    assert level(cluster.a) > installation.old_level
    installation.check_messages(cluster.a)


@pytest.mark.parametrize("admin", ["old", "new"])
def test_liftbridge_admin_works_with_servers_of_the_other_release(new_cluster, old, new, admin):
    of_admin, of_servers = (old, new) if admin == "old" else (new, old)
    cluster = new_cluster()
    for server in cluster:
        server.programs = of_servers
    a = cluster.start().a
    a.programs = of_admin

    create_replicated(a, "orders", 3)
    with Load(cluster, "orders") as load:
        load.wait_for_progress(a)
    load.check_stored(a.values("orders"))
    a.admin("streams", "alter", "orders", "--retention-max-age", "1day")
    a.admin("groups", "seek", "billing", "--stream", "orders", "--to", "earliest")
    assert sum(row["lag"] for row in a.shown("groups", "lag", "billing")) == len(load.sent)
    assert b"billing" in a.admin("groups", "list")
    assert a.shown("partitions", "explain", "orders", "0")["leader"] == partitions(a, "orders")[0]["leader"]
    cluster.wait_until_whole()
    a.admin("streams", "delete", "orders")

    if admin == "new":
        for command in ("cluster upgrade status", "cluster maintenance on a", "config show a", "debug level debug"):
            result = a.try_admin(*command.split())
            # The release with level 9 is the first that has these calls.
            expected = (1, True) if level(a) < 9 else (0, False)
            assert (result.returncode, "older" in result.stderr) == expected, command


def test_tiering_begins_after_a_rolling_restart_and_removes_nothing_before_its_upload(installation, new, folder):
    if installation.old_level >= 9:
        pytest.skip("needs an older release without tiered storage")
    cluster = installation.cluster
    a = cluster.a
    create_replicated(a, "weather", 1, "--segment-max-bytes", "4KiB", "--cleaner-interval", "1s")
    for start in range(0, 100, 25):
        publish(a, range(start, start + 25))
    for server in cluster:
        server.configure(TIERED | folder.settings | {"storage.tiered.local.retention.bytes": 1})
        server.stop()
        installation.install(server, new)
    assert "feature level" in refusal(a, "archive", "upload")
    assert folder.names() == []
    for server in cluster:
        assert offsets(server, "weather", "--read-isr-replica") == list(range(100))

    a.admin("cluster", "upgrade", "finalize", "--yes")
    wait_until(lambda: a.try_admin("archive", "upload").returncode == 0, "an upload")
    wait_until(lambda: local_start(a) > 0, "the deletion of archived files")
    for server in cluster:
        assert offsets(server, "weather", "--read-isr-replica") == list(range(100))


class KafkaLoad:
    """An idempotent producer and a member of a classic group, which run until `finish`."""

    def __init__(self, config, cleanup):
        self.producer = Producer(config | {"enable.idempotence": True})
        self.member = Consumer(config | {"group.id": "billing", "auto.offset.reset": "earliest"})
        self.member.subscribe(["events"])
        self.sent, self.read, self.outcomes, self.is_over = 0, set(), [], threading.Event()
        cleanup.callback(self.member.close)
        self.running = cleanup.enter_context(ThreadPoolExecutor()).submit(self._run)
        cleanup.callback(self.is_over.set)

    def _run(self):
        while not self.is_over.wait(0.05):
            value, self.sent = str(self.sent), self.sent + 1
            self.producer.produce("events", value, value, on_delivery=lambda error, _: self.outcomes.append(error))
            self.producer.poll(0)
            self._consume()

    def _consume(self):
        for message in self.member.consume(1000, 0):
            assert not message.error()
            self.read.add(int(message.value()))
        return len(self.read)

    def wait_for_progress(self):
        wanted = set(range(self.sent + 10))
        wait_until(lambda: self.running.done() or wanted <= self.read, "Kafka's clients")

    def finish(self, server):
        self.is_over.set()
        self.running.result()
        self.producer.flush(DEADLINE)
        assert self.outcomes == [None] * self.sent
        assert sorted(map(int, server.values("events"))) == list(range(self.sent))
        wait_until(lambda: self._consume() == self.sent, "the last records")
        self.member.close()


def test_kafkas_clients_work_through_an_upgrade_and_back_and_then_get_transactions(new_cluster, old, new, cleanup):
    a, b, c = cluster = new_cluster()
    addresses = [server.reserve_address() for server in cluster]
    for server, address in zip(cluster, addresses):
        server.configure({"kafka.listen": address})
    installation = Installation(cluster, old, new)
    if not 7 <= installation.old_level < 11:
        pytest.skip("needs an older release with Kafka's protocol and without transactions")
    create_replicated(a, "events", 3)
    config = {"bootstrap.servers": ",".join(addresses), "reconnect.backoff.max.ms": 200, "log_level": 0}
    transactional, load = config | {"transactional.id": "billing"}, KafkaLoad(config, cleanup)

    def roll(programs, *servers):
        for server in servers:
            load.wait_for_progress()
            installation.roll(programs, server)

    roll(new, a, b, c)
    assert "feature level 11" in refusal(a, "publish", "events", "early", "--transaction")
    with pytest.raises(KafkaException):
        Producer(transactional).init_transactions(5)
    installation.crash(c, old)
    roll(old, b, a)
    assert level(a) == installation.old_level
    roll(new, a, b, c)
    a.admin("cluster", "upgrade", "finalize", "--yes")
    for server in cluster:
        wait_for_status(server, 0, "finalized")
    load.wait_for_progress()
    load.finish(a)

    producer = Producer(transactional)
    producer.init_transactions(DEADLINE)
    for value, end in [("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce("events", value, partition=0)
        producer.flush(DEADLINE)
        end(DEADLINE)
    member = {"group.id": "billing", "group.protocol": "consumer", "auto.offset.reset": "error"}
    with closing(Consumer(config | member)) as reader:
        reader.subscribe(["events"])
        assert reader.poll(DEADLINE).value() == b"committed", "the group goes on from its offsets"


def test_a_queue_is_refused_during_an_upgrade_and_then_gives_the_messages_of_both_releases(installation, new):
    if installation.old_level >= 13:
        pytest.skip("needs an older release without queues")
    a, b, c = installation.cluster
    create = ["queues", "create", "billing", "--streams", "orders"]
    for server in (a, b, c):
        installation.roll(new, server)
        assert "upgrade" in refusal(a, *create)
    assert not {"billing.dead", "__queues"} & {it["name"] for it in a.shown("streams", "list")}

    a.admin("cluster", "upgrade", "finalize", "--yes")
    wait_for_status(b, 0, "finalized")
    b.admin(*create)
    values = a.values("orders")

    def work(server, count):
        return server.admin("queues", "work", "billing", "--count", str(count), "--exec", "cat; echo").decode().split()

    first = work(c, len(values) // 2)
    c.stop()
    installation.install(c, new)
    assert sorted(first + work(a, len(values) - len(first))) == sorted(values)


def test_schemas_are_refused_during_an_upgrade_and_then_check_only_new_messages(installation, new, tmp_path):
    if installation.old_level >= 14:
        pytest.skip("needs an older release without schemas")
    a, b, c = installation.cluster
    schema = tmp_path / "order.avsc"
    schema.write_text(json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}))
    register = ["schemas", "put", "orders-value", schema]
    check = ["streams", "alter", "orders", "--schema-check", "full"]
    create = ["streams", "create", "checked", "--schema-check", "full"]
    for server in (a, b, c):
        installation.roll(new, server)
        for command in (register, check, create):
            text = refusal(server, *command)
            # The client may ask any server of the cluster.
            assert "feature level 14" in text or (server is not c and "runs an older release" in text), text
    assert not {"checked", "__schemas"} & {it["name"] for it in a.shown("streams", "list")}
    a.admin("publish", "orders", "still unchecked", "--ack", "all")

    a.admin("cluster", "upgrade", "finalize", "--yes")
    for server in installation.cluster:
        wait_for_status(server, 0, "finalized")
    values = a.values("orders")
    b.admin(*register)
    c.admin(*check)
    a.admin(*create)

    def refuses(server):
        """A server that has not heard of the check yet stores the message."""
        published = server.try_admin("publish", "orders", "unchecked", "--ack", "all")
        if published.returncode == 0:
            values.append("unchecked")
        return "not with a schema id" in published.stderr

    for server in installation.cluster:
        wait_until(lambda: refuses(server), "the check on this server")
        server.admin("publish", "orders", '{"id":7}', "--encode", "--ack", "all")
    read = b.messages("orders", "--decode")
    assert [it["json"] for it in read if "schema_id" in it] == [{"id": 7}] * 3
    assert sorted(it["value"] for it in read if "schema_id" not in it) == sorted(values)
