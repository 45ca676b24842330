"""Tables beside the features that remove, move and restore messages."""

import time
from pathlib import Path
from shutil import copytree, rmtree

import httpx
import pytest
from readers import caught_up, create, described, publish, rows, trouble
from server import PLAIN_HTTP, Server, wait_until

FIXTURE = Path(__file__).parents[2] / "tests/fixtures/iceberg-v28"
FIRST_SWEEP_SECONDS = 300


def numbers(server, table="weather"):
    return [row["n"] for row in rows(server, table)]


def send(server, some, stream="weather"):
    publish(server, ({"n": n} for n in some), stream)


def of_tables(store):
    return sorted(name for name in store.names() if "/tables/" in name)


def test_removed_and_skipped_messages_count_as_missed_and_rows_stay(server):
    send(server, range(3))
    server.admin("tables", "create", "weather", "--every", "1h", "--from", "1")
    caught_up(server)
    send(server, range(3, 10))
    server.admin("streams", "truncate", "weather", "--before", "5", "--yes")
    assert server.shown("tables", "seek", "weather", "--partition", "0", "--to", "7", "--yes")["skipped"] == 4
    assert caught_up(server)["missed_offsets"] == 4
    assert "has passed" in server.try_admin("tables", "seek", "weather", "--to", "8", "--yes").stderr

    send(server, range(10, 13))
    server.admin("streams", "truncate", "weather", "--before", "12", "--yes")
    server.admin("tables", "alter", "weather", "--every", "5s")
    assert caught_up(server)["missed_offsets"] == 6
    assert numbers(server) == [1, 2, 7, 8, 9, 12]
    assert server.metric('liftbridge_table_missed_offsets_total{table="weather",stream="weather"}') == 6


def test_a_table_outlasts_its_stream_and_ignores_a_namesake(server, folder):
    send(server, [1])
    create(server)
    caught_up(server)
    server.admin("streams", "delete", "weather", "--yes")
    server.create("weather")
    send(server, [2, 3])
    assert "already" in server.try_admin("tables", "create", "weather").stderr
    create(server, "weather", "--as", "second")
    caught_up(server, "second")
    assert (numbers(server), numbers(server, "second")) == ([1], [2, 3])
    assert described(server)["stream_deleted"]

    kept = described(server, "second")["metadata_location"].split("/")[-3]
    server.admin("tables", "delete", "second", "--keep-files", "--yes")
    server.admin("tables", "delete", "weather", "--yes")
    assert server.shown("tables", "list") == {"tables": []}
    wait_until(lambda: {name.split("/")[2] for name in of_tables(folder)} == {kept}, "the removal of the files")


def test_the_last_messages_of_a_deleted_stream_count_as_missed(server):
    send(server, [1])
    server.admin("tables", "create", "weather", "--every", "1h")
    caught_up(server)
    send(server, [2, 3])
    assert "`weather` still lacks 2 of the messages" in server.try_admin("streams", "delete", "weather", "--yes").stderr
    wait_until(lambda: described(server)["missed_offsets"] == 2, "the count of missed messages")
    assert numbers(server) == [1]


def test_an_idle_stream_causes_no_upload_and_stays_paused(server, folder):
    send(server, [1])
    create(server)
    caught_up(server)
    server.admin("streams", "pause", "weather")
    before = of_tables(folder)
    lag = 'liftbridge_table_lag_seconds{table="weather",stream="weather"}'
    for _ in range(2):
        wait_until(lambda: server.metric(lag) > 3, "the pause between two rounds")
        wait_until(lambda: server.metric(lag) < 3, "a round")
    assert of_tables(folder) == before
    assert b"paused" in server.admin("streams", "describe", "weather")


def test_a_table_leaves_a_partition_paused_that_an_operator_has_paused(server):
    server.admin("tables", "create", "weather", "--every", "1h")
    caught_up(server)
    send(server, [1])
    server.admin("streams", "pause", "weather")
    server.admin("tables", "alter", "weather", "--every", "5s")
    assert "has paused partition 0" in trouble(server)
    send(server, [2])
    assert caught_up(server)["rows"] == 2


def test_a_table_waits_for_its_store_and_names_a_lost_manifest(server, folder):
    send(server, [1])
    create(server)
    caught_up(server)
    root = Path(folder.url.removeprefix("file://"))
    away = root.rename(root.with_name("away"))
    send(server, [2])
    assert "mount the drive" in trouble(server)
    assert server.metric('liftbridge_table_waiting{table="weather",stream="weather"}') == 1
    assert "weather" in [item["name"] for item in httpx.get(f"{server.url}/v1/attention", **PLAIN_HTTP).json()["items"]]
    away.rename(root)
    caught_up(server)

    manifest = root / max(name for name in of_tables(folder) if name.endswith("manifest.avro"))
    content = manifest.read_bytes()
    manifest.unlink()
    send(server, [3])
    assert f"{manifest.name} is missing" in trouble(server)
    manifest.write_bytes(content)
    caught_up(server)
    assert numbers(server) == [1, 2, 3]


def test_a_damaged_file_is_not_joined_and_stops_no_round(server, folder):
    create(server)
    for number in (1, 2):
        send(server, [number])
        caught_up(server)
    file = Path(folder.url.removeprefix("file://")) / min(it for it in of_tables(folder) if it.endswith(".parquet"))
    content = file.read_bytes()
    file.write_bytes(content[:10] + bytes([content[10] ^ 1]) + content[11:])
    # Files with earlier columns are joined at once.
    publish(server, [{"n": 3, "wind": 1}])
    assert f"{file.name} is damaged" in trouble(server)
    send(server, [4])
    wait_until(lambda: described(server)["rows"] == 4, "a round")

    file.write_bytes(content)
    assert caught_up(server)["files"] == 3
    assert numbers(server) == [1, 2, 3, 4]


def test_an_encrypted_stream_needs_consent(tmp_path, watched, folder):
    server = watched(Server(tmp_path / "server", folder.settings))
    server.settings["LIFTBRIDGE_ENCRYPTION_KEY"] = "0123456789abcdef"
    server.start()
    server.create("weather")
    create(server)
    server.admin("streams", "alter", "weather", "--encryption", "true")
    assert "--unencrypted" in server.try_admin("tables", "create", "weather", "--as", "second").stderr
    send(server, [1])
    assert "--unencrypted" in trouble(server)
    assert described(server)["rows"] == 0
    server.admin("tables", "alter", "weather", "--unencrypted")
    assert caught_up(server)["rows"] == 1


def test_an_adopting_cluster_continues_the_table_and_any_other_begins_anew(server, new_server, folder):
    send(server, range(3))
    create(server)
    server.admin("backup", "create", "first")
    send(server, [3, 4])
    location = caught_up(server)["metadata_location"]
    cluster_id = location.split("/")[3]
    source = ["restore", "--from", folder.url, "--cluster", cluster_id, "--backup", "first", "--yes"]

    copy = new_server(folder, "copy")
    assert b"begins anew" in copy.admin(*source)
    caught_up(copy)
    assert numbers(copy) == [0, 1, 2]

    heir = new_server(folder, "heir")
    assert b"goes on" in heir.admin(*source, "--adopt")
    send(heir, [30])
    adopted = caught_up(heir)
    assert (adopted["reused_offsets"], adopted["metadata_location"].rsplit("/", 1)[0]) == (
        2,
        location.rsplit("/", 1)[0],
    )
    assert numbers(heir) == [0, 1, 2, 3, 30, 4]
    send(server, [5])
    assert "has adopted" in trouble(server)


def test_an_adopted_table_continues_the_newest_snapshot_that_is_whole(server, new_server, folder):
    create(server)
    for number in (1, 2):
        send(server, [number])
        cluster_id = caught_up(server)["metadata_location"].split("/")[3]
    server.admin("backup", "create", "first")
    server.stop()
    folder.remove(max(name for name in of_tables(folder) if name.endswith("list.avro")))
    heir = new_server(folder, "heir")
    heir.admin("restore", "--from", folder.url, "--cluster", cluster_id, "--backup", "first", "--yes", "--adopt")
    assert caught_up(heir)["reused_offsets"] == 0
    assert numbers(heir) == [1, 2]


def test_a_table_without_its_folder_is_not_adopted_as_an_empty_one(server, new_server, folder):
    send(server, [1])
    create(server)
    cluster_id = caught_up(server)["metadata_location"].split("/")[3]
    server.admin("backup", "create", "first")
    server.stop()
    for name in of_tables(folder):
        folder.remove(name)
    heir = new_server(folder, "heir")
    told = heir.admin("restore", "--from", folder.url, "--cluster", cluster_id, "--backup", "first", "--yes", "--adopt")
    assert b"the store does not have its folder" in told
    assert heir.shown("tables", "list") == {"tables": []}


def test_a_server_that_is_set_back_to_a_copy_of_its_disk_keeps_the_later_rows(server, folder, tmp_path):
    send(server, [1])
    create(server)
    known = caught_up(server)["metadata_location"]
    server.stop()
    copytree(server.directory / "data", tmp_path / "copy")
    server.start()
    send(server, [2])
    caught_up(server)
    server.stop()
    # A sweep does this two hours later.
    folder.remove(known.removeprefix("s3://liftbridge/"))
    rmtree(server.directory / "data")
    (tmp_path / "copy").rename(server.directory / "data")
    server.start()
    send(server, [20, 30])
    assert caught_up(server)["reused_offsets"] == 1
    assert numbers(server) == [1, 2, 20, 30]


def test_a_table_that_was_set_back_sorts_after_the_history_that_it_has_left(server, folder, tmp_path, full):
    """Otherwise a restore, or an engine that takes the last `metadata.json`, would continue the abandoned history."""
    if not full:
        pytest.skip("it waits five minutes for the first sweep: add --full")
    send(server, [1])
    create(server)
    caught_up(server)
    server.stop()
    copytree(server.directory / "data", tmp_path / "copy")
    for number in (2, 3, 4):
        server.start()
        send(server, [number])
        caught_up(server)
        server.stop()
    rmtree(server.directory / "data")
    (tmp_path / "copy").rename(server.directory / "data")
    server.start()
    time.sleep(FIRST_SWEEP_SECONDS)

    def is_last():
        return described(server)["metadata_location"].endswith(max(it for it in of_tables(folder) if ".json" in it))

    wait_until(is_last, "a commit after the abandoned ones")
    assert numbers(server) == [1]


def test_the_tables_of_level_28_can_be_read_and_continued(new_store, new_server, tmp_path):
    store = new_store("double")
    files = (file for file in (FIXTURE / "bucket").rglob("*") if file.is_file())
    store.objects |= {str(file.relative_to(FIXTURE / "bucket")): file.read_bytes() for file in files}
    copytree(FIXTURE / "data", tmp_path / "old/data")
    old = new_server(store, "old", {"streams.retention.max.age": 0})
    assert (numbers(old), numbers(old, "later")) == ([0, 1, 3], [3])
    assert described(old)["settings"]["columns"] == {"n": "long"}
    send(old, [4])
    assert [caught_up(old, name)["missed_offsets"] for name in ("weather", "later")] == [1, 0]
    assert (numbers(old), numbers(old, "later")) == ([0, 1, 3, 4], [3, 4])


def test_a_server_without_a_store_says_what_a_table_needs(tmp_path, watched):
    server = watched(Server(tmp_path / "server", {}))
    server.start()
    server.create("weather")
    assert "storage.tiered.remote" in server.try_admin("tables", "create", "weather").stderr
