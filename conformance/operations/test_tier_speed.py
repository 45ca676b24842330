"""The figures of tiered storage in `docs/internals/benchmarks.md`. They need `--full` and a quiet machine. `-s` shows them."""

import os
import tempfile
import time
from pathlib import Path
from statistics import mean, median, stdev

import pytest

import stores
from server import MIB, run, wait_until
from tiers import local_start

UPLOAD_RATE = 20_000_000
BLOCK_BYTES = 4 * MIB
# Two equal runs differ by a tenth, which is more than uploads cost.
PUBLISH_ROUNDS = 40


@pytest.fixture
def store(request, full):
    """A store in memory. A real one has its own disks."""
    if not full:
        pytest.skip("needs --full")
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory, getattr(stores, request.param)(Path(directory)) as store:
        yield store


def report(what, pairs):
    """Prints the rates with and without the work, and returns the median of their ratios."""
    ratios = [own / other for own, other in pairs]
    own, other = (median(rates) / 1e6 for rates in zip(*pairs))
    print(f"\n{what}: {own:.0f} and {other:.0f} MB/s, ratio {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")
    print(f"two standard errors of the mean ratio: {2 * stdev(ratios) / len(ratios) ** 0.5:.2f}")
    return median(ratios)


# MinIO would take its processor time from the publisher.
@pytest.mark.parametrize("store", ["folder", "double"], indirect=True)
def test_uploads_hardly_slow_publishers(store, tiered):
    server, seconds, uploads = tiered(store, settings={"storage.tiered.upload.rate": UPLOAD_RATE}), 4, []
    limits = ["--retention-max-bytes", "4GiB"]

    def rate(is_tiered):
        server.admin("streams", "create", "weather", "--tiered", str(is_tiered).lower(), *limits)
        publish = ["bench", "publish", "--stream", "weather", "--batches", "--ack", "all"]
        # The upload must be under way when the measurement begins.
        server.admin(*publish, "--duration", "2s")
        before = server.metric("liftbridge_archive_uploaded_bytes_total") or 0
        result = server.shown(*publish, "--duration", f"{seconds}s")
        if is_tiered:
            uploads.append((server.metric("liftbridge_archive_uploaded_bytes_total") - before) / seconds)
        server.admin("streams", "delete", "weather", "--yes")
        for _ in range(3):
            server.admin("archive", "sweep")
        os.sync()
        return result["messages_per_second"] * result["size_bytes"]

    rounds = [{it: rate(it) for it in (turn % 2 == 0, turn % 2 == 1)} for turn in range(PUBLISH_ROUNDS)]
    ratio = report(f"publishing with uploads of {mean(uploads) / 1e6:.0f} MB/s, and without", [(it[True], it[False]) for it in rounds])
    assert mean(uploads) > 0.8 * UPLOAD_RATE
    assert ratio >= 0.95


def processor_seconds(process):
    return sum(map(int, Path(f"/proc/{process.pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")


@pytest.mark.parametrize("store", ["minio"], indirect=True)
def test_uploads_take_little_processor_time(store, tiered):
    server = tiered(store)
    server.admin("streams", "create", "weather", "--tiered", "false")
    server.admin("bench", "publish", "--stream", "weather", "--batches", "--ack", "all", "--count", "4000000")
    processes = (server.process, store.process)
    before = [processor_seconds(process) for process in processes]
    server.admin("streams", "alter", "weather", "--tiered", "true")
    server.admin("archive", "upload")
    seconds = server.metric("liftbridge_archive_uploaded_bytes_total") / UPLOAD_RATE
    own, minio = ((processor_seconds(process) - earlier) / seconds for process, earlier in zip(processes, before))
    print(f"\nuploads of 20 MB/s take {own:.1%} of a processor in the server, and {minio:.1%} in MinIO")
    assert own < 0.1


@pytest.mark.parametrize("store", ["minio"], indirect=True)
@pytest.mark.parametrize("size", [256, 4096])
def test_a_cold_reader_gets_half_of_a_bare_download(store, tiered, size):
    server, count = tiered(store), 1024 * MIB // size
    server.admin("streams", "create", "weather", "--segment-max-bytes", "8MiB", "--local-retention", "1ms", "--cleaner-interval", "1s")
    flags = ["--stream", "weather", "--size", str(size), "--count", str(count), "--batches"]
    server.admin("bench", "publish", *flags, "--ack", "all")
    server.admin("archive", "upload")
    wait_until(lambda: local_start(server) > 0.99 * count, "the deletion of archived files")

    def cold():
        """A new process has nothing in its cache."""
        server.stop()
        server.start()
        return server.shown("bench", "subscribe", *flags)["messages_per_second"] * size

    def bare():
        """One curl reads the same objects in pieces of a block, one after the other, over one connection."""
        command = []
        for name, length in store.sizes().items():
            for start in range(0, length if "/data/" in name else 0, BLOCK_BYTES):
                command += ["--next", *stores.SIGNED, "--range", f"{start}-{start + BLOCK_BYTES - 1}", f"{store.address}/{name}"]
                command += ["--output", os.devnull, "--write-out", "%{size_download} "]
        began = time.monotonic()
        return sum(map(int, run("curl", *command[1:]).split())) / (time.monotonic() - began)

    assert report(f"a cold reader of {size} B, and curl", [(cold(), bare()) for _ in range(7)]) >= 0.5
