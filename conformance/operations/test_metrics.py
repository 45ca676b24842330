"""The metrics page, and the alerts and the dashboard that read it.

The tests need `promtool` and `openssl`. `--full` also needs `prometheus` and `kcat`.
"""

import json
import math
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

import grpc
import pytest
import yaml

from observing.clients import Transactional, call, publish
from observing.tools import PATIENT, ROOT, fetch, running, write_certificate
from server import MIB, SECRET, Cluster, run, wait_until

ALERTS, ALERTS_TEST = ROOT / "ops" / "alerts.yml", ROOT / "ops" / "alerts-test.yml"
RULES = [rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]
DASHBOARD = json.loads((ROOT / "ops" / "dashboard.json").read_text())
TARGETS = [(panel["title"], target) for panel in DASHBOARD["panels"] for target in panel["targets"]]
# These names break Prometheus's conventions. They are released, so they stay.
UNCONVENTIONAL = {"liftbridge_isr_count", "liftbridge_replication_lag_ms", "liftbridge_request_latency_ms"}
DAY = 86400
NOBODY = 65534


class Page:
    """The series of some servers at one moment."""

    def __init__(self, *servers):
        lines = (line for server in servers for line in server.metrics().splitlines() if line and line[0] != "#")
        self.series = [
            (name, dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels)), float(value))
            for name, labels, value in (re.fullmatch(r"(\w+)(.*) (\S+)", line).groups() for line in lines)
        ]

    def values(self, name, **labels):
        return [value for own, its, value in self.series if own == name and labels.items() <= its.items()]

    def sum(self, name, **labels):
        return sum(self.values(name, **labels))

    def labels(self, name):
        """All labels of a metric, each with all its values."""
        found = [labels for own, labels, _ in self.series if own == name]
        assert found, f"no server shows `{name}`"
        return {label: {labels.get(label, "") for labels in found} for labels in found for label in labels}


def start_with_certificates(server):
    """The client certificate is valid for 30 days, the peer certificate for 10."""
    client, peer = write_certificate(server.directory, "client", 30), write_certificate(server.directory, "solo", 10)
    server.configure({"tls.cert": client[0], "tls.key": client[1], "http.tls": "none"})
    server.configure({"clustering.tls.cert": peer[0], "clustering.tls.key": peer[1], "clustering.tls.ca": peer[0]})
    own = {"clustering.server.id": "solo", "clustering.listen": server.reserve_address(), "clustering.secret": SECRET}
    server.configure(own)
    server.start()
    return server


def start_with_group(cluster):
    """Starts the cluster with the stream `weather`, and the group `billing` at its beginning."""
    cluster.start()
    cluster.a.admin("streams", "create", "weather", "--partitions", "3", "--replication-factor", "3")
    cluster.a.admin("groups", "seek", "billing", "--stream", "weather", "--to", "earliest")
    call(cluster.a, "JoinConsumerGroup", groupId="billing", consumerId="one", streams=["weather"])
    return cluster


def start_with_lost_message(new_server):
    """Returns the running servers of a cluster in which `a` has lost a message that only the stopped `b` has."""
    settings = {"clustering.secret": SECRET, "clustering.replica.max.lag.time": "3s"}
    cluster = Cluster(new_server(f"lossy-{name}", settings) for name in "abc").start()
    cluster.a.admin("streams", "create", "pay", "--replication-factor", "2")
    cluster.a.admin("partitions", "assign", "pay", "0", "a", "b", "--wait")
    cluster.a.admin("publish", "pay", "lost")
    cluster.b.stop()
    cluster.a.stop()
    [log] = cluster.a.directory.glob("data/streams/*-pay/0/*.log")
    log.unlink()
    cluster.a.start()
    servers = [cluster.a, cluster.c]
    wait_until(lambda: Page(*servers).values("liftbridge_partition_awaited_offsets") == [1], "the report of the loss")
    return servers


def make_traffic(server):
    """Publishes one message to each partition, each by another call. Then reads, and makes one call fail."""
    publish(server, partition=0)
    publish(server, partition=1, rpc="PublishAsync")
    server.admin("publish", "weather", "rain", "--partition", "2", "--ack", "all")
    server.messages()
    with pytest.raises(grpc.RpcError):
        publish(server, stream="nowhere")


def objections(server):
    """The exit code of `promtool check metrics`, and the names that it objects to."""
    checked = subprocess.run(["promtool", "check", "metrics"], input=server.metrics(), capture_output=True, text=True)
    return checked.returncode, {line.split()[0] for line in checked.stderr.splitlines()}


def check_query(page, expression, template):
    """Every metric and label that a query and its text name must be on the page."""
    known = {"job", "instance"}
    selectors = re.findall(r"\b((?:liftbridge|process)_\w+)(?:\{([^}]*)\})?", expression)
    assert selectors or re.search(r"\bup\b", expression), expression
    for name, matchers in selectors:
        labels = page.labels(name)
        known |= set(labels)
        for label, operator, text in re.findall(r'(\w+)(=~|!~|!=|=)"([^"]*)"', matchers):
            if label == "job":
                continue
            assert label in labels, f"`{name}` has no label `{label}`"
            # A healthy server shows only a few of the codes.
            values = {code.name.lower() for code in grpc.StatusCode} if label == "code" else labels[label]
            for wanted in text.split("|") if "~" in operator else [re.escape(text)]:
                assert any(re.fullmatch(wanted, value) for value in values), f"`{name}` has no {label} `{wanted}`"
    grouped = re.findall(r"\w+", " ".join(re.findall(r"\bby \(([^)]*)\)", expression)))
    # Alerts write `$labels.name`, also in conditions. Grafana writes `{{name}}`, like the keywords of a condition.
    shown = re.findall(r"\$labels\.(\w+)", template) + re.findall(r"\{\{ ?(?!(?:else|end)\b)(\w+) ?\}\}", template)
    assert set(grouped) <= known and set(shown) <= (set(grouped) or known), expression


def test_every_alert_fires_on_trouble_and_none_on_a_healthy_cluster():
    assert b"SUCCESS" in run("promtool", "check", "rules", ALERTS)
    assert b"SUCCESS" in run("promtool", "test", "rules", ALERTS_TEST)
    tests = yaml.safe_load(ALERTS_TEST.read_text())["tests"]
    cases = [case for test in tests for case in test.get("alert_rule_test", [])]
    assert {case["alertname"] for case in cases if case["exp_alerts"]} == {rule["alert"] for rule in RULES}


def test_every_alert_has_its_value_and_its_section_in_the_manual():
    sections = re.findall(r"^## (Liftbridge\w+)$", (ROOT / "docs" / "alerts.md").read_text(), re.MULTILINE)

    assert sections == [rule["alert"] for rule in RULES]
    for rule in RULES:
        texts = rule["annotations"]
        assert texts["runbook_url"] == f"docs/alerts.md#{rule['alert'].lower()}"
        assert texts["summary"] and "$value" in texts["description"]


def test_the_page_of_a_cluster_is_valid_and_right_and_has_all_that_is_read_from_it(new_cluster, new_server, folder):
    cluster = start_with_group(new_cluster(PATIENT | {"groups.consumer.timeout": "1h"}))
    equipped = new_server()
    nats, kafka, mqtt, collector = (equipped.reserve_address() for _ in range(4))
    equipped.configure({"nats.embedded": "true", "nats.listen": nats, "kafka.listen": kafka, "mqtt.listen": mqtt})
    equipped.configure({"tracing.endpoint": f"http://{collector}"})
    equipped.configure(folder.settings)
    start_with_certificates(equipped)
    wait_until(lambda: equipped.metric("liftbridge_archive_troubles") == 0, "the metrics of the archive")

    for server in cluster:
        make_traffic(server)

    wait_until(lambda: Page(*cluster).sum("liftbridge_consumer_group_lag", group="billing") == 9, "the lag")
    cluster.a.admin("queues", "create", "jobs", "--streams", "weather", "--dead-letter", "drop")
    # One server shows it, although it never had a member.
    wait_until(lambda: Page(*cluster).values("liftbridge_queue_backlog", queue="jobs") == [9], "the backlog")
    page = Page(*cluster)
    # Followers must not count, or each sum over the servers would be three times too large.
    assert page.sum("liftbridge_messages_in_total", stream="weather") == 9
    assert page.sum("liftbridge_messages_out_total", stream="weather") == 3 + 6 + 9
    assert page.sum("liftbridge_replication_lag_ms_count", stream="weather") == 9
    assert page.values("liftbridge_consumer_group_members", group="billing") == [1]
    assert page.values("liftbridge_isr_count", stream="weather") == [3, 3, 3]
    assert sorted(page.values("liftbridge_controller")) == [0, 0, 1]
    assert [objections(server) for server in cluster] == [(3, UNCONVENTIONAL)] * 3
    assert objections(equipped)[1] <= UNCONVENTIONAL
    mirror = new_server("mirror", folder.settings)
    mirror.start()
    mirror.admin("links", "add", "eu", "--servers", cluster.a.grpc)
    mirror.admin("links", "mirror", "eu", "weather")
    wait_until(lambda: Page(mirror).values("liftbridge_link_up", stream="weather") == [1], "the mirror")
    wait_until(lambda: Page(mirror).values("liftbridge_link_failover_ready", kind="switch") == [0], "the check")
    mirror.admin("tables", "create", "weather", "--every", "5s")
    wait_until(lambda: Page(mirror).values("liftbridge_table_rows", table="weather") == [9], "the table")
    lossy = start_with_lost_message(new_server)
    # Only a server that works for a queue shows whether its copies are stuck.
    cluster.a.admin("queues", "work", "jobs", "--count", "1", "--exec", "cat")
    wait_until(lambda: set(Page(*cluster).values("liftbridge_queue_copies_stuck")) == {0}, "the work for the queue")
    page = Page(*cluster, equipped, mirror, *lossy)
    for rule in RULES:
        check_query(page, rule["expr"], rule["annotations"]["description"])
    for _, target in TARGETS:
        check_query(page, target["expr"], target.get("legendFormat", ""))
    for variable in DASHBOARD["templating"]["list"][1:]:
        check_query(page, variable["query"], "")
    manuals = "".join(path.read_text() for path in (ROOT / "docs").rglob("*.md"))
    # Two manuals leave their prefix out.
    shown = {re.sub("^liftbridge_(nats_endpoint|archive)_|_(bucket|sum|count)$", "", name) for name, _, _ in page.series}
    assert {name for name in shown if name not in manuals} == set()


def test_a_transaction_whose_marker_cannot_be_written_is_reported_until_it_ends(full, new_cluster):
    if not full:
        pytest.skip("needs --full")
    cluster = new_cluster().start()
    cluster.a.admin("streams", "create", "weather", "--replication-factor", "1")
    [stream] = call(cluster.a, "FetchMetadata", streams=["weather"]).streamMetadata
    leader = cluster.servers[stream.partitions[0].leader]
    others = [server for server in cluster if server is not leader]
    Transactional(leader, "billing", 5000).write()
    leader.kill()

    wait_until(lambda: Page(*others).sum("liftbridge_transactions_overdue") == 1, "the overdue transaction")
    assert Page(*others).sum("liftbridge_transaction_oldest_seconds") >= 35
    assert "have not ended after their time-out" in others[0].try_admin("cluster", "health").stdout
    leader.start()
    cluster.wait_until_whole()
    wait_until(lambda: Page(*cluster).sum("liftbridge_transactions_open") == 0, "the end of the transaction")


def test_traffic_is_counted_by_partition_and_the_sum_survives_a_deletion(server):
    server.admin("streams", "create", "orders", "--partitions", "2")
    for partition in (0, 1, 1):
        publish(server, {"h": "1"}, stream="orders", partition=partition, key=b"key", value=b"12345")

    page = Page(server)
    server.admin("streams", "delete", "orders", "--yes")

    for partition, count in (("0", 1), ("1", 2)):
        assert page.values("liftbridge_messages_in_total", stream="orders", partition=partition) == [count]
        assert page.values("liftbridge_bytes_in_total", stream="orders", partition=partition) == [10 * count]
    wait_until(lambda: server.metric("liftbridge_messages_in_total") == 3, "the messages in the line without labels")
    wait_until(lambda: 'stream="orders"' not in server.metrics(), "the end of the stream's series")
    assert Page(server).sum("liftbridge_messages_in_total") == page.sum("liftbridge_messages_in_total") == 3


def test_metrics_streams_none_leaves_only_sums(new_server):
    server = new_server(settings={"metrics.streams": "none"})
    server.start()
    server.create("weather")
    server.admin("groups", "seek", "billing", "--stream", "weather", "--to", "earliest")
    before = server.metric("liftbridge_messages_in_total")

    publish(server)

    assert server.metric("liftbridge_messages_in_total") == before + 1
    assert not re.search("weather|billing", server.metrics())


def test_the_lag_of_a_group_follows_its_position(server):
    labels = '{group="billing",protocol="liftbridge",stream="weather"}'
    messages = partial(server.metric, f"liftbridge_consumer_group_lag{labels}")
    seconds = partial(server.metric, f"liftbridge_consumer_group_lag_seconds{labels}")
    server.admin("groups", "seek", "billing", "--stream", "weather", "--to", "earliest")
    began = time.monotonic()
    server.publish(json.dumps([{}] * 10), "application/json")
    wait_until(lambda: messages() == 10, "the lag of a group without members")

    # A cursor has the last offset that was processed. Without members, a group moves only after its cursor is deleted.
    for offset in (-1, 3):
        call(server, "SetCursor", stream="weather", cursorId="__group:billing", offset=offset)

    wait_until(lambda: messages() == 6, "the lag at the new position")
    assert wait_until(seconds, "the age of the oldest message") <= time.monotonic() - began
    assert [row["lag"] for row in server.shown("groups", "lag", "billing")] == [6]
    server.admin("groups", "seek", "billing", "--stream", "weather", "--to", "new")
    wait_until(lambda: messages() == 0, "the end of the lag")
    assert seconds() == 0
    wait_until(lambda: server.metric("liftbridge_consumer_group_lag_partial") == 0, "a complete measurement")


def test_a_group_of_kafkas_clients_has_its_own_lag(full, new_server):
    if not full:
        pytest.skip("needs --full")
    server = new_server()
    address = server.reserve_address()
    server.configure({"kafka.listen": address, "kafka.groups.initial.rebalance.delay": "0"})
    server.start()
    server.create("weather")
    server.publish(json.dumps([{}] * 4), "application/json")

    run("kcat", "-b", address, "-G", "billing", "-X", "auto.offset.reset=earliest", "-c", "4", "weather")
    server.publish(json.dumps([{}] * 6), "application/json")

    lag = 'liftbridge_consumer_group_lag{group="billing",protocol="kafka",stream="weather"}'
    wait_until(lambda: server.metric(lag) == 6, "the lag")
    assert Page(server).values("liftbridge_consumer_group_lag", protocol="liftbridge") == []


def test_stages_and_stored_bytes_and_the_disk_agree_with_what_happened(server):
    began = time.monotonic()
    for _ in range(5):
        publish(server, value=os.urandom(10_000))

    wait_until(lambda: server.metric('liftbridge_publish_stage_seconds_count{stage="commit"}') == 5, "five commits")
    page, took, disk = Page(server), time.monotonic() - began, shutil.disk_usage(server.directory)
    seconds = {}
    for stage in ("queue", "append", "sync", "commit"):
        assert page.values("liftbridge_publish_stage_seconds_count", stage=stage) == [5]
        [seconds[stage]] = page.values("liftbridge_publish_stage_seconds_sum", stage=stage)
    assert 0 < seconds["sync"] <= seconds["commit"] < seconds["queue"] + seconds["append"] + seconds["commit"] < took
    assert page.sum("liftbridge_replication_lag_ms_sum") == pytest.approx(1000 * seconds["commit"])
    assert page.values("liftbridge_request_latency_seconds_bucket", rpc="Publish", le="30") == [5]
    assert 50_000 < page.sum("liftbridge_stored_bytes", stream="weather") < 51_000
    assert page.sum("liftbridge_disk_size_bytes") == disk.total
    # Other programs write to this disk meanwhile.
    assert page.sum("liftbridge_disk_free_bytes") == pytest.approx(disk.free, abs=disk.total / 50)


def test_a_server_with_master_keys_and_without_root_knows_its_process(new_server, monkeypatch):
    """Such a server is not dumpable, so Linux gives some files of its `/proc/self` to root."""
    server = new_server(settings={"encryption.key": os.urandom(16).hex()})
    with tempfile.TemporaryDirectory() as shared:
        Path(shared).chmod(0o777)
        shutil.copy(server.programs / "liftbridged", shared)
        server.programs = server.directory = Path(shared)
        if os.getuid() == 0:
            monkeypatch.setattr(subprocess, "Popen", partial(subprocess.Popen, user=NOBODY, group=NOBODY))
        began = time.time()
        server.start()

        page, process = Page(server), Path(f"/proc/{server.process.pid}")

        ticks = sum(map(int, (process / "stat").read_text().split()[13:15]))
        limit = re.search(r"Max open files +(\d+)", (process / "limits").read_text())[1]
        assert began <= page.sum("process_start_time_seconds") <= time.time()
        assert 0 <= page.values("process_cpu_seconds_total")[0] <= ticks / os.sysconf("SC_CLK_TCK")
        assert page.sum("process_resident_memory_bytes") == pytest.approx(server.memory(), abs=16 * MIB)
        assert 5 < page.sum("process_open_fds") < 100
        assert page.sum("process_max_fds") == int(limit)
        server.stop()


def test_certificates_show_their_expiry_and_a_reload_its_outcome(new_server):
    server = start_with_certificates(new_server())

    def days_left(use):
        end = server.metric(f'liftbridge_certificate_expiry_timestamp_seconds{{use="{use}"}}')
        return round((end - time.time()) / DAY)

    assert (days_left("client"), days_left("peer"), server.metric("liftbridge_config_reload_success")) == (30, 10, 1)
    (server.directory / "client.pem").write_text("no certificate")
    server.process.send_signal(signal.SIGHUP)
    wait_until(lambda: server.metric("liftbridge_config_reload_success") == 0, "the refusal")
    assert days_left("client") == 30
    write_certificate(server.directory, "client", 90)
    began = time.time()
    server.process.send_signal(signal.SIGHUP)
    wait_until(lambda: server.metric("liftbridge_config_reload_success") == 1, "the reload")
    assert days_left("client") == 90
    assert began <= server.metric("liftbridge_config_reload_timestamp_seconds") <= time.time()


def test_a_real_prometheus_fills_every_panel_and_notices_a_dead_server(full, new_cluster, tmp_path):
    if not full:
        pytest.skip("needs --full")
    cluster = start_with_group(new_cluster({"groups.consumer.timeout": "1h", "clustering.session.timeout": "5s"}))
    cluster.a.admin("streams", "create", "single", "--partitions", "3", "--replication-factor", "1")
    cluster.a.admin("streams", "create", "strict", "--replication-factor", "3", "--min-isr", "3")
    cluster.a.admin("queues", "create", "jobs", "--streams", "weather", "--dead-letter", "drop")
    address, file = cluster.a.reserve_address(), tmp_path / "prometheus.yml"
    job = {"job_name": "liftbridge", "static_configs": [{"targets": [server.http for server in cluster]}]}
    intervals = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    file.write_text(yaml.dump({"global": intervals, "rule_files": [str(ALERTS)], "scrape_configs": [job]}))
    flags = [f"--config.file={file}", f"--web.listen-address={address}", f"--storage.tsdb.path={tmp_path / 'series'}"]

    def query(expression):
        expression = expression.replace("$job", "liftbridge").replace("$__rate_interval", "1m")
        return fetch(f"http://{address}/api/v1/query", query=expression).json()["data"]["result"]

    def has_data(target):
        return any(not math.isnan(float(series["value"][1])) for series in query(target["expr"]))

    def alerts():
        """Also those that still wait for their `for`. The disk is left out, because it is that of the machine."""
        return {series["metric"]["alertname"] for series in query("ALERTS")} - {"LiftbridgeDiskFills"}

    def fails_to_publish():
        with suppress(grpc.RpcError):
            publish(cluster.a, stream="strict")
        return alerts() >= {f"Liftbridge{it}" for it in ("ServerDown", "NoLeader", "ReplicasMissing", "PublishFails")}

    with running("prometheus", *flags, until=lambda: fetch(f"http://{address}/-/ready")):
        for title, target in TARGETS:
            wait_until(lambda: has_data(target) or make_traffic(cluster.a), f"data in the panel `{title}`")
        wait_until(lambda: query("sum(up) == 3") and query("sum(liftbridge_controller) == 1"), "all servers")
        wait_until(lambda: not alerts(), "a healthy cluster")

        partitions = cluster.a.shown("streams", "describe", "single")["partitions"]
        leader = next(partition["leader"] for partition in partitions if partition["leader"] != "a")
        cluster.servers[leader].kill()

        wait_until(fails_to_publish, "the alerts")
        rules = fetch(f"http://{address}/api/v1/rules").json()["data"]["groups"][0]["rules"]
        assert [rule["health"] for rule in rules] == ["ok"] * len(RULES)
