"""One cluster and one set of clients go through all faults."""

import re
from pathlib import Path

import pytest
from clients import Clients, Role
from faults import FAULTS
from proxied_cluster import ProxiedCluster
from proxies import Network
from server import wait_until
from trial import go_through

MANUAL = Path(__file__).parents[2] / "docs/failures.md"


def test_the_manual_has_the_table_of_faults():
    section = MANUAL.read_text().split("## The network is broken\n")[1].split("\n## ")[0]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")][1:]
    expected = [(fault.name, f"{fault.standstill_seconds_max} s", fault.health_text()) for fault in FAULTS]
    assert [(name, limit, health) for name, _measured, limit, health in rows] == expected


def test_clients_ride_out_each_fault_and_lose_nothing(request, tmp_path, watched, cleanup):
    network = Network()
    cleanup.callback(network.close)
    cluster = ProxiedCluster(tmp_path, network, watched)
    clients = Clients(cluster, cleanup)
    wait_until(lambda: all(client.values for client in clients.all), "the first message of each client")

    violations = []
    for fault in FAULTS:
        if re.search(request.config.getoption("--faults"), fault.name):
            outcome = go_through(fault, cluster, clients)
            # pytest shows this only for a test that failed.
            print(f"{fault.name}: {outcome.summary()}; {outcome.health.reasons}; leaders: {outcome.leaders}")
            request.node.user_properties.append((fault.name, outcome.summary()))
            violations += [f"{fault.name}: {violation}" for violation in outcome.violations()]

    assert set(clients.end_admin_publishers()) == {0}
    acknowledged = {client.stream: set() for client in clients.all}
    for client in clients.all:
        if client.role is Role.PUBLISHER:
            acknowledged[client.stream] |= client.values
    for stream, values in acknowledged.items():
        stored = cluster.servers["a"].values(stream)
        assert not values - set(stored), f"{stream} has lost messages"
        idempotent = [value for value in stored if value.startswith(("librdkafka", "Java", "liftbridge-admin"))]
        assert len(idempotent) == len(set(idempotent)), f"{stream} has a message of an idempotent producer twice"
    for reader in clients.all:
        if reader.role is Role.READER:
            wait_until(lambda it=reader: acknowledged[it.stream] <= it.values, f"all messages at {reader.name}")
    request.node.user_properties.append(("acknowledged, stored and read", sum(map(len, acknowledged.values()))))
    # This comes last, so that a slow client does not hide a lost message.
    if violations:
        pytest.fail("\n".join(violations), pytrace=False)
