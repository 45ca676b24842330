"""A cluster whose servers reach each other through proxies, and whose gRPC clients reach them through proxies."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import httpx
from proxies import Network
from server import DEADLINE, PLAIN_HTTP, READY, Argument, Server, wait_until

# The servers that found the cluster. Each is the home of some clients, and leads their streams.
HOMES = ("a", "b", "c")
# It joins for the faults that need four servers.
FOURTH = "d"


def orders_of(home: str) -> str:
    return f"orders-{home}"


def devices_of(home: str) -> str:
    """The stream of the MQTT topics below `home`."""
    return f"mqtt.{home}"


def streams_of(home: str) -> list[str]:
    return [orders_of(home), devices_of(home)]


def api_of(name: str) -> str:
    """What the network calls the gRPC listener of a server. Its listener for other servers has the server's name."""
    return f"api of {name}"


class Health(NamedTuple):
    verdict: str
    reasons: list[str]


class ProxiedServer(Server):
    """A server with the listeners of all five protocols."""

    def __init__(self, directory: Path, network: Network) -> None:
        super().__init__(directory, {"clustering.server.id": directory.name, "nats.embedded": "true"})
        peers, self.kafka, self.mqtt, self.nats = (self.reserve_address() for _ in range(4))
        self.peers_proxy = network.add_proxy(directory.name, peers)
        self.grpc_proxy = network.add_proxy(api_of(directory.name), self.grpc)
        host, port = self.grpc_proxy.split(":")
        self.configure({"clustering.listen": peers, "clustering.advertise": self.peers_proxy})
        self.configure({"host": host, "port": port})
        self.configure({"kafka.listen": self.kafka, "mqtt.listen": self.mqtt, "nats.listen": self.nats})


class ProxiedCluster:
    def __init__(self, directory: Path, network: Network, watched: Callable[[Server], Server]) -> None:
        self.directory = directory
        self.network = network
        self.servers: dict[str, ProxiedServer] = {}
        self._watched = watched
        self._http = httpx.Client(**PLAIN_HTTP)
        for name in HOMES:
            self.add(name)
        # A replica that moves by itself would change which links a partition needs.
        self.admin("cluster", "balancing", "off")
        for home in HOMES:
            for stream in streams_of(home):
                self.admin("streams", "create", stream)
                self.admin("partitions", "prefer", stream, "0", home)
        self.wait_until_whole()

    def add(self, name: str) -> None:
        server = ProxiedServer(self.directory / name, self.network)
        self._watched(server)
        if self.servers:
            server.configure({"clustering.join": ",".join(other.peers_proxy for other in self.servers.values())})
        self.servers[name] = server
        # The proxies must know the process before its first connection, so this cannot wait for the start.
        with server.log.open("ab") as log:
            environment = server.environment | server.settings
            server.process = subprocess.Popen(server.command(), stdout=log, stderr=log, env=environment)
        self.network.callers[server.process.pid] = name
        wait_until(lambda: READY in server.logged(), f"the start of {name}")
        wait_until(lambda: self._members().get(name, {}).get("state") == "live", f"{name} as a member")

    def starting_at(self, first: str) -> list[ProxiedServer]:
        """All servers, in the order in which a client tries them."""
        return [self.servers[name] for name in sorted(self.servers, key=lambda name: name != first)]

    def admin(self, *arguments: Argument) -> Any:
        return self.servers[HOMES[0]].shown(*arguments)

    def admin_command(self, first: str, *arguments: Argument) -> list[Argument]:
        """A command line of `liftbridge-admin` that knows all servers."""
        addresses = ",".join(server.grpc_proxy for server in self.starting_at(first))
        return [self.servers[first].programs / "liftbridge-admin", "--address", addresses, *arguments]

    def health(self, first: str) -> Health:
        command = self.admin_command(first, "cluster", "health", "--format", "json")
        environment = self.servers[first].environment
        ended = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=DEADLINE, check=False)
        if not ended.stdout:
            return Health("no answer", [ended.stderr])
        report = json.loads(ended.stdout.splitlines()[0])
        assert ended.returncode == ["healthy", "degraded", "unavailable"].index(report["health"]), ended
        return Health(report["health"], report["reasons"])

    def controller(self) -> str:
        def controllers() -> list[str]:
            return [name for name, member in self._members().items() if member["controller"]]

        return wait_until(controllers, "a controller")[0]

    def leader(self, stream: str, asked: str) -> str | None:
        """None if the server that is asked knows no leader."""
        answer = self._http.get(f"{self.servers[asked].url}/v1/streams/{stream}")
        return answer.json()["partitions"][0]["leader"] if answer.is_success else None

    def wait_until_whole(self) -> None:
        """Waits until the cluster is healthy, and each home leads its streams."""

        def is_whole() -> bool:
            are_home = all(self.leader(stream, home) == home for home in HOMES for stream in streams_of(home))
            return are_home and self.health(HOMES[0]).verdict == "healthy"

        wait_until(is_whole, "a healthy cluster with its preferred leaders")

    def _members(self) -> dict[str, Any]:
        return {member["id"]: member for member in self.admin("cluster", "members")}
