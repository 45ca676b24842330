"""Stores that refuse, lose objects or go away, and the disks that fill up meanwhile."""

import random
import subprocess
from email.utils import formatdate
from pathlib import Path
from time import time

import pytest

import stores
from server import MIB, wait_until
from tiers import TIERED, archive, create, flip_bit, local_start, offsets, publish, refusal, troubles, unavailable, value

DISK_MIB = 24


def refuse_uploads(request):
    return request.command == "PUT" and (507, "XMinioStorageFull", {})


def test_a_lost_object_costs_only_its_offsets(folder, tiered):
    server = tiered(folder)
    create(server)
    for start in (0, 100, 200):
        archive(server, range(start, start + 100))
    first, second, _ = folder.data_objects()
    second.unlink()
    flip_bit(first, 500)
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
    assert "mount the drive" in refusal(server, "--timeout", "3s", "subscribe", "weather", "--from", "-1h")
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


@pytest.fixture
def stopped(folder, tiered):
    """A server that was killed after two uploads of 100 messages. So it has no manifest in memory at its next start."""
    server = tiered(folder)
    create(server)
    for start in (0, 100):
        archive(server, range(start, start + 100))
    server.kill()
    return server


def test_the_object_with_the_newest_manifest_costs_only_its_offsets(folder, stopped):
    server = stopped
    folder.data_objects()[-1].unlink()
    server.start()
    assert offsets(server, "weather", "--to", "offset:99") == list(range(100))
    assert "offsets 0 to" not in server.try_admin("archive", "verify").stdout
    assert "lacks messages" in server.shown("backup", "create", "monday")["remark"]
    archive(server, range(200, 300))
    server.admin("archive", "sweep")
    assert offsets(server, "weather", "--to", "offset:99") == list(range(100))


def table_of(data_object):
    return Path(str(data_object).replace("/data/", "/contents/"))


def remove_newest_manifest(folder):
    """Removes both copies, and returns their files with their contents."""
    newest = folder.data_objects()[-1]
    removed = {file: file.read_bytes() for file in (newest, table_of(newest))}
    for file in removed:
        file.unlink()
    return removed


def test_a_manifest_that_comes_back_works_again_and_no_sweep_deletes_its_blocks(folder, stopped):
    server, removed = stopped, remove_newest_manifest(folder)
    server.start()
    for number in range(200, 220):
        publish(server, [number])
        server.admin("archive", "upload")
    assert "both copies of a manifest" in refusal(server, "archive", "sweep")
    assert offsets(server, "weather", "--from", "offset:200") == list(range(200, 220))
    for file, content in removed.items():
        file.write_bytes(content)
    server.admin("archive", "sweep")
    assert offsets(server) == list(range(220))


def test_a_key_stays_in_use_while_a_manifest_is_lost(folder, tiered, tmp_path):
    keys, old, new = tmp_path / "keys", "old " + "1f" * 32 + "\n", "new " + "2e" * 32 + "\n"
    keys.write_text(old)
    server = tiered(folder, settings={"encryption.key.file": keys})
    create(server, "--encryption", "true")
    archive(server, range(0, 100))
    server.kill()
    removed = remove_newest_manifest(folder)
    keys.write_text(old + new)
    server.start()
    server.try_admin("keys", "rewrap")
    server.admin("archive", "upload")
    for file, content in removed.items():
        file.write_bytes(content)
    server.admin("archive", "upload")
    server.stop()
    keys.write_text(new)
    server.start()
    assert offsets(server) == list(range(100))


def test_the_loss_of_one_copy_of_a_manifest_is_found_and_repaired(folder, tiered):
    server = tiered(folder)
    create(server)
    archive(server, range(0, 100))
    for damage in (lambda file: table_of(file).unlink(), lambda file: flip_bit(table_of(file), 20), lambda file: flip_bit(file, -5)):
        damage(folder.data_objects()[-1])
        assert "one of two copies of a manifest" in server.try_admin("archive", "verify", "--read").stdout
        assert server.shown("archive", "verify", "--read")["faults"] == []
    assert not troubles(server)
    assert offsets(server) == list(range(100))


def test_damage_stays_a_trouble_and_backups_are_checked(folder, tiered):
    server = tiered(folder)
    create(server)
    archive(server, range(0, 100))
    flip_bit(first := folder.data_objects()[0], 500)
    server.try_admin("archive", "verify", "--read")
    assert "damaged" in server.shown("backup", "create", "monday")["remark"]
    server.admin("archive", "verify")
    assert "wrong bytes" in troubles(server)
    server.admin("streams", "delete", "weather", "--yes")
    for damage in (lambda: first.write_bytes(b""), first.unlink):
        damage()
        assert "backup `monday`, stream `weather` partition 0, offsets 0 to" in server.try_admin("archive", "verify").stdout
    server.admin("backup", "delete", "monday", "--yes")
    server.admin("archive", "verify", "--read")
    assert not troubles(server)


@pytest.fixture
def small(double, new_server):
    """A running server with a small disk."""
    server = new_server("small", TIERED | double.settings)
    (data := server.directory / "data").mkdir()
    if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", data], capture_output=True).returncode:
        pytest.skip("needs the right to mount a file system")
    try:
        server.start()
        server.admin("archive", "upload")
        yield server
    finally:
        subprocess.run(["umount", "--lazy", data], check=True)


def try_publish(server, mebibytes):
    """Publishes messages of a quarter MiB, which do not compress."""
    flags = ["--stream", "weather", "--ack", "all", "--window", "1", "--size", str(MIB // 4), "--count", str(4 * mebibytes)]
    return server.try_admin("--timeout", "2s", "bench", "publish", *flags)


def count(server):
    """The number of messages. They must begin at offset 0, and have no gap."""
    found = [message["offset"] for message in server.messages()]
    assert found == list(range(len(found)))
    return len(found)


def test_a_disk_fills_in_order_while_the_store_refuses_and_then_uploads_catch_up(double, small):
    small.admin("streams", "create", "weather", "--segment-max-bytes", "1MiB", "--cleaner-interval", "1s")
    assert try_publish(small, 6).returncode == 0
    small.admin("archive", "upload")
    assert local_start(small) == 0, "archived files stay for a day while there is room"

    double.fault = refuse_uploads
    wait_until(lambda: try_publish(small, 1).returncode and local_start(small) > 16, "a full disk without archived files")
    small_publish = ["--timeout", "2s", "publish", "weather", "x" * 100_000, "--ack", "all"]
    assert "disk is full" in wait_until(lambda: small.try_admin(*small_publish).stderr, "a disk that is full again")
    wait_until(lambda: "the disk fills up, because" in troubles(small), "the cause")
    assert "full or read-only" in troubles(small)
    assert local_start(small) <= 24
    stored = count(small)

    double.fault = lambda request: None
    wait_until(lambda: local_start(small) > 24 and not try_publish(small, 1).returncode, "room")
    wait_until(lambda: not troubles(small), "the end of the troubles")
    assert count(small) >= stored + 4


def test_retention_keeps_the_disk_from_filling_while_the_store_refuses(double, small):
    double.fault = refuse_uploads
    flags = ["--segment-max-bytes", "1MiB", "--cleaner-interval", "1s", "--retention-max-age", "1ms"]
    small.admin("streams", "create", "weather", *flags)
    for turn in range(1, 5):
        assert try_publish(small, DISK_MIB // 3).returncode == 0
        wait_until(lambda: local_start(small) > 32 * turn - 8, "retention")
    assert double.data_names() == []
