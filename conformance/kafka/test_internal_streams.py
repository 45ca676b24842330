"""No change of an internal stream stops its feature or loses its contents, by whichever protocol it comes."""

import itertools
import json
import os
import re
from contextlib import closing
from pathlib import Path

import httpx
import pytest
from brokers import Brokers
from clients import commit, committed, config, values
from confluent_kafka import Producer
from raw_requests import Connection
from server import DEADLINE, PLAIN_HTTP, run, wait_until
from stream_changes import by_commands, by_kafka, by_routes

OF_0_1_2 = ["__activity", "__audit", "__cursors", "__kafka_groups", "__queues", "__schemas", "__transactions"]
INTERNAL = sorted([*OF_0_1_2, "__mqtt", "__mqtt_retained"])
SETTINGS = {"activity.stream.enabled": "true", "audit.enabled": "on", "audit.stream": "true"}


class Features:
    """Uses the feature of each internal stream. Each use first checks what all earlier ones have stored."""

    def __init__(self, cluster, streams=INTERNAL):
        self.cluster, self.server = cluster, cluster.a
        self.uses = dict.fromkeys(streams, 0)
        for stream in ["orders", "jobs"]:
            self.server.create(stream)
        self.server.admin("queues", "create", "mail", "--streams", "jobs")
        self.use_all()

    def use_all(self):
        for stream in self.uses:
            self.use(stream)

    def use(self, stream):
        getattr(self, stream.strip("_"))(self.uses[stream])
        self.uses[stream] += 1

    def events_name(self, stream, prefix, count):
        self.server.create(f"{prefix}-{count}")

        def has_all():
            events = self.server.admin("subscribe", stream, "--values")
            return all(f"{prefix}-{number}".encode() in events for number in range(count + 1))

        wait_until(has_all, f"the events in {stream}")

    def activity(self, count):
        self.events_name("__activity", "active", count)

    def audit(self, count):
        self.events_name("__audit", "audited", count)

    def cursors(self, count):
        self.server.admin("cursors", "set", f"reader-{count}", "orders", str(count))
        for number in range(count + 1):
            assert self.server.shown("cursors", "get", f"reader-{number}", "orders")["offset"] == number

    def kafka_groups(self, count):
        commit(self.cluster, f"group-{count}", "orders", count)
        assert [committed(self.cluster, f"group-{it}", "orders") for it in range(count + 1)] == list(range(count + 1))

    def transactions(self, count):
        producer = Producer(config(self.cluster, transactional_id=f"job-{count}"))
        producer.init_transactions(DEADLINE)
        producer.begin_transaction()
        producer.produce("orders", b"%d" % count)
        producer.commit_transaction(DEADLINE)
        wait_until(lambda: len(values(self.cluster, "orders")) == count + 1, "the committed message")
        assert {f"job-{it}" for it in range(count + 1)} <= {
            it["name"] for it in self.server.shown("transactions", "list")
        }

    def queues(self, count):
        """A job that was done would come again before the new one."""
        self.server.admin("publish", "jobs", f"job-{count}")
        worked = self.server.admin("queues", "work", "mail", "--exec", "cat", "--count", "1")
        assert re.findall(rb"job-\d+", worked) == [b"job-%d" % count]

    def mosquitto(self, tool, *arguments):
        host, port = self.server.settings["LIFTBRIDGE_MQTT_LISTEN"].split(":")
        return run(f"mosquitto_{tool}", "-h", host, "-p", port, "-q", "1", *arguments)

    def mqtt(self, count):
        self.mosquitto("sub", "-i", f"device-{count}", "-c", "-t", "commands", "-E")
        sessions = self.server.shown("mqtt", "sessions", "--find", "device-")["sessions"]
        expected = {f"device-{it}": ["commands"] for it in range(count + 1)}
        assert {it["client_id"]: it["filters"] for it in sessions} == expected

    def mqtt_retained(self, count):
        self.mosquitto("pub", "-r", "-t", f"states/{count}", "-m", str(count))
        retained = self.mosquitto("sub", "-t", "states/#", "-C", str(count + 1))
        assert sorted(map(int, retained.split())) == list(range(count + 1))

    def schemas(self, count):
        def register(number):
            schema = json.dumps({"type": "fixed", "name": "Bytes", "size": number + 1})
            url = f"{self.server.url}/subjects/bytes-{number}/versions"
            return httpx.post(url, json={"schema": schema}, **PLAIN_HTTP).raise_for_status().json()["id"]

        assert [register(number) for number in reversed(range(count + 1))] == list(range(count + 1, 0, -1))


def start_with_mqtt(new_server):
    servers = [new_server(SETTINGS) for _ in range(3)]
    for server in servers:
        server.configure({"mqtt.listen": server.reserve_address()})
    return Brokers(servers)


def replicas(server, stream):
    return [sorted(it["replicas"]) for it in server.shown("streams", "describe", stream)["partitions"]]


def definition(server, stream):
    described = server.shown("streams", "describe", stream)
    partitions = [it["readonly"] for it in described["partitions"]]
    return described["created"], described["settings"], described["schemas"], partitions


def is_harmless(stream, attempt):
    """Kafka's calls for configs succeed if they ask for what is set already. `definition` shows any effect."""
    if re.match(
        "partitions prefer|links strays|queues create jobs-of|ElectLeaders|(Incremental)?AlterConfigs", attempt
    ):
        return True
    # The Go server allows these for its two streams.
    is_publish = re.match("publish|post .*(publish|write)", attempt)
    return stream in ["__activity", "__cursors"] and (is_publish or attempt == "streams pause @")


def test_each_harmful_change_of_an_internal_stream_is_refused(new_server, start_server, tmp_path):
    archive = {"storage.tiered.enabled": "true", "storage.tiered.remote.type": "local"}
    other = start_server(archive | {"storage.tiered.remote.path": tmp_path})
    other.create("orders")
    other.admin("backup", "create", "monday")
    cluster = start_with_mqtt(new_server)
    server = cluster.a
    server.admin("links", "add", "other", "--servers", other.grpc)
    features = Features(cluster)
    assert sorted(it["name"] for it in server.shown("streams", "list") if it["name"].startswith("__")) == INTERNAL

    for stream in INTERNAL:
        before = definition(server, stream)
        # Kafka's calls go to the leader, which `partitions prefer` has chosen by then.
        for attempts in [by_commands(server, stream, tmp_path), by_routes(server, stream), by_kafka(cluster.b, stream)]:
            assert [it.name for it in attempts if it.refusal is None and not is_harmless(stream, it.name)] == [], stream
            assert definition(server, stream) == before
            features.use(stream)

    for restarted in cluster:
        restarted.kill()
        restarted.start()
    features.use_all()


def test_replicas_of_internal_streams_are_lowered_moved_and_raised_by_each_protocol(new_server):
    cluster = start_with_mqtt(new_server)
    server, features = cluster.a, Features(cluster)

    def wait_for(is_wanted):
        wait_until(lambda: all(is_wanted(replicas(server, stream)) for stream in INTERNAL), "moved replicas")
        cluster.wait_until_whole()
        features.use_all()

    def reassign(names):
        with closing(Connection(server.address)) as connection:
            brokers = connection.call("Metadata", 1, topics=[]).brokers
            ids = [
                it.node_id for it in brokers if f"{it.host}:{it.port}" in {cluster.servers[n].address for n in names}
            ]
            for stream in INTERNAL:
                partitions = [{"partition_index": it, "replicas": ids} for it in range(len(replicas(server, stream)))]
                topics = [{"name": stream, "partitions": partitions}]
                [answer] = connection.call("AlterPartitionReassignments", 0, topics=topics).responses
                assert not any(it.error_code for it in answer.partitions), answer
        wait_for(lambda found: all(it == list(names) for it in found))

    def by_command(stream, count):
        server.admin("streams", "alter", stream, "--replication-factor", str(count))

    def by_route(stream, count):
        httpx.patch(f"{server.url}/v1/streams/{stream}", json={"replicas": count}, **PLAIN_HTTP).raise_for_status()

    for change, count in itertools.product([by_command, by_route], [1, 3]):
        for stream in INTERNAL:
            change(stream, count)
        wait_for(lambda found, count=count: all(len(it) == count for it in found))
    reassign("ab")
    reassign("bc")
    for stream in INTERNAL:
        server.admin("partitions", "assign", stream, "0", "a", "c")
    wait_for(lambda found: found[0] == ["a", "c"])
    for stream in INTERNAL:
        wish = {"action": "assign", "stream": stream, "partition": 0, "replicas": ["a", "b"]}
        httpx.post(f"{server.url}/v1/moves", json=wish, **PLAIN_HTTP).raise_for_status()
    wait_for(lambda found: found[0] == ["a", "b"])
    reassign("abc")


@pytest.mark.skipif("LIFTBRIDGE_OLD_PROGRAMS" not in os.environ, reason="needs the programs of release 0.1.2")
def test_an_upgrade_brings_back_what_release_0_1_2_has_turned_off(new_server):
    servers = [new_server(SETTINGS) for _ in range(3)]
    new = servers[0].programs
    for server in servers:
        server.programs = Path(os.environ["LIFTBRIDGE_OLD_PROGRAMS"])
    cluster = Brokers(servers)
    features = Features(cluster, OF_0_1_2)
    for stream in OF_0_1_2:
        cluster.a.admin("streams", "alter", stream, "--replication-factor", "2")
    wait_until(lambda: cluster.a.shown("cluster", "status")["partitions_moving"] == 0, "moved replicas")

    for server in cluster:
        server.stop()
        server.programs = new
        server.start()
    cluster.wait_until_whole()
    wait_until(lambda: sum(it.logged().count("it is internal again") for it in cluster) >= 5, "the repair")
    features.use_all()
