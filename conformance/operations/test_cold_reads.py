"""Readers of archived messages: what they cost the store and the server, and what an outage costs them."""

import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from server import DEADLINE, GROWTH_MAX, MIB, wait_until
from tiers import archive, create, local_start, offsets, publish, unavailable, value


def data_requests(store):
    return sum(method == "GET" and "/data/" in name for method, name in store.requests)


def test_cold_readers_share_requests_and_outlive_an_outage(double, tiered, full):
    count = 100 if full else 10
    server = tiered(double)
    create(server)
    archive(server, range(0, 100))
    server.stop()
    double.fault = lambda request: (500, "InternalError", {})
    server.start()
    assert double.url in unavailable(server)
    publish(server, [100])
    with ThreadPoolExecutor(2 * count) as pool:
        cold = [pool.submit(offsets, server, "weather", "--limit", "100") for _ in range(count)]
        hot = [pool.submit(offsets, server, "weather", "--from", "offset:100", "--follow", "--limit", "3") for _ in range(count)]
        wait_until(lambda: server.metric("liftbridge_archive_waiting_readers") == count, "waiting readers")
        publish(server, [101, 102])
        assert all(reader.result() == [100, 101, 102] for reader in hot)
        double.requests.clear()
        double.fault = lambda request: None
        assert all(reader.result() == list(range(100)) for reader in cold)
    assert data_requests(double) <= 3


def test_a_reader_learns_why_it_waits_for_a_store_that_hangs(double, tiered):
    server, is_over = tiered(double), threading.Event()
    create(server)
    archive(server, range(0, 100))
    double.fault = lambda request: not is_over.wait(DEADLINE)
    command = [server.programs / "liftbridge-admin", "--address", server.grpc, "subscribe", "weather", "--values"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as reader:
        reason = reader.stderr.readline()
        is_over.set()
        assert reason.startswith("trying again") and f"the object store does not answer: {double.url}" in reason
        assert reader.stdout.read().splitlines() == [value(number) for number in range(100)]


def test_a_reader_gets_its_first_message_with_three_requests_and_later_blocks_ahead(double, tiered):
    server = tiered(double)
    create(server)
    # So many rounds make a leaf, so the first message needs a manifest, a leaf and a block.
    for start in range(0, 170, 10):
        publish(server, range(start, start + 10))
        server.admin("archive", "upload")
    wait_until(lambda: local_start(server) > 120, "the deletion of archived files")
    server.kill()
    server.start()
    double.requests.clear()
    assert offsets(server, "weather", "--to", "offset:0") == [0]
    assert data_requests(double) == 3

    # While the store holds back the second block, the server has to ask for later ones.
    held, later = double.data_names()[1], double.data_names()[3]
    is_asked, was_ahead = threading.Event(), []

    def hold(request):
        if request.path.endswith(later):
            is_asked.set()
        elif request.path.endswith(held):
            was_ahead.append(is_asked.wait(15))

    double.fault = hold
    assert offsets(server) == list(range(170))
    assert was_ahead == [True]


def test_many_readers_share_their_blocks_within_the_memory_of_the_cache(double, tiered, full):
    mebibytes, readers = (256, 200) if full else (48, 12)
    server = tiered(double, settings={"storage.tiered.cache.bytes": mebibytes * MIB, "storage.tiered.read.timeout": "60s"})
    server.admin("streams", "create", "weather", "--segment-max-bytes", "1MiB", "--local-retention", "1ms", "--cleaner-interval", "1s")
    count = mebibytes * 16
    flags = ["--stream", "weather", "--size", str(MIB // 16), "--count", str(count), "--batches"]
    server.admin("bench", "publish", *flags, "--ack", "all")
    server.admin("archive", "upload")
    wait_until(lambda: local_start(server) > count - 32, "the deletion of archived files")
    blocks = server.shown("archive", "verify")["blocks"]
    server.kill()
    server.start()
    before = server.memory()
    double.requests.clear()
    server.admin("bench", "subscribe", *flags, "--subscribers", str(readers))
    growth = server.memory_peak() - before
    print(f"{readers} readers of {blocks} blocks: {data_requests(double)} requests, {growth // MIB} MiB")
    assert blocks - 1 <= data_requests(double) <= blocks * 1.25 + 2
    assert growth <= (mebibytes + 4 * readers) * MIB + GROWTH_MAX
