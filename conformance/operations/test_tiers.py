"""Tiered storage: old messages move to a store, and readers see no border.

These tests need `minio` and `kcat`. `--full` also needs `weed` of SeaweedFS, and `azurite-blob`.
"""

import json
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from email.utils import formatdate
from shutil import rmtree
from time import time

import httpx

import stores
from server import DEADLINE, run, wait_until
from tiers import KEY, SOON_COLD, TIERED, archive, local_start, offsets, publish, refusal, tiers, troubles, value


def create(server, *flags, stream="weather"):
    server.admin("streams", "create", stream, *SOON_COLD, *flags)


def unavailable(server):
    """The text for a reader that does not try again."""
    answer = httpx.get(f"{server.url}/v1/streams/weather/messages", timeout=DEADLINE)
    assert answer.status_code == 503, answer.text
    return answer.text


def test_each_store_serves_cold_messages_and_a_restore(any_store, tiered):
    server = tiered(any_store)
    create(server)
    archive(server, range(0, 100))
    archive(server, range(100, 200))
    server.kill()
    server.start()
    publish(server, range(200, 210))
    assert offsets(server) == list(range(210))
    server.admin("archive", "sweep")
    assert server.shown("archive", "verify", "--read")["faults"] == []
    assert server.shown("cluster", "health")["health"] == "healthy"
    server.kill()
    successor = tiered(any_store, "successor")
    successor.admin("restore", "--from", any_store.url, "--adopt", "--yes")
    publish(successor, range(210, 220))
    assert offsets(successor) == list(range(220))
    assert stores.SECRET not in server.logged() + successor.logged() + successor.metrics()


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
    server.admin("streams", "truncate", "weather", "--partition", "0", "--before", "33", "--yes")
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
    assert folder.data_objects() == []


def test_a_lost_object_costs_only_its_offsets(folder, tiered):
    server = tiered(folder)
    create(server)
    for start in (0, 100, 200):
        archive(server, range(start, start + 100))
    first, second, _ = folder.data_objects()
    second.unlink()
    content = bytearray(first.read_bytes())
    content[500] ^= 1
    first.write_bytes(content)
    server.kill()
    server.start()
    result = server.try_admin("subscribe", "weather", "--values")
    rest = result.stdout.splitlines()
    assert result.returncode == 1 and "100 to 199" in result.stderr
    assert 100 < len(rest) < 200 and rest == [value(number) for number in [*range(200 - len(rest), 100), *range(200, 300)]]
    faults = server.try_admin("archive", "verify", "--read").stdout
    assert first.name in faults and second.name in faults


def test_messages_that_are_still_local_are_uploaded_again(folder, tiered):
    server = tiered(folder)
    server.create("weather")
    publish(server, range(50))
    server.admin("archive", "upload")
    folder.data_objects()[0].unlink()
    server.try_admin("archive", "verify")
    assert server.shown("archive", "verify", "--read")["faults"] == []


def test_an_unmounted_drive_is_no_loss(folder, tiered):
    server = tiered(folder)
    create(server)
    archive(server, range(0, 100))
    server.stop()
    drive = folder.settings["storage.tiered.remote.path"]
    away = drive.rename(drive.with_name("away"))
    drive.mkdir()
    server.start()
    publish(server, range(100, 200))
    assert "mount the drive" in refusal(server, "archive", "upload")
    assert "mount the drive" in unavailable(server)
    assert list(drive.iterdir()) == []
    away.rename(drive)
    server.admin("archive", "upload")
    assert offsets(server) == list(range(200))


def test_no_file_is_deleted_while_the_store_refuses(double, tiered):
    double.fault = lambda request: (403, "AccessDenied", {})
    server = tiered(double)
    create(server)
    for start in range(0, 100, 25):
        publish(server, range(start, start + 25))
    wait_until(lambda: "denied" in troubles(server), "the reason")
    assert offsets(server) == list(range(100))
    dice = random.Random(1)
    double.fault = lambda request: dice.random() < 0.3 and (503, "SlowDown", {})
    wait_until(lambda: server.try_admin("archive", "upload").returncode == 0, "an upload")
    wait_until(lambda: local_start(server) > 0, "the deletion of archived files")
    double.fault = lambda request: None
    assert offsets(server) == list(range(100))


def test_each_fault_has_its_own_text(double, tiered):
    server = tiered(double)
    create(server)
    archive(server, range(0, 100))
    late = {"Date": formatdate(time() + 1200, usegmt=True)}
    for method, fault, text in [
        ("GET", (301, "PermanentRedirect", {"x-amz-bucket-region": "eu-west-3"}), "to `eu-west-3`"),
        ("GET", (404, "NoSuchBucket", {}), "the bucket does not exist"),
        ("GET", (403, "RequestTimeTooSkewed", late), "by 20 minutes"),
        ("GET", (400, "ExpiredToken", {}), "expired or wrong"),
        ("DELETE", (403, "AccessDenied", {}), "s3:DeleteObject"),
    ]:
        double.fault = lambda request: None
        for _ in range(2):
            server.admin("archive", "upload")
        double.fault = lambda request: request.command == method and fault
        assert text in refusal(server, "archive", "sweep")
    double.fault = lambda request: "renewed" not in request.headers["Authorization"] and (400, "ExpiredToken", {})
    double.credentials.write_text(stores.PROFILE.replace(stores.KEY_ID, "renewed"))
    wait_until(lambda: server.try_admin("archive", "sweep").returncode == 0, "the new credentials")
    assert offsets(server) == list(range(100))
    assert stores.SECRET not in server.logged()


def test_cold_readers_share_requests_and_outlive_an_outage(double, tiered):
    server = tiered(double)
    create(server)
    archive(server, range(0, 100))
    server.stop()
    double.fault = lambda request: (500, "InternalError", {})
    server.start()
    assert double.url in unavailable(server)
    publish(server, [100])
    assert offsets(server, "weather", "--from", "offset:100") == [100]
    with ThreadPoolExecutor(10) as pool:
        flags = ["--limit", "100"]
        readers = [pool.submit(offsets, server, "weather", *flags) for _ in range(10)]
        wait_until(lambda: server.metric("liftbridge_archive_waiting_readers") == 10, "waiting readers")
        double.requests.clear()
        double.fault = lambda request: None
        assert all(reader.result() == list(range(100)) for reader in readers)
    assert sum("/data/" in name for _, name in double.requests) <= 3


def test_one_object_holds_the_round_of_many_partitions(double, tiered, full):
    server, streams = tiered(double), [f"s{number}" for number in range(50 if full else 1)]
    for stream in streams:
        server.admin("streams", "create", stream, "--partitions", "200")
        publish(server, range(200), stream, "--round-robin")
    double.requests.clear()
    server.admin("archive", "upload")
    written = [name.split("/")[1] for method, name in double.requests if method == "PUT"]
    assert [folder for folder in written if folder != "probe"] == ["data", "catalogue"]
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
    keys.write_text(old + new)
    server.admin("keys", "rotate")
    server.admin("keys", "rewrap")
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
