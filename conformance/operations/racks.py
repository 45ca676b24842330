"""A cluster of any size. The first letter of a server's id is its rack."""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

from server import SECRET, Server, Settings, wait_until


class Racks:
    def __init__(self, new_server: Callable[[str, Settings], Server], settings: Settings) -> None:
        self.new_server = new_server
        self.settings = settings | {"clustering.secret": SECRET}
        self.servers: dict[str, Server] = {}
        self.peers: dict[str, str] = {}
        self.running: list[str] = []

    def __iter__(self) -> Iterator[Server]:
        return (self.servers[name] for name in self.running)

    @property
    def a(self) -> Server:
        """The server that gets the commands, as in `Cluster`: the one that has run longest."""
        return self.servers[self.running[0]]

    def start(self, *names: str) -> None:
        """Starts new or stopped servers in this order, and waits until the cluster counts on them."""
        for name in names:
            if name not in self.servers:
                self.prepare(name)
            self.servers[name].start()
            self.running.append(name)
        self._wait_for_state(names, "live")

    def prepare(self, name: str) -> None:
        server = self.new_server(name, self.settings | {"clustering.server.id": name, "clustering.rack": name[0]})
        self.servers[name] = server
        self.peers[name] = server.reserve_address()
        server.configure({"clustering.listen": self.peers[name]})
        if self.running:
            server.configure({"clustering.join": ",".join(self.peers[other] for other in self.running)})

    def kill(self, *names: str) -> None:
        """Kills the servers together, and waits until the others have agreed that they are gone."""
        for name in names:
            self.servers[name].kill()
            self.running.remove(name)
        self._wait_for_state(names, "fenced")

    def _wait_for_state(self, names: tuple[str, ...], state: str) -> None:
        def have_state() -> bool:
            return set(names) <= {name for name, member in self.members().items() if member["state"] == state}

        wait_until(have_state, f"{names} to be {state}")

    def wait_until_healthy(self) -> None:
        wait_until(lambda: self.a.try_admin("cluster", "health").returncode == 0, "a healthy cluster")

    def members(self) -> dict[str, Any]:
        return {member["id"]: member for member in self.a.shown("cluster", "status")["members"]}

    def voters(self) -> set[str]:
        return {name for name, member in self.members().items() if member["vote"] == "voter"}

    def moves(self) -> Any:
        return self.a.shown("cluster", "moves", "list")

    def placement(self, stream: str = "orders", kind: str = "replicas") -> list[set[str]]:
        """The `replicas` or the `isr` of each partition."""
        return [set(partition[kind]) for partition in self.a.shown("streams", "describe", stream)["partitions"]]

    def replica_counts(self) -> Counter[str]:
        return Counter(name for replicas in self.placement() for name in replicas)

    def is_spread(self, stream: str = "orders") -> bool:
        """Whether each partition has three replicas, in three racks."""
        return all(len(replicas) == len(racks_of(replicas)) == 3 for replicas in self.placement(stream))


def racks_of(names: set[str]) -> set[str]:
    return {name[0] for name in names}
