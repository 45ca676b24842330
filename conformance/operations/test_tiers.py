"""Tiered storage: old messages move to a store, and readers see no border.

These tests need `minio` and `kcat`. `--full` also needs `weed` of SeaweedFS, and `azurite-blob`.
"""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from shutil import rmtree

import stores
from server import run, wait_until
from tiers import KEY, TIERED, archive, create, offsets, publish, refusal, tiers, value


def test_each_store_serves_cold_messages_and_a_restore_and_shows_a_loss(any_store, tiered):
    server = tiered(any_store)
    create(server)
    archive(server, range(0, 100))
    archive(server, range(100, 200))
    server.kill()
    newest = any_store.data_names()[-1]
    server.start()
    publish(server, range(200, 210))
    # The server dies somewhere in this upload. `test_upload_kills.py` kills it at every step.
    with subprocess.Popen([server.programs / "liftbridge-admin", "--address", server.grpc, "archive", "upload"]) as upload:
        wait_until(lambda: any_store.data_names()[-1] != newest, "the next object")
        server.kill()
        upload.kill()
    server.start()
    assert offsets(server) == list(range(210))
    server.admin("archive", "sweep")
    assert server.shown("archive", "verify", "--read")["faults"] == []
    assert server.shown("cluster", "health")["health"] == "healthy"
    server.kill()
    successor = tiered(any_store, "successor")
    old_id = successor.shown("restore", "--from", any_store.url, "--dry-run")["cluster"]
    successor.admin("restore", "--from", any_store.url, "--adopt", "--cluster", old_id, "--yes")
    publish(successor, range(210, 220))
    assert offsets(successor) == list(range(220))
    assert stores.SECRET not in server.logged() + successor.logged() + successor.metrics()
    successor.kill()
    any_store.remove(newest)
    successor.start()
    result = successor.try_admin("subscribe", "weather", "--values")
    assert "100 to 199 are missing or damaged in the archive" in result.stderr
    assert result.stdout.splitlines() == [value(number) for number in [*range(100), *range(200, 220)]]
    assert f"offsets 100 to 199: {any_store.url}/{newest} is missing" in successor.try_admin("archive", "verify").stdout


def test_the_example_of_the_manual(new_server, tmp_path, double):
    file = tmp_path / "liftbridge.yaml"
    example = """
storage:
  tiered:
    enabled: true
    local:
      retention:
        hours: 24
    remote:
      type: s3
      bucket: liftbridge-archive
      region: us-east-1
"""
    server = new_server("server", {key: it for key, it in double.settings.items() if key.endswith(("endpoint", "file"))})
    for right, wrong, key in [("24", "soon", "local.retention.hours"), ("s3", "s4", "remote.type"), ("s3", "minio", "`endpoint`")]:
        file.write_text(example.replace(right, wrong))
        assert key in server.try_start("--config", file).stderr
    file.write_text(example)
    server.start_with("--config", file)
    server.create("weather")
    publish(server, range(5))
    # The body is not signed, so only this lets the store find damage on the way.
    double.fault = lambda request: request.command == "PUT" and not request.headers["x-amz-checksum-crc64nvme"] and (400, "", {})
    server.admin("archive", "upload")
    assert tiers(server)["archive"].startswith("offsets 0 to 4")
    assert "s3://liftbridge-archive" in server.shown("cluster", "status")["archive"]


def test_positions_times_and_truncation_reach_into_the_archive(folder, tiered):
    server = tiered(folder)
    create(server)
    archive(server, range(0, 100))
    archive(server, range(100, 200))
    messages = server.messages()
    assert offsets(server, "weather", "--from", "offset:42", "--to", "offset:150") == list(range(42, 151))
    assert offsets(server, "weather", "--reverse") == list(range(199, -1, -1))
    for offset in (0, 57, 100, 199):
        assert offsets(server, "weather", "--from", messages[offset]["timestamp"], "--limit", "1") == [offset]
    server.admin("backup", "create", "monday")
    truncated = server.try_admin("streams", "truncate", "weather", "--partition", "0", "--before", "33", "--yes")
    assert truncated.returncode == 0 and "may still have them: monday" in truncated.stderr
    server.admin("archive", "upload")
    server.kill()
    server.start()
    assert offsets(server) == list(range(33, 200))


def test_retention_and_deletion_free_the_store(folder, tiered):
    server = tiered(folder)
    create(server, "--retention-max-messages", "150")
    for start in (0, 100, 200):
        archive(server, range(start, start + 100))
    assert offsets(server) == list(range(100, 300))
    server.admin("streams", "delete", "weather", "--yes")
    create(server)
    assert offsets(server) == []
    for _ in range(3):
        server.admin("archive", "sweep")
    assert [name for name in folder.names() if "/data/" in name or "/contents/" in name] == []


def test_one_object_holds_the_round_of_many_partitions(double, tiered, full):
    server, streams = tiered(double), [f"s{number}" for number in range(50 if full else 1)]
    for stream in streams:
        server.admin("streams", "create", stream, "--partitions", "200")
        publish(server, range(200), stream, "--round-robin")
    double.requests.clear()
    server.admin("archive", "upload")
    written = [name.split("/")[1] for method, name in double.requests if method == "PUT"]
    assert [folder for folder in written if folder != "probe"] == ["data", "contents", "catalogue"]
    assert server.shown("archive", "verify")["blocks"] == 200 * len(streams)


def test_retention_by_bytes_and_age_covers_both_tiers(folder, tiered):
    server = tiered(folder)
    create(server, "--retention-max-bytes", "35KiB")
    for start in (0, 100, 200):
        archive(server, range(start, start + 100))
    assert offsets(server) == list(range(100, 300))
    server.admin("streams", "alter", "weather", "--retention-max-age", "1ms")
    server.admin("archive", "upload")
    assert tiers(server)["archive"] == "no messages"
    assert server.shown("publish", "weather", "next")["offset"] == 300


def test_a_consumer_of_kafka_reads_across_the_border(folder, new_server):
    server = new_server("server", TIERED | folder.settings)
    server.configure({"kafka.listen": (address := server.reserve_address())})
    server.start()
    create(server)
    archive(server, range(0, 100))
    publish(server, range(100, 110))
    consumed = run("kcat", "-C", "-b", address, "-t", "weather", "-o", "beginning", "-e", "-q")
    assert consumed.decode().splitlines() == [value(number) for number in range(110)]


def test_tiering_is_switched_at_run_time(folder, tiered):
    server = tiered(folder)
    create(server)
    archive(server, range(0, 100))
    server.admin("streams", "alter", "weather", "--tiered", "false")
    publish(server, range(100, 200))
    server.admin("archive", "upload")
    assert tiers(server)["archive"].startswith("offsets 0 to 99")
    assert offsets(server) == list(range(200))
    server.admin("streams", "alter", "weather", "--tiered", "true")
    archive(server, range(200, 300))
    assert offsets(server) == list(range(300))


def test_the_store_has_no_plain_text_and_outlives_a_key(double, tiered, tmp_path):
    keys, old, new = tmp_path / "keys", "old " + "1f" * 32 + "\n", "new " + "2e" * 32 + "\n"
    keys.write_text(old)
    server = tiered(double, settings={"encryption.key.file": keys})
    create(server, "--encryption", "true")
    archive(server, range(0, 100))
    assert not any(b"message 0" in content for content in double.objects.values())
    assert not any(b"weather" in content for name, content in double.objects.items() if "/contents/" in name)
    server.admin("backup", "create", "monday")
    keys.write_text(old + new)
    server.admin("keys", "rotate")
    assert "these backups need `old`: monday" in server.try_admin("keys", "rewrap").stderr
    server.admin("archive", "upload")
    server.stop()
    keys.write_text(new)
    server.start()
    assert offsets(server) == list(range(100))


def test_servers_with_different_keys_upload_nothing(folder, new_cluster):
    cluster = new_cluster(TIERED | folder.settings)
    for server in cluster:
        server.settings |= KEY if server is not cluster.c else dict.fromkeys(KEY, "fedcba9876543210")
    cluster.start()
    create(cluster.a, "--encryption", "true", "--replication-factor", "3")
    publish(cluster.a, range(10))
    assert "`c`" in refusal(cluster.a, "archive", "upload")
    assert folder.data_objects() == []


def test_leaders_die_and_disks_are_lost(folder, new_cluster):
    cluster = new_cluster(TIERED | folder.settings | {"storage.tiered.upload.interval": "1s"}).start()
    create(cluster.a, "--replication-factor", "3")
    for start in (0, 100, 200):
        publish(cluster.a, range(start, start + 100))
        leader = cluster.servers[cluster.a.shown("partitions", "explain", "weather", "0")["leader"]]
        upload = subprocess.Popen([leader.programs / "liftbridge-admin", "--address", leader.grpc, "archive", "upload"])
        leader.kill()
        upload.kill()
        upload.wait()
        if start == 200:
            rmtree(leader.directory / "data" / "streams")
        leader.start()
        cluster.wait_until_whole()
    archive(cluster.a, range(300, 400))
    for server in cluster:
        assert offsets(server, "weather", "--read-isr-replica") == list(range(400))
    for server in cluster:
        server.kill()
        rmtree(server.directory / "data" / "streams")
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda server: server.start(), cluster))

    def elected():
        return cluster.a.try_admin("partitions", "elect", "weather", "0", "--from-archive", "--yes").returncode == 0

    wait_until(elected, "the election")
    cluster.wait_until_whole()
    publish(cluster.a, range(400, 410))
    assert offsets(cluster.a) == list(range(410))
    assert json.loads(cluster.a.admin("archive", "verify", "--read", "--format", "json"))["faults"] == []
