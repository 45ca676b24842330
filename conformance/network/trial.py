"""Puts one fault on a cluster whose clients are running, mends it, and measures what the clients have noticed."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from clients import Clients
from faults import Break, Fault, Hit, Roles
from proxied_cluster import FOURTH, HOMES, Health, ProxiedCluster, orders_of, streams_of

# A fault ends after this time even if a client still waits, or health is still wrong.
FAULT_SECONDS_MAX = 40
# A link that flaps is down for longer than a session lasts, and up for long enough to be used again.
FLAP_DOWN_SECONDS = 4
FLAP_UP_SECONDS = 3
FLAP_COUNT = 3
# A link is trusted again after its first outage. So a leadership may leave, return once, and leave for good.
LEADER_CHANGES_MAX = 3


@dataclass(frozen=True)
class Outcome:
    fault: Fault
    roles: Roles
    # In seconds, by the names of the clients.
    standstills: dict[str, float]
    # The last report before the fault was mended.
    health: Health
    # The successive leaders of each home's stream during the fault.
    leaders: dict[str, list[str]]

    def summary(self) -> str:
        client, seconds = max(self.standstills.items(), key=lambda item: item[1])
        return f"{seconds:.1f} s ({client}; {self.roles.hit} was hit), {self.health.verdict}"

    def violations(self) -> Iterator[str]:
        for client, seconds in self.standstills.items():
            if seconds > self.fault.standstill_seconds_max:
                yield f"{client} stood still for {seconds:.1f} s"
        if not self.fault.is_told_by(self.health, self.roles):
            yield f"health is wrong for {self.roles}: {self.health}"
        for stream, leaders in self.leaders.items():
            if len(leaders) - 1 > LEADER_CHANGES_MAX:
                yield f"the leadership of {stream} went round: {leaders}"


def go_through(fault: Fault, cluster: ProxiedCluster, clients: Clients) -> Outcome:
    roles = _prepare(fault, cluster)
    clients.send_home()
    # The second wait begins when each client has had the time to return.
    for _ in range(2):
        _wait_for_progress(clients)
    start = time.monotonic()
    with _leaders_seen(cluster, roles.others[0]) as leaders:
        _break(fault, roles, cluster)
        health = _endure(fault, roles, cluster, clients)
    cluster.network.mend()
    # The return of a server and of its leaderships counts too.
    cluster.wait_until_whole()
    _wait_for_progress(clients)
    end = time.monotonic()
    standstills = {client.name: client.standstill(start, end) for client in clients.all}
    return Outcome(fault, roles, standstills, health, leaders)


def _prepare(fault: Fault, cluster: ProxiedCluster) -> Roles:
    if len(cluster.servers) < fault.server_count:
        cluster.add(FOURTH)
    controller = cluster.controller()
    hit = controller if fault.hit is Hit.CONTROLLER else next(home for home in HOMES if home != controller)
    others = [name for name in cluster.servers if name not in (hit, controller)]
    if FOURTH in cluster.servers:
        for stream in streams_of(hit):
            cluster.admin("partitions", "assign", stream, "0", hit, *others, "--wait")
        cluster.wait_until_whole()
    return Roles(hit, controller, others)


def _break(fault: Fault, roles: Roles, cluster: ProxiedCluster) -> None:
    routes = fault.routes(roles)
    if fault.how is Break.SWALLOW:
        cluster.network.swallow(routes)
        return
    for _ in range(FLAP_COUNT if fault.how is Break.FLAP else 0):
        cluster.network.block(routes)
        time.sleep(FLAP_DOWN_SECONDS)
        cluster.network.mend()
        time.sleep(FLAP_UP_SECONDS)
    cluster.network.block(routes)


def _endure(fault: Fault, roles: Roles, cluster: ProxiedCluster, clients: Clients) -> Health:
    """Returns when all clients work in spite of the fault, and health describes it."""
    deadline = time.monotonic() + FAULT_SECONDS_MAX
    time.sleep(fault.seconds_min)
    _wait_for_progress(clients, deadline)
    # The server that is hit is asked first, because it has the worst view.
    while not fault.is_told_by(health := cluster.health(roles.hit), roles) and time.monotonic() < deadline:
        time.sleep(1)
    return health


def _wait_for_progress(clients: Clients, deadline: float | None = None) -> None:
    """A client that makes none before the deadline shows in the standstills."""
    start = time.monotonic()
    deadline = deadline or start + FAULT_SECONDS_MAX
    while not all(client.has_worked_since(start) for client in clients.all) and time.monotonic() < deadline:
        time.sleep(0.05)


@contextmanager
def _leaders_seen(cluster: ProxiedCluster, asked: str) -> Iterator[dict[str, list[str]]]:
    leaders = {orders_of(home): [home] for home in HOMES}
    ended = threading.Event()

    def watch() -> None:
        while not ended.wait(0.3):
            for stream, seen in leaders.items():
                if (leader := cluster.leader(stream, asked)) and leader != seen[-1]:
                    seen.append(leader)

    with ThreadPoolExecutor() as pool:
        watcher = pool.submit(watch)
        try:
            yield leaders
        finally:
            ended.set()
        watcher.result()
