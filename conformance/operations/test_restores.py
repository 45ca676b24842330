"""Backups, restores, mounts, and imports from the Go server."""

import json
import struct
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from shutil import copytree, rmtree

import pytest

import stores
from server import run, wait_until
from tiers import KEY, SOON_COLD, TIERED, archive, flip_bit, offsets, publish, refusal, troubles

ROOT = Path(__file__).parents[2]
FIXTURE = ROOT / "crates" / "go-directory" / "fixture"
CURSORS = {"cursors.stream.partitions": 1}


@pytest.fixture
def old(folder, tiered):
    server = tiered(folder, "old", CURSORS)
    server.admin("streams", "create", "weather", *SOON_COLD)
    archive(server, range(0, 100))
    return server


@pytest.fixture
def new(tmp_path_factory, tiered):
    """A server with a store of its own."""
    with stores.folder(tmp_path_factory.mktemp("other")) as store:
        yield tiered(store, "new", CURSORS)


def cursor(server, name, stream, partition):
    return server.shown("cursors", "get", name, stream, "--partition", str(partition))["offset"]


def test_a_new_cluster_gets_messages_settings_rights_and_positions(folder, old, new):
    old.admin("streams", "create", "prices", "--compact-enabled", "true", "--partitions", "2", "--subject", "shop.prices")
    for price in "123":
        old.admin("publish", "prices", price, "--key", "tea", "--partition", "1", "--ack", "all")
        old.admin("cursors", "set", "billing", "weather", price)
        old.admin("archive", "upload")
    old.admin("acl", "add", "ada", "--stream", "weather", "--allow", "read")
    old.admin("archive", "upload")
    assert "say --yes" in refusal(new, "restore", "--from", folder.url)
    assert len(new.shown("restore", "--from", folder.url, "--dry-run")["streams"]) == 2
    assert "weather" not in new.admin("streams", "list").decode()
    new.admin("restore", "--from", folder.url, "--yes")
    assert new.messages() == old.messages()
    wait_until(lambda: new.messages("prices", "--partition", "1") == old.messages("prices", "--partition", "1"), "the copy")
    assert cursor(new, "billing", "weather", 0) == 3
    assert "ada" in new.admin("acl", "list").decode()
    assert "exists" in refusal(new, "restore", "--from", folder.url, "--yes")
    archive(new, range(100, 200))
    old.admin("streams", "delete", "weather", "--yes")
    for _ in range(4):
        old.admin("archive", "sweep")
        new.admin("archive", "sweep")
    new.kill()
    new.start()
    assert offsets(new) == list(range(200))


def test_a_backup_outlives_its_stream(folder, old):
    between = old.messages()[60]["timestamp"]
    assert old.shown("backup", "create", "monday")["messages"] == 100
    assert "exists" in refusal(old, "backup", "create", "monday")
    old.admin("streams", "delete", "weather", "--yes")
    for _ in range(4):
        old.admin("archive", "sweep")
    old.admin("restore", "--from", folder.url, "--backup", "monday", "--as", "old-%", "--yes")
    [restored] = old.shown("restore", "--from", folder.url, "--backup", "monday", "--at", between, "--yes")["streams"]
    assert restored["messages"] == 61
    old.admin("backup", "delete", "monday", "--yes")
    for _ in range(4):
        old.admin("archive", "sweep")
    publish(old, range(61, 70))
    old.kill()
    old.start()
    assert (offsets(old, "old-weather"), offsets(old)) == (list(range(100)), list(range(70)))
    assert "monday" not in old.admin("backup", "list").decode()


def test_a_backup_needs_no_tiering(folder, tiered, new):
    old = tiered(folder, "old", {"storage.tiered.enabled": "false"})
    old.admin("streams", "create", "weather", *SOON_COLD)
    publish(old, range(100))
    old.admin("backup", "create", "monday")
    new.admin("restore", "--from", folder.url, "--backup", "monday", "--copy", "--yes")
    wait_until(lambda: len(offsets(new)) == 100, "the copy")
    rmtree(folder.settings["storage.tiered.remote.path"])
    new.kill()
    new.start()
    publish(new, range(100, 110))
    assert offsets(new) == list(range(110))


def test_an_archive_without_catalogues_is_restored_from_its_tables_of_contents(folder, old, new):
    old.admin("streams", "create", "prices", "--partitions", "3", "--subject", "shop.prices")
    old.admin("publish", "prices", "deleted", "--partition", "0", "--ack", "all")
    old.admin("archive", "upload")
    old.admin("streams", "delete", "prices", "--yes")
    old.admin("streams", "create", "prices", "--partitions", "3", "--subject", "shop.prices")
    old.admin("publish", "prices", "kept", "--partition", "1", "--ack", "all")
    old.admin("cursors", "set", "billing", "weather", "7")
    archive(old, range(100, 200))
    old.kill()
    for name in (name for name in folder.names() if "/catalogue/" in name):
        folder.remove(name)
    assert "has no catalogue" in new.admin("restore", "--from", folder.url, "--yes").decode()
    publish(new, [200])
    assert offsets(new) == list(range(201))
    assert new.values("prices") == ["kept"]
    described = new.shown("streams", "describe", "prices")
    assert (described["subject"], len(described["partitions"])) == ("shop.prices", 3)
    assert cursor(new, "billing", "weather", 0) == 7


def test_a_restore_names_losses_and_brings_back_the_rest(folder, old, new):
    old.admin("streams", "create", "prices", "--compact-enabled", "true")
    for key in ("tea", "milk"):
        old.admin("publish", "prices", key, "--key", key, "--ack", "all")
        old.admin("archive", "upload")
    old.admin("archive", "upload")
    old.kill()
    folder.data_objects()[-2].unlink()
    flip_bit(max(folder.settings["storage.tiered.remote.path"].glob("*/catalogue/*")), 20)
    assert "restore without --copy" in refusal(new, "restore", "--from", folder.url, "--copy", "--yes")
    notes = " ".join(new.shown("restore", "--from", folder.url, "--yes")["notes"])
    assert "another state is restored" in notes and "messages are lost: stream `prices` partition 0, offsets 0 to 0" in notes
    new.admin("publish", "prices", "salt", "--key", "salt", "--ack", "all")
    new.admin("archive", "upload")
    read = new.try_admin("subscribe", "prices", "--values")
    assert read.stdout.split() == ["milk", "salt"] and "0 to 0 are missing" in read.stderr


def test_an_adopted_cluster_stops_its_uploads(folder, old, new):
    old_id = new.shown("restore", "--from", folder.url, "--dry-run")["cluster"]
    new.admin("restore", "--from", folder.url, "--adopt", "--cluster", old_id, "--yes")
    publish(old, range(100, 110))
    assert "adopted" in refusal(old, "archive", "upload") + refusal(old, "archive", "sweep")
    assert "adopted" in troubles(old)


def test_a_mount_follows_its_source(folder, old, tiered, tmp_path_factory):
    with stores.folder(tmp_path_factory.mktemp("other")) as store:
        new = tiered(store, "new", {"storage.tiered.upload.interval": "1s"})
    new.admin("streams", "mount", "weather", "--from", folder.url)
    new.admin("streams", "mount", "weather", "--from", folder.url, "--as", "pinned", "--pin")
    assert offsets(new) == list(range(100))
    assert "readonly" in refusal(new, "publish", "weather", "x")
    assert "mount" in new.admin("partitions", "explain", "weather", "0").decode()
    archive(old, range(100, 200))
    old.admin("streams", "truncate", "weather", "--partition", "0", "--before", "150", "--yes")
    for _ in range(4):
        old.admin("archive", "sweep")
    wait_until(lambda: offsets(new) == list(range(150, 200)), "the next state")
    assert offsets(new, "pinned") == list(range(100))


def test_a_copy_of_the_data_directory_spares_the_objects_of_the_original(folder, old, new_server):
    old.stop()
    copy = new_server("copy", TIERED | folder.settings | CURSORS)
    copytree(old.directory / "data", copy.directory / "data")
    old.start()
    old.admin("archive", "upload")
    copy.start()
    # An object that the original has just uploaded, and that no catalogue has yet.
    archive(old, range(100, 200))
    max(folder.settings["storage.tiered.remote.path"].glob("*/catalogue/*")).unlink()
    assert copy.shown("archive", "sweep")["deleted_objects"] == 0
    assert old.shown("archive", "verify")["faults"] == []


def test_a_restore_says_what_differs_in_the_new_cluster(folder, old, tiered):
    old.admin("acl", "add", "bob", "--stream", "weather", "--deny", "read")
    old.admin("archive", "upload")
    cluster = old.shown("cluster", "status")["cluster"]
    new = tiered(folder, "new", {"streams.retention.max.messages": 10, "streams.retention.max.age": "1ms"})
    notes = " ".join(new.shown("restore", "--from", folder.url, "--cluster", cluster, "--as", "old-%", "--yes")["notes"])
    assert "old rules are not restored" in notes and "no limit of messages" in notes and "no age limit" in notes
    assert cluster in new.shown("backup", "create", "own")["remark"]
    assert offsets(new, "old-weather") == list(range(100))
    [pin] = old.shown("backup", "list")
    assert "would lose messages" in refusal(old, "backup", "delete", pin["name"], "--yes")


def test_a_compacted_stream_at_a_time_has_its_keys(folder, old):
    old.admin("streams", "create", "prices", "--compact-enabled", "true", "--segment-max-bytes", "4KiB", "--cleaner-interval", "1s")
    publish(old, range(20), "prices", "--key", "tea")
    old.admin("archive", "upload")
    old.admin("publish", "weather", "marks the time")
    for start in (20, 40):
        publish(old, range(start, start + 20), "prices", "--key", "tea")
    wait_until(lambda: offsets(old, "prices")[0] >= 20, "compaction")
    old.admin("archive", "upload")
    old.admin("restore", "--from", folder.url, "--streams", "prices", "--as", "then", "--at", old.messages()[-1]["timestamp"], "--yes")
    assert offsets(old, "then")[-1] == 19


def test_an_interrupted_restore_is_repeated(double, tiered):
    old = tiered(double, "old", CURSORS)
    for number in range(100):
        old.create(f"s{number:02}")
    old.admin("cursors", "set", "billing", "s00", "0")
    old.admin("archive", "upload")
    command = ["restore", "--from", double.url, "--yes"]
    new = tiered(double, "new", CURSORS)
    with ThreadPoolExecutor(1) as pool:
        pool.submit(new.try_admin, *command)
        wait_until(lambda: b"s00" in new.admin("streams", "list"), "a stream")
        new.kill()
    new.start()
    # A stream takes publishes only once the positions are stored.
    if new.try_admin("publish", "s00", "x").returncode != 0:
        new.admin(*command)
    assert cursor(new, "billing", "s00", 0) == 0


def check_imported(server):
    found = []
    for stream, partition in [("orders", 0), ("orders", 1), ("recent", 0), ("secrets", 0)]:
        found += [(stream, it) for it in server.messages(stream, "--partition", str(partition))]
    expected = [json.loads(line) for line in (FIXTURE / "expected.jsonl").read_text().splitlines()]
    for (stream, message), wanted in zip(found, expected, strict=True):
        seconds, fraction = message["timestamp"].removesuffix("Z").split(".")
        nanos = int(datetime.fromisoformat(seconds + "+00:00").timestamp()) * 10**9 + int(fraction.ljust(9, "0"))
        assert (stream, nanos) == (wanted["stream"], wanted["time"])
        assert [message.get(it) for it in ("offset", "key", "value")] == [wanted[it] for it in ("offset", "key", "value")]
        assert message.get("headers", {}).get("shop") == wanted["headers"].get("shop")
    wait_until(lambda: [it["offset"] for it in server.messages("prices")] == [5, 10, 15, 20, 21, 22, 23], "the copy")
    assert cursor(server, "billing", "orders", 1) == 7
    assert [server.shown("publish", it, "next")["offset"] for it in ("idle", "orders")] == [3, 14]
    assert not any(b"secret 1" in it.read_bytes() for it in (server.directory / "data").rglob("*") if it.is_file())


def test_an_import_into_a_running_server(new_server):
    server = new_server("server", CURSORS)
    server.settings |= KEY
    server.start()
    assert "LIFTBRIDGE_ENCRYPTION_KEY" in refusal(server, "import", FIXTURE / "data")
    assert "not the data directory" in refusal(server, "import", server.directory / "data")
    server.environment |= KEY
    assert server.shown("import", FIXTURE / "data", "--dry-run")["cursors"] == 1
    server.admin("import", FIXTURE / "data")
    assert "never overwrites" in refusal(server, "import", FIXTURE / "data")
    server.kill()
    server.start()
    check_imported(server)


def test_an_import_into_tiny_segments_may_take_longer_than_a_request(new_server, tmp_path):
    source = tmp_path / "go"
    (source / "streams" / "weather" / "0").mkdir(parents=True)
    (source / "liftbridge").write_bytes((FIXTURE / "data" / "liftbridge").read_bytes())
    first = (FIXTURE / "data" / "streams" / "orders" / "0" / f"{0:020}.log").read_bytes()
    _, time, epoch, size = struct.unpack_from(">qqQI", first)
    frames = (struct.pack(">qqQI", it, time + it, epoch, size) + first[28 : 28 + size] for it in range(400))
    (source / "streams" / "weather" / "0" / f"{0:020}.log").write_bytes(b"".join(frames))
    server = new_server("server", {"streams.segment.max.bytes": 64})
    server.start()

    run(server.programs / "liftbridge-admin", "--address", server.grpc, "--timeout", "1s", "import", source)
    assert len(server.messages()) == 400


def test_an_import_into_an_archive(folder, new_server):
    server = new_server("server", CURSORS | folder.settings)
    server.settings |= KEY
    run(server.programs / "liftbridge-admin", "import", FIXTURE / "data", "--to", folder.url, env=server.environment | KEY)
    assert not any(b"secret 1" in it.read_bytes() for it in folder.data_objects())
    server.start()
    server.admin("restore", "--from", folder.url, "--yes")
    check_imported(server)


def test_the_name_of_a_backup_chooses_among_the_clusters_of_a_store(folder, old, tiered):
    second = tiered(folder, "second")
    second.admin("streams", "create", "prices")
    for server, backup in [(old, "monday"), (old, "daily"), (second, "daily")]:
        server.admin("backup", "create", backup)
    restore = ["restore", "--from", folder.url, "--yes", "--backup"]
    assert "name one with --cluster" in refusal(second, *restore, "daily")
    assert "name one with --cluster" in refusal(second, *restore, "daily", "--adopt")
    third = tiered(folder, "third")
    assert "name one with --cluster" in refusal(third, *restore, "daily")
    assert "name one with --cluster" in refusal(third, *restore, "monday", "--adopt")
    unknown = refusal(third, *restore, "?")
    assert "no such backup" in unknown and "(backups: daily, monday)" in unknown
    third.admin(*restore, "monday")
    assert offsets(third) == list(range(100))


def test_the_files_of_level_9_stay_readable(double, new_server, tiered):
    fixture = ROOT / "tests" / "fixtures" / "archive-v9"
    files = (file for file in (fixture / "bucket").rglob("*") if file.is_file())
    double.objects |= {str(file.relative_to(fixture / "bucket")): file.read_bytes() for file in files}
    old = new_server("old", TIERED | double.settings)
    copytree(fixture / "data", old.directory / "data")
    old.settings |= KEY
    old.start()
    assert offsets(old) == offsets(old, "secrets") == list(range(40))
    cluster = old.shown("cluster", "status")["cluster"]
    new = tiered(double, "new", variables=KEY)
    new.admin("restore", "--from", double.url, "--cluster", cluster, "--backup", "monday", "--yes")
    assert offsets(new) == offsets(new, "secrets") == list(range(40))
    # These objects have no tables of contents. The first check has the manifests written again.
    old.try_admin("archive", "verify")
    assert old.shown("archive", "verify", "--read")["faults"] == []


def test_the_tables_of_contents_of_level_9_stay_readable(folder, new):
    copytree(ROOT / "tests" / "fixtures" / "tables-v9", folder.settings["storage.tiered.remote.path"], dirs_exist_ok=True)
    new.admin("restore", "--from", folder.url, "--yes")
    assert offsets(new) == list(range(4))


def test_a_backup_names_the_partition_without_a_leader(new_cluster, folder):
    cluster = new_cluster(folder.settings).start()
    cluster.a.admin("streams", "create", "single", "--partitions", "3", "--replication-factor", "1")
    leaders = [partition["leader"] for partition in cluster.a.shown("streams", "describe", "single")["partitions"]]
    cluster.c.stop()

    named = f"partition {leaders.index('c')} of stream `single` has no leader"
    wait_until(lambda: named in refusal(cluster.a, "backup", "create", "monday"), "the name of the partition")
