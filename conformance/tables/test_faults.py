"""Each committed message is one row, while servers are killed and the store fails. No row takes much memory."""

import itertools
import json
import os
import random
import threading
import time
from collections import Counter

import pytest
from confluent_kafka import KafkaException, Producer
from readers import caught_up, create, described, post, publish, rows, trouble
from server import DEADLINE, MIB, wait_until

KILL_SECONDS = 5


def transact(addresses, stopping, outcomes):
    """Commits two transactions of three, and notes each outcome that it has heard of."""
    producer = None
    for number in itertools.count():
        if stopping.is_set():
            return
        try:
            if producer is None:
                producer = Producer({"bootstrap.servers": addresses, "transactional.id": "weather", "log_level": 0})
                producer.init_transactions(DEADLINE)
            producer.begin_transaction()
            for part in range(6):
                producer.produce("weather", json.dumps({"transaction": number, "part": part}), partition=part % 3)
            producer.flush(DEADLINE)
            (producer.commit_transaction if number % 3 else producer.abort_transaction)(DEADLINE)
            outcomes[number] = bool(number % 3)
        except KafkaException:
            producer = None


def another_writer(server, former):
    """Waits until another server has had the time for a round."""
    writer = wait_until(lambda: {described(server)["writer"]} - {former, None}, "another writer").pop()
    time.sleep(1)
    return writer


def test_kills_transactions_and_a_failing_store(new_cluster, new_store, full, record_property):
    store = new_store("double")
    cluster = new_cluster(store)
    addresses = [server.reserve_address() for server in cluster]
    for server, address in zip(cluster, addresses, strict=True):
        server.configure({"kafka.listen": address})
    cluster.start()
    cluster.a.admin("streams", "create", "weather", "--partitions", "3", "--replication-factor", "3")
    create(cluster.a)

    def fault(request):
        if "/tables/" not in request.path or random.random() > 0.1:
            return None
        # Half of the failed uploads have had their effect.
        if request.command == "PUT" and random.random() < 0.5:
            store.objects[request.path.split("/", 2)[2]] = request.body
        return 403, "AccessDenied", {}

    store.fault = fault
    stopping, outcomes, writers = threading.Event(), {}, set()
    producing = threading.Thread(target=transact, args=(",".join(addresses), stopping, outcomes))
    producing.start()
    try:
        for turn in range(60 if full else 9):
            time.sleep(KILL_SECONDS)
            writer = described(cluster.a)["writer"]
            writers.add(writer)
            victim = cluster.servers[writer] if turn % 3 else random.choice(list(cluster))
            victim.kill()
            # After a quick restart, the same server would go on writing.
            if turn % 3 == 1:
                writers.add(another_writer(next(it for it in cluster if it is not victim), writer))
            victim.start()
    finally:
        stopping.set()
        producing.join()
    store.fault = lambda request: None
    cluster.wait_until_whole()
    assert caught_up(cluster.b)["missed_offsets"] == 0

    found = Counter((row["transaction"], row["part"]) for row in rows(cluster.c))
    assert found == Counter((row["transaction"], row["part"]) for row in cluster.a.rows())
    assert set(found.values()) == {1}
    assert all(
        ((number, part) in found) == is_committed for number, is_committed in outcomes.items() for part in range(6)
    )
    assert len(writers) > 1 and len(found) > 100
    record_property("rows", len(found))


def test_a_table_names_a_transaction_that_holds_it_back(new_server, folder):
    server = new_server(folder)
    server.stop()
    address = server.reserve_address()
    server.configure({"kafka.listen": address})
    server.start()
    server.create("weather")
    producer = Producer({"bootstrap.servers": address, "transactional.id": "slow", "transaction.timeout.ms": 600_000})
    producer.init_transactions(DEADLINE)
    producer.begin_transaction()
    producer.produce("weather", json.dumps({"n": 1}))
    producer.flush(DEADLINE)
    publish(server, [{"n": 2}])
    create(server)
    assert "an open transaction holds back partition 0" in trouble(server)
    assert described(server)["rows"] == 0
    producer.commit_transaction(DEADLINE)
    caught_up(server)
    assert [row["n"] for row in rows(server)] == [1, 2]


WIDE = {f"field_{number}": number for number in range(1000)}
# Each with the number of its messages, and a function that makes one.
SHAPES = {
    "large texts": (200, lambda: json.dumps({"text": os.urandom(450_000).hex()})),
    "many columns": (1500, lambda: json.dumps(WIDE)),
    "a new column in each row": (20_000, lambda: json.dumps({os.urandom(8).hex(): 1})),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_the_writer_stays_within_128_mib(server, shape, record_property):
    count, message = SHAPES[shape]
    for _ in range(20):
        lines = "".join(message() + "\n" for _ in range(count // 20))
        post(server, "/v1/streams/weather/publish/raw", lines, "text/plain", lines="true")
    server.stop()
    server.start()
    before = server.memory()
    create(server)
    assert caught_up(server)["rows"] == count
    growth = server.memory_peak() - before
    record_property(f"MiB for {shape}", growth // MIB)
    assert growth < 128 * MIB
