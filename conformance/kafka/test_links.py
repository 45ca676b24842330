"""Mirrors and merges between clusters, with the clients of other projects."""

import json
import os
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import httpx
import pytest
from brokers import background, java, tool
from certificates import write_certificates
from clients import Admin, code_of, commit, committed, config, consumer, numbered, produce, read, result, values
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource
from registries import ORDER, Registry, create_checked, deserialized, serializer
from server import DEADLINE, MIB, SECRET, Cluster, run, wait_until
from sites import Proxy, link, linked_clusters, log_of, status, wait_for_state

HERE = Path(__file__).parent
GAP = 1 << 24


@pytest.fixture(scope="module")
def go_programs(tmp_path_factory):
    """`load` and `reader`, which use Liftbridge's Go client."""
    folder = tmp_path_factory.mktemp("go")
    run("go", "build", "-o", folder, "./load", "./reader", cwd=HERE.parent / "go")
    return folder


def mirrored(start_server, cleanup, *flags, **way):
    """`us` mirrors `orders` of `eu` through a proxy."""
    eu, us = start_server(), start_server()
    proxy = Proxy(cleanup, eu.grpc, **way)
    eu.admin("streams", "create", "orders", *flags)
    link(us, "eu", [proxy])
    us.admin("links", "mirror", "eu", "orders")
    wait_for_state(us, "copying")
    return eu, us, proxy


def store(folder):
    folder.mkdir(exist_ok=True)
    return {
        "storage.tiered.enabled": "true",
        "storage.tiered.remote.type": "local",
        "storage.tiered.remote.path": folder,
    }


def allow_large_messages(server):
    larger = ConfigEntry("max.message.bytes", str(3 * MIB), incremental_operation=AlterConfigOpType.SET)
    admin = Admin(server)
    result(admin.incremental_alter_configs([ConfigResource("topic", "orders", incremental_configs=[larger])]))


def wait_for_copy(source, mirror, partitions=1):
    for partition in range(partitions):
        wanted = log_of(source, partition)
        wait_until(lambda: log_of(mirror, partition) == wanted, "the copy")  # noqa: B023


def test_the_commands_of_the_manual_work_with_tls_and_rules(new_server, tmp_path, full):
    write_certificates(tmp_path, ["server"])
    settings = {"tls.cert": tmp_path / "server.pem", "tls.key": tmp_path / "server.key"}
    settings |= {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
    settings |= {"links.directory": tmp_path} | ({"clustering.secret": SECRET} if full else {})
    sites = {name: [new_server(settings) for _ in range(3 if full else 1)] for name in ["eu", "us"]}
    login = {"LIFTBRIDGE_USER": "root", "LIFTBRIDGE_PASSWORD": "root-secret"}
    trusting = ["--tls-ca", tmp_path / "ca.pem"]
    for name, servers in sites.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "ca.pem").write_bytes((tmp_path / "ca.pem").read_bytes())
        (tmp_path / name / "login").write_text("link:link-secret\n")
        for server in Cluster(servers) if full else servers:
            server.start()
        first = servers[0]
        first.environment |= login
        first.admin = partial(first.admin, *trusting)
        adding = [first.programs / "liftbridge-admin", "--address", first.grpc, *trusting, "users", "add", "link"]
        run(*adding, input=b"link-secret", env=first.environment)
        first.admin("acl", "add", "link", "--allow", "Subscribe,AlterStream", "--stream", "orders*")
        first.admin("acl", "add", "link", "--allow", "Subscribe", "--stream", "profiles")
        first.admin("streams", "create", "profiles", "--compact-enabled", "true")
        first.admin("publish", "profiles", name, "--key", "ada", "--ack", "all")
    eu, us = (servers[0] for servers in sites.values())
    for stream in ["orders", "orders.late", "payroll"]:
        eu.admin("streams", "create", stream)
    eu.admin("publish", "orders", "a", "--ack", "all")

    link(us, "eu", sites["eu"])
    link(eu, "us", sites["us"])
    assert "no such stream that the link may read" in us.admin("links", "mirror", "eu", "payroll").decode()
    us.admin("links", "mirror", "eu", "orders*")
    wait_for_state(us, "copying")
    us.admin("links", "switch", "orders")

    def refusal():
        return eu.try_admin(*trusting, "publish", "orders", "refused").stderr

    # The former source says "try again" until it has seen that the switch was not given up.
    wait_until(lambda: "a switch moves the writers" not in refusal(), "the end of the switch")
    assert "mirrors us/orders" in refusal()
    us.admin("publish", "orders", "b", "--ack", "all")
    wait_until(lambda: eu.values("orders") == ["a", "b"], "the copy back")
    for own, other in [(us, "eu"), (eu, "us")]:
        own.admin("links", "merge", other, "profiles", "--conflicts", "latest")
    wait_until(lambda: eu.values("profiles")[-1] == us.values("profiles")[-1] == "us", "one table")
    for server in sites["eu"]:
        server.kill()
    us.admin("links", "takeover", "orders*", "--yes")
    us.admin("publish", "orders.late", "c", "--ack", "all")
    assert [it["offset"] for it in us.messages("orders.late")] == [GAP]


@pytest.mark.full
def test_three_kinds_of_writers_are_mirrored_while_all_servers_are_killed(new_server, go_programs, cleanup, tmp_path):
    eu, us = linked_clusters(new_server)
    eu.a.admin("streams", "create", "orders", "--partitions", "2", "--replication-factor", "3")
    us.a.admin("links", "mirror", "eu", "orders")
    transactions = java(HERE / "java/Transactions.java", eu.address, "orders", 10**6, 4, 3)
    curl = "curl -s -m 2 -H 'Content-Type: text/plain' -d curl $url/v1/streams/orders/publish/raw?ack=all"
    writers = {
        "go": [go_programs / "load", ",".join(it.grpc for it in eu), "orders", "2", "go"],
        "java": transactions,
        "curl": ["sh", "-c", f"while sleep 0.1; do for url in {' '.join(it.url for it in eu)}; do {curl}; done; done"],
    }
    writers = [background(cleanup, command, tmp_path / f"{name}.log") for name, command in writers.items()]
    wait_until(lambda: bytes(256) in values(eu, "orders"), "the first transaction")

    def wait_for_progress():
        count = len(values(us, "orders"))
        wait_until(lambda: len(values(us, "orders")) > count + 50, "more copies")

    for cluster in [eu, us]:
        cluster.kill_each(wait_for_progress)
    assert [it.poll() for it in writers] == [None] * 3
    for writer in writers:
        writer.kill()
    # The next process of the name aborts the open transaction.
    Producer(config(eu, transactional_id="orders")).init_transactions(DEADLINE)

    wait_for_copy(eu, us, 2)
    found = values(us, "orders", 0, isolation_level="read_uncommitted")
    assert found == values(eu, "orders", 0) != values(eu, "orders", 0, isolation_level="read_uncommitted")
    assert {it[:2] for it in found + values(us, "orders", 1)} == {b"go", b"cu", bytes(2)}


@pytest.mark.full
def test_all_kinds_of_readers_go_on_after_a_takeover_and_the_source_rejoins(new_server, go_programs, cleanup, tmp_path):
    eu, us = linked_clusters(new_server, {"cursors.stream.partitions": 1, "cursors.stream.replication.factor": 3})
    proxies = {own: {id_: Proxy(cleanup, it.grpc) for id_, it in own.servers.items()} for own in [eu, us]}
    for own, name, other in [(us, "eu", eu), (eu, "us", us)]:
        link(own.a, name, proxies[other].values(), *(f"--route={id_}={it.grpc}" for id_, it in proxies[other].items()))
    eu.a.admin("streams", "create", "orders", "--replication-factor", "3")
    eu.a.admin("queues", "create", "jobs", "--streams", "orders", "--start", "earliest")
    us.a.admin("links", "mirror", "eu", "orders")
    event_ids = []

    def read_on(cluster, numbers):
        """Each reader goes on at its stored position, and must get exactly these numbers."""
        count, wanted, log = str(len(numbers)), [str(it) for it in numbers], tmp_path / f"go-{numbers[0]}.log"
        member = background(cleanup, [go_programs / "reader", cluster.a.grpc, "orders", "group"], log)
        flags = ["--topic", "orders", "--group", "java", "--from-beginning", "--max-messages", count]
        assert tool("consumer.ConsoleConsumer", cluster, *flags).split() == wanted
        cluster.a.admin("queues", "work", "jobs", "--count", count, "--exec", f"(cat; echo) >> {log}.jobs")
        assert Path(f"{log}.jobs").read_text().split() == wanted
        headers, events = {"Accept": "text/event-stream"} | ({"Last-Event-ID": event_ids[-1]} if event_ids else {}), []
        url = f"{cluster.a.url}/v1/streams/orders/messages?from=earliest"
        with httpx.stream("GET", url, headers=headers, timeout=DEADLINE) as answer:
            for name, _, text in (line.partition(": ") for line in answer.iter_lines()):
                events += [json.loads(text)["value"]] if name == "data" else []
                if name == "id" and len(events) == len(wanted):
                    event_ids.append(text)
                    break
        assert events == wanted
        wait_until(lambda: lags(cluster.a, "readers") == [0], "the commit of the Go group")
        member.kill()
        assert log.read_text().split() == wanted

    def lags(server, *group):
        shown = server.try_admin("groups", "lag", *group, "--format", "json").stdout
        return [it["lag"] for it in json.loads(shown or "[]")]

    def backlog():
        shown = us.a.try_admin("queues", "describe", "jobs", "--format", "json").stdout
        return [it["backlog"] for it in json.loads(shown or "{}").get("partitions", [])]

    producer = Producer(config(eu, transactional_id="first"))
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    for value in numbered(range(20)):
        producer.produce("orders", value)
    producer.commit_transaction(DEADLINE)
    read_on(eu, range(20))
    wait_until(lambda: lags(us.a, "readers") == lags(us.a, "java", "--kafka") == [0], "the positions")
    wait_until(lambda: backlog() == [0], "the position of the queue")
    for proxy in proxies[eu].values():
        proxy.cut()
    strays = produce(eu, "orders", numbered(range(20, 25)))
    for server in eu:
        server.kill()

    us.a.admin("links", "takeover", "orders", "--yes")
    described = tool("consumer.group.ConsumerGroupCommand", us, "--describe", "--group", "java")
    assert described.split("orders")[1].split()[:4] == ["0", "21", "21", "0"]
    produce(us, "orders", numbered(range(25, 30)))
    read_on(us, range(25, 30))

    new_bytes = sum(len(it) for it in produce(us, "orders", [os.urandom(1000) for _ in range(4000)]))
    for proxy in proxies[eu].values():
        proxy.cut(False)
    with ThreadPoolExecutor() as pool:
        # A server is ready only when most of them run.
        list(pool.map(lambda server: server.start(), eu))
    wait_until(lambda: len(values(eu, "orders")) == 30 + 4000, "the rejoin")
    assert sum(it.answer_bytes for it in proxies[us].values()) < 1.2 * new_bytes
    assert eu.a.admin("links", "strays", "orders").decode().split() == ["orders/0", str(strays[0].offset()), "to", "25"]
    assert [it for it in log_of(eu) if it[0] not in range(21, 26)] == log_of(us)


@pytest.mark.full
def test_ten_switches_with_killed_controllers_lose_nothing_and_repeat_nothing(new_server, cleanup, record_property):
    clusters = linked_clusters(new_server)
    clusters[0].a.admin("streams", "create", "orders", "--replication-factor", "3", "--duplicate-window", "1h")
    clusters[1].a.admin("links", "mirror", "eu", "orders")
    wait_for_state(clusters[1].a, "copying")
    acked, is_over = [], threading.Event()

    def publish():
        """Each message goes to one server after the other, until one takes it."""
        urls = [f"{it.url}/v1/streams/orders/publish/raw?ack=all" for cluster in clusters for it in cluster]
        with httpx.Client(timeout=3, headers={"Content-Type": "text/plain"}) as client:
            while not is_over.wait(0.005):
                try:
                    number = str(len(acked))
                    client.post(urls[0], content=number, headers={"Idempotency-Key": number}).raise_for_status()
                    acked.append(number)
                except httpx.HTTPError:
                    urls.append(urls.pop(0))

    publisher = threading.Thread(target=publish)
    publisher.start()
    cleanup.callback(is_over.set)
    for turn in range(10):
        new, struck, count = clusters[1 - turn % 2], clusters[turn // 2 % 2], len(acked)
        wait_until(lambda: len(acked) > count + 20, "acks")  # noqa: B023
        controller = struck.servers[struck.a.shown("cluster", "status")["controller"]]
        # A switch takes about a third of a second. Each turn kills in a later step of it.
        killer = threading.Timer(0.05 + 0.04 * turn, controller.kill)
        killer.start()
        asked = next(it for it in new if it is not controller)
        while asked.try_admin("links", "switch", "orders").returncode and status(asked)[0]["state"] != "writable":
            time.sleep(0.2)
        killer.join()
        controller.start()
        struck.wait_until_whole()
    count = len(acked)
    wait_until(lambda: len(acked) > count, "the last acks")
    is_over.set()
    publisher.join()
    record_property("messages across ten switches", len(acked))
    wait_for_copy(*clusters)
    found = [it.decode() for it in values(clusters[0], "orders")]
    assert found in (acked, [*acked, str(len(acked))])


def test_kafkas_clients_cannot_change_a_mirror(start_server, cleanup):
    _, us, _ = mirrored(start_server, cleanup)
    admin, ended = Admin(us), ConfigEntry("liftbridge.mirror", None, incremental_operation=AlterConfigOpType.DELETE)
    change = ConfigResource("topic", "orders", incremental_configs=[ended])
    result(admin.incremental_alter_configs([change]))
    assert code_of(lambda: produce(us, "orders", ["refused"])) == "POLICY_VIOLATION"
    assert values(us, "orders") == []


def test_a_group_before_a_marker_has_no_lag_after_a_takeover(start_server, cleanup):
    eu, us, proxy = mirrored(start_server, cleanup)
    eu.admin("publish", "orders", "a", "--transaction")
    commit(eu, "billing", "orders", 1)
    wait_until(lambda: committed(us, "billing", "orders") == 1 and status(us)[0]["lag_messages"] == 0, "the position")
    proxy.cut()
    us.admin("links", "takeover", "orders", "--yes")
    assert committed(us, "billing", "orders") == 2
    assert produce(us, "orders", ["b"])[0].offset() == committed(us, "billing", "orders") > GAP


def test_a_merge_that_waits_for_a_transaction_says_so_and_holds_up_no_mirror(start_server, cleanup):
    eu, us, _ = mirrored(start_server, cleanup)
    eu.create("profiles")
    us.admin("links", "merge", "eu", "profiles", "--conflicts", "latest")
    wait_for_state(us, "copying", "profiles")
    producer = Producer(config(us, transactional_id="open", transaction_timeout_ms=600_000))
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    producer.produce("profiles", "us", key="ada")
    producer.flush(DEADLINE)
    produce(eu, "profiles", [{"key": "ada", "value": "eu"}, *(os.urandom(10_000) for _ in range(100))])

    wait_until(lambda: "open transaction" in status(us, "profiles")[0]["detail"], "the cause")
    assert status(us, "profiles")[0]["lag_messages"] > 0
    produce(eu, "orders", ["a"])
    wait_for_copy(eu, us)
    producer.commit_transaction(DEADLINE)
    wait_until(lambda: len(values(us, "profiles")) == 102, "the merge")


@pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"])
def test_librdkafka_follows_a_mirror_whose_source_aborts_many_transactions(start_server, cleanup, isolation):
    eu, us, _ = mirrored(start_server, cleanup)
    producer = Producer(config(eu, transactional_id="aborting"))
    producer.init_transactions(DEADLINE)
    reader = cleanup.enter_context(closing(consumer(us, isolation_level=isolation, enable_partition_eof=True)))
    reader.assign([TopicPartition("orders", 0, 0)])
    for count in range(1, 15):
        producer.begin_transaction()
        producer.produce("orders", "aborted")
        producer.flush(DEADLINE)
        producer.abort_transaction(DEADLINE)
        while (end := reader.poll(DEADLINE)).offset() < 2 * count:
            assert end.error().name() == "_PARTITION_EOF"
        assert end.error().name() == "_PARTITION_EOF"


def test_a_mirror_follows_a_larger_limit_for_messages(start_server, cleanup):
    eu, us, _ = mirrored(start_server, cleanup)
    allow_large_messages(eu)
    produce(eu, "orders", [bytes(2 * MIB)], message_max_bytes=3 * MIB)
    wait_for_copy(eu, us)


def test_an_archived_source_is_mirrored_whole_with_its_schemas(start_server, cleanup, tmp_path):
    eu, us = start_server(store(tmp_path)), start_server()
    create_checked(
        eu, "orders", "full", "--segment-max-bytes", "2KiB", "--local-retention", "1ms", "--cleaner-interval", "1s"
    )
    Registry(cleanup, eu.url).register_order("AVRO")
    encode = serializer(eu.url, "AVRO")
    sent = produce(eu, "orders", [encode(ORDER | {"id": it}) for it in range(1000)], batch_num_messages=20)
    eu.admin("archive", "upload")

    def local_bytes():
        total = 0
        for file in eu.partition_directory("orders").glob("*.log"):
            # The server deletes files meanwhile.
            with suppress(FileNotFoundError):
                total += file.stat().st_size
        return total

    wait_until(lambda: local_bytes() * 10 < sum(len(it) for it in sent) * 2, "the deletion of archived files")

    link(us, "eu", [eu])
    for stream in ["__schemas", "orders"]:
        us.admin("links", "mirror", "eu", stream)
    wait_for_copy(eu, us)
    eu.kill()
    assert deserialized(us.url, "AVRO", read(us, "orders")) == [ORDER | {"id": it} for it in range(1000)]


@pytest.mark.parametrize("kind", ["mirror", "merge"])
def test_a_link_goes_on_behind_restored_messages(start_server, tmp_path, kind):
    eu, old, new = start_server(), start_server(store(tmp_path / "a")), start_server(store(tmp_path / "b"))
    eu.create("orders")
    produce(eu, "orders", numbered(range(3000)))
    link(old, "eu", [eu])
    old.admin("links", kind, "eu", "orders")
    wait_until(lambda: len(values(old, "orders")) == 3000, "the first copy")
    own = numbered(range(-3000, 0)) if kind == "merge" else []
    produce(old, "orders", own)
    old.admin("archive", "upload")
    new.admin("restore", "--from", f"file://{tmp_path}/a", "--yes", *(["--copy"] if kind == "mirror" else []))

    produce(eu, "orders", ["new"])
    link(new, "eu", [eu])
    new.admin("links", kind, "eu", "orders")
    found = wait_until(lambda: (found := values(new, "orders"))[-1] == b"new" and found, "the next message")
    assert found == [*numbered(range(3000)), *own, b"new"]


@pytest.mark.full
def test_three_clusters_merge_a_million_messages_across_kills_and_a_long_cut(start_server, cleanup):
    sites, count = [start_server({"producers.expire.after": "10s"}) for _ in range(3)], 334_000
    proxies = [Proxy(cleanup, it.grpc) for it in sites]
    for site in sites:
        site.create("orders")
        site.admin("streams", "create", "table", "--compact-enabled", "true", "--segment-max-bytes", "256KiB")
    for own, site in enumerate(sites):
        for other in {0, 1, 2} - {own}:
            link(site, f"site-{other}", [proxies[other]])
            for stream in ["orders", "table"]:
                site.admin("links", "merge", f"site-{other}", stream)

    for part, start in enumerate(range(0, count, count // 10)):
        for own, site in enumerate(sites):
            produce(site, "orders", (b"%d/%d" % (own, it) for it in range(start, start + count // 10)))
            change = lambda: {"key": b"%d" % random.randrange(10_000), "value": random.choice([None, os.urandom(8)])}
            produce(site, "table", [change() for _ in range(3000)])
        sites[part % 3].kill()
        sites[part % 3].start()
        proxies[0].cut(part in (4, 5))
        time.sleep(15 if part == 4 else 0)

    def table(site):
        return {key: value for key, value in {it.key(): it.value() for it in read(site, "table")}.items() if value}

    for site in sites:
        wait_until(lambda: len(values(site, "orders")) >= 3 * count, "all messages")  # noqa: B023
        found = values(site, "orders")
        for origin in range(3):
            assert [it for it in found if it[0] == ord("0") + origin] == [
                b"%d/%d" % (origin, it) for it in range(count)
            ]
    wait_until(lambda: table(sites[0]) == table(sites[1]) == table(sites[2]), "one table")
    assert 4000 < len(table(sites[0])) < 6000


@pytest.mark.full
def test_a_batch_of_2_mib_passes_64_kbit_in_one_call(start_server, cleanup):
    eu, us, _ = mirrored(start_server, cleanup, bytes_per_second=8000)
    allow_large_messages(eu)
    batch = [os.urandom(2 * MIB)]
    produce(eu, "orders", batch, message_max_bytes=3 * MIB)
    time.sleep(200)
    wait_until(lambda: status(us)[0]["copied_bytes"] > 2 * MIB, "the batch")
    assert (values(us, "orders"), status(us)[0]["restarts"]) == (batch, 0)
