"""Queues with clients that know nothing of them, with the archive, and after a restore."""

import os
import sys
from pathlib import Path

import httpx
import pytest
import stores
from server import DEADLINE, launch, run, wait_until
from tiers import SOON_COLD, archive, local_start, publish, refusal, value

HERE = Path(__file__).parent


def take(server, limit):
    url = f"{server.url}/v1/queues/billing/take"
    return httpx.post(url, params={"limit": limit, "wait": 30}, timeout=DEADLINE).raise_for_status().json()["messages"]


def settle(server, messages, outcome, **more):
    body = [{"ticket": it["ticket"], "outcome": outcome, **more} for it in messages]
    answer = httpx.post(f"{server.url}/v1/queues/billing/settle", json=body, timeout=DEADLINE).raise_for_status()
    assert answer.json()["results"] == ["ok"] * len(messages)


def work(server, count):
    """Acks so many messages, and returns their offsets."""
    offsets = []
    while len(offsets) < count:
        messages = take(server, count - len(offsets))
        assert messages
        assert all(it["value"] == value(it["offset"]) for it in messages)
        settle(server, messages, "ack")
        offsets += [it["offset"] for it in messages]
    return sorted(offsets)


def wait_for_letters(server, count):
    def dead():
        return sum(it["dead"] for it in server.shown("queues", "describe", "billing")["partitions"])

    wait_until(lambda: dead() == count, "dead letters")


@pytest.mark.parametrize("client", ["go", "with_gufo.py", "with_python_liftbridge.py"])
def test_an_unchanged_client_gets_retries_and_a_dead_letter_by_reports(server, client, tmp_path):
    command = [sys.executable, HERE / "reporters" / client]
    if client == "go":
        command = [tmp_path / "reporter"]
        run("go", "build", "-o", *command, "./reporter", cwd=HERE.parent / "go")
    server.create("orders")
    server.admin("queues", "create", "billing", "--streams", "orders", "--reports", "--tries", "4", "--retry", "50ms")
    for order in ["third", "never"]:
        server.admin("publish", "orders", order)
    # python-liftbridge's generated code is too old for any other implementation.
    environment = os.environ | {"PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"}
    with launch([*command, server.grpc], tmp_path / "output", "billed", env=environment) as program:
        try:
            [letter] = wait_until(lambda: server.messages("billing.dead"), "a dead letter")
        finally:
            program.kill()
    assert sorted(server.values("billing.retry")) == ["never"] * 3 + ["third"] * 2
    marks = [letter["headers"][f"Liftbridge-Dead-{name}"] for name in ["Stream", "Offset", "Tries", "Error"]]
    assert (letter["value"], marks) == ("never", ["orders", "1", "4", "bank is down"])

    server.admin("queues", "replay", "billing", "--yes")
    assert server.values("billing.retry")[5:] == ["never"]


def test_a_queue_reads_from_the_archive_and_goes_on_after_a_restore(folder, tiered, tmp_path_factory):
    old = tiered(folder, "old")
    old.admin("streams", "create", "weather", *SOON_COLD)
    archive(old, range(100))
    old.admin("queues", "create", "billing", "--streams", "weather")
    [held], [dying] = take(old, 1), take(old, 1)
    assert work(old, 38) == list(range(2, 40))
    settle(old, [held], "release")
    settle(old, [dying], "reject", error="wrong")
    wait_for_letters(old, 1)
    # Their states are in several partitions of `__queues`.
    others = {f"other-{count}": count for count in range(1, 10)}
    for name, count in others.items():
        old.admin("queues", "create", name, "--streams", "weather", "--dead-letter", "drop")
        old.admin("queues", "work", name, "--count", str(count), "--exec", "true")
    old.admin("backup", "create", "monday")

    with stores.folder(tmp_path_factory.mktemp("other")) as store:
        new = tiered(store, "new")
        # The restored streams get other ids.
        new.create("earlier")
        new.admin("restore", "--from", folder.url, "--backup", "monday", "--yes")
        assert {name: new.shown("queues", "describe", name)["partitions"][0]["oldest"] for name in others} == others
        assert work(new, 61) == [0, *range(40, 100)]
        new.admin("queues", "replay", "billing", "--yes")
        assert work(new, 1) == [1]


@pytest.mark.parametrize("case", ["first look", "known age", "with a worker"])
def test_a_queue_says_that_the_archive_is_away(folder, tiered, case):
    server = tiered(folder)
    server.admin("streams", "create", "weather", *SOON_COLD)
    archive(server, range(50))
    server.admin("queues", "create", "billing", "--streams", "weather")
    # The restart empties the caches.
    server.stop()
    server.start()

    def partition():
        return server.shown("queues", "describe", "billing")["partitions"][0]

    if case == "known age":
        wait_until(lambda: partition()["backlog_age_seconds"] is not None, "the age")
    directory = Path(folder.url.removeprefix("file://"))
    away = directory.rename(directory.with_suffix(".away"))
    if case == "with a worker":
        answer = httpx.post(f"{server.url}/v1/queues/billing/take", params={"wait": 3}, timeout=DEADLINE)
        assert not answer.json().get("messages")

    assert "archive" in wait_until(lambda: partition()["trouble"], "the trouble")
    assert partition()["backlog"] == 50
    age = server.metric('liftbridge_queue_backlog_age_seconds{queue="billing",stream="weather"}')
    assert age > 0 if case == "known age" else age is None

    away.rename(directory)
    assert work(server, 1) == [0]
    wait_until(lambda: partition()["trouble"] is None, "the end of the trouble")
    assert partition()["backlog_age_seconds"] is not None


def test_a_restored_queue_is_never_ahead_of_its_dead_letters(folder, tiered, tmp_path_factory):
    old = tiered(folder, "old")
    old.admin("streams", "create", "weather", *SOON_COLD)
    archive(old, range(30))
    old.admin("queues", "create", "billing", "--streams", "weather")
    for count in [1, 2]:
        settle(old, take(old, 1), "reject")
        wait_for_letters(old, count)
    old.admin("backup", "create", "monday")
    # This cuts the dead letters, as if they had been uploaded before the states.
    first_letter = old.messages("billing.dead")[0]["timestamp"]
    with stores.folder(tmp_path_factory.mktemp("other")) as store:
        new = tiered(store, "new")
        new.admin("restore", "--from", folder.url, "--backup", "monday", "--at", first_letter, "--yes")
        assert work(new, 29) == list(range(1, 30))


@pytest.fixture
def after_power_cut(folder, tiered):
    """The stream has lost offsets 3 to 6, which its two queues have behind them."""
    old = tiered(folder, "old")
    old.admin("streams", "create", "weather", "--sync", "never", *SOON_COLD)
    publish(old, range(3))
    old.stop()
    old.start()
    [log] = (old.directory / "data").glob("streams/*-weather/0/*.log")
    on_disk = log.read_bytes()
    publish(old, range(90, 94))
    old.admin("queues", "create", "billing", "--streams", "weather")
    old.admin("queues", "create", "unused", "--streams", "weather", "--start", "new")
    old.admin("queues", "work", "billing", "--count", "7", "--exec", "true")
    old.kill()
    log.write_bytes(on_disk)
    (old.directory / "data" / "running").write_text("another boot, unsynced\n")
    old.start()
    return old


def test_a_queue_skips_no_message_that_was_archived_after_a_power_cut(after_power_cut):
    archive(after_power_cut, range(3, 60))
    wait_until(lambda: local_start(after_power_cut) > 7, "the deletion of archived files")
    assert work(after_power_cut, 57) == list(range(3, 60))


def test_a_backup_right_after_a_power_cut_skips_no_message(after_power_cut, folder, tiered, tmp_path_factory):
    publish(after_power_cut, range(3, 9))
    after_power_cut.admin("backup", "create", "monday")
    with stores.folder(tmp_path_factory.mktemp("other")) as store:
        new = tiered(store, "new")
        new.admin("restore", "--from", folder.url, "--backup", "monday", "--yes")
        assert new.shown("queues", "describe", "unused")["partitions"][0]["oldest"] == 3
        assert work(new, 6) == list(range(3, 9))


def test_a_restore_names_dead_letters_that_were_not_archived(folder, tiered, tmp_path_factory):
    old = tiered(folder, "old")
    old.admin("streams", "create", "weather", *SOON_COLD)
    archive(old, range(30))
    old.admin("streams", "create", "billing.dead", "--tiered", "false")
    old.admin("queues", "create", "billing", "--streams", "weather")
    settle(old, take(old, 1), "reject")
    wait_for_letters(old, 1)
    old.admin("archive", "upload")
    with stores.folder(tmp_path_factory.mktemp("other")) as store:
        restored = tiered(store, "new").try_admin("restore", "--from", folder.url, "--yes")
        assert "the queue `billing`" in restored.stdout + restored.stderr


def test_a_queue_works_on_a_mount(folder, tiered, new_server):
    owner, reader = tiered(folder, "owner"), new_server("reader")
    owner.admin("streams", "create", "weather", *SOON_COLD)
    archive(owner, range(50))
    reader.start()
    reader.admin("streams", "mount", "weather", "--from", folder.url)
    reader.admin("queues", "create", "billing", "--streams", "weather")
    assert work(reader, 20) == list(range(20))
    reader.kill()
    reader.start()
    assert work(reader, 30) == list(range(20, 50))


def test_queues_wait_for_their_feature_level(new_server):
    server = new_server()
    server.configure({"clustering.upgrade.finalize": "manual"})
    server.start_with()
    server.create("weather")
    server.admin("publish", "weather", value(0))
    assert "upgrade" in refusal(server, "queues", "create", "billing", "--streams", "weather")
    assert "billing.dead" not in server.admin("streams", "list").decode()
    server.admin("cluster", "upgrade", "finalize", "--yes")
    server.admin("queues", "create", "billing", "--streams", "weather")
    assert work(server, 1) == [0]


def test_a_replay_that_one_partition_refuses_does_not_repeat_the_others(server):
    server.admin("streams", "create", "orders", "--partitions", "2")
    server.admin("queues", "create", "billing", "--streams", "orders", "--open-max", "1")
    for partition in "01":
        server.admin("publish", "orders", "dies", "--partition", partition)
        settle(server, take(server, 1), "reject")
    wait_for_letters(server, 2)
    server.admin("publish", "orders", "fills open-max", "--partition", "0")
    assert take(server, 1)

    url = f"{server.url}/v1/queues/billing"
    first = httpx.post(f"{url}/replay", json={"all": True}, timeout=DEADLINE).json()
    assert first["replayed"] == 1
    assert first["next"] is not None
    rest = httpx.post(f"{url}/replay", json={"all": True, "from": first["next"]}, timeout=DEADLINE)
    assert rest.is_error
    assert "open-max" in rest.text
    assert [it["original"]["partition"] for it in httpx.get(f"{url}/dead").json()["letters"]] == [0]


def test_a_discard_spares_the_letters_before_its_start(server):
    server.admin("streams", "create", "orders")
    server.admin("queues", "create", "billing", "--streams", "orders")
    for _ in range(2):
        server.admin("publish", "orders", "dies")
        settle(server, take(server, 1), "reject")
    wait_for_letters(server, 2)

    url = f"{server.url}/v1/queues/billing"
    second = httpx.get(f"{url}/dead?limit=1").json()["next"]
    assert httpx.post(f"{url}/discard", json={"all": True, "from": second}).json()["discarded"] == 1
