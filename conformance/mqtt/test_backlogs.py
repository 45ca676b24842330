"""Sessions that return far behind the end of the log."""

import re
import time
from concurrent.futures import ThreadPoolExecutor

from devices import HOUR, numbered
from server import run, wait_until

RECORDS_READ = "liftbridge_mqtt_catch_up_records_total"
AT_ONCE = 20


def test_returning_sessions_do_not_each_read_the_log(server, connect, full, record_property):
    sessions, others = (1000, 1_000_000) if full else (200, 200_000)

    def for_each(fleet, action):
        with ThreadPoolExecutor(AT_ONCE) as pool:
            list(pool.map(action, [f"{fleet}/{number}" for number in range(sessions)]))

    def visit(name, *flags):
        return run("mosquitto_sub", *server.flags, "-c", "-i", name, "-t", name, "-q", "1", *flags)

    def leave(name):
        visit(name, "-E")

    def come_back(name):
        assert visit(name, "-C", "1") == b"reboot\n"

    def records_read_for(fleet):
        before, start = server.metric(RECORDS_READ) or 0, time.monotonic()
        for_each(fleet, come_back)
        read, seconds = server.metric(RECORDS_READ) - before, time.monotonic() - start
        record_property(f"{sessions} sessions behind {others} messages, {fleet}", f"{read:.0f} read, {seconds:.1f} s")
        return read

    fleets = ["running", "restarted"]
    for fleet in fleets:
        for_each(fleet, leave)
    server.fill("sensors/oslo", range(others // 2))
    writer = connect(server)
    for fleet in fleets:
        for number in range(sessions):
            writer.publish(f"{fleet}/{number}", "reboot")
    # The newest messages come from memory, without any read.
    server.fill("sensors/oslo", range(others // 2))

    while_running = records_read_for("running")
    server.crash_and_start()
    after_restart = records_read_for("restarted")
    indexed_reads_max = others // 2
    assert 0 < while_running < indexed_reads_max
    # The index is only in memory. After a restart, it takes one read of the log to build it again.
    assert after_restart < others + indexed_reads_max


def test_a_backlog_comes_from_the_archive(new_server, connect, tmp_path, full):
    values = numbered(100_000 if full else 10_000)
    server = new_server()
    server.use_store(tmp_path / "store")
    server.configure({"storage.tiered.enabled": "true"})
    server.start()
    soon_cold = ["--segment-max-bytes", "32KiB", "--local-retention", "1ms", "--cleaner-interval", "1s"]
    server.admin("streams", "create", "mqtt.sensors", *soon_cold)
    reader = connect(server, "reader", keep=HOUR).subscribe("sensors/#").disconnect()
    server.fill("sensors/oslo", values[:-1], "mqtt.sensors")
    server.fill("sensors/oslo", values[-1:], "mqtt.sensors")
    server.admin("archive", "upload")

    def begins_in_the_archive():
        tiers = server.shown("partitions", "explain", "mqtt.sensors", "0").get("tiers", [])
        return any(tier["topic"] == "local" and re.match("from offset [1-9]", tier["text"]) for tier in tiers)

    wait_until(begins_in_the_archive, "the deletion of archived files")
    server.crash_and_start()
    assert reader.resume(server).payloads(len(values)) == values
