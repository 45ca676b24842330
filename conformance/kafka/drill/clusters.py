"""The two clusters of the drill, and the addresses of the clients, which lead to one of them."""

import json
import shutil
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from brokers import Liftbridge
from server import DEADLINE, SECRET, Argument, Cluster, Settings, run, wait_until
from sites import Proxy

# A switch back waits until the members that have moved away have timed out, so sessions are short.
SETTINGS: Settings = {
    "auth.required": "true",
    "auth.superusers": "user:root",
    "auth.bootstrap.user": "root:root-secret",
    "auth.scram.iterations": 4096,
    "clustering.secret": SECRET,
    "kafka.groups.consumer.session.timeout": "6s",
    "kafka.groups.consumer.heartbeat.interval": "1s",
    "kafka.groups.share.session.timeout": "6s",
    "kafka.groups.share.heartbeat.interval": "1s",
}


class Front:
    """The only addresses that the application knows: one for each broker, and one for the registry."""

    def __init__(self, cleanup: ExitStack) -> None:
        self.brokers = [Proxy(cleanup, None) for _ in range(3)]
        self.registry = Proxy(cleanup, None)
        self.address = self.brokers[0].address

    def lead_to(self, site: Site) -> None:
        for proxy, target in zip(self.brokers, site.behind_front, strict=True):
            proxy.lead_to(target)
        self.registry.lead_to(site.servers[0].http)


class Site:
    """Three servers with TLS and rules. With `address` and `login`, the checks reach them past the front."""

    def __init__(
        self, cleanup: ExitStack, name: str, new_server: Callable[[Settings], Liftbridge], front: Front, files: Path
    ) -> None:
        self.name = name
        self.authority = files / "ca.pem"
        own = {"tls.cert": files / "server.pem", "tls.key": files / "server.key", "links.directory": files}
        self.servers = list(Cluster(new_server(SETTINGS | own) for _ in range(3)))
        self.behind_front = [it.reserve_address() for it in self.servers]
        # The servers advertise these for gRPC, so a test can cut the other cluster off without options for the link.
        self.ways_in = [Proxy(cleanup, it.grpc) for it in self.servers]
        for index, server in enumerate(self.servers):
            host, port = self.ways_in[index].address.split(":")
            server.configure({"host": host, "port": port})
            server.configure({"kafka.listen": f"{server.address},{self.behind_front[index]}"})
            server.configure({"kafka.advertise": f"{server.address},{front.brokers[index].address}"})
        self.address = ",".join(it.address for it in self.servers)
        self.login = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(self.authority)}
        self.login |= {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "root", "sasl.password": "root-secret"}
        (files / name).mkdir()
        shutil.copy(self.authority, files / name)
        (files / name / "login").write_text("link:link-secret\n")

    def found(self) -> None:
        for server in self.servers:
            server.start()
        wait_until(lambda: [it["vote"] for it in self.shown("cluster", "members")] == ["voter"] * 3, "three voters")

    def cut_off(self) -> None:
        for way in self.ways_in:
            way.lead_to(None)

    def kill(self) -> None:
        for server in self.servers:
            server.kill()

    def come_back(self) -> None:
        with ThreadPoolExecutor() as pool:
            # A server is ready only when most of them run.
            list(pool.map(Liftbridge.start, self.servers))
        for way, server in zip(self.ways_in, self.servers, strict=True):
            way.lead_to(server.grpc)

    def admin(self, *arguments: Argument, **options: Any) -> str:
        first = self.servers[0]
        flags = ["-a", first.grpc, "--tls-ca", self.authority, "-u", "root", "--timeout", f"{DEADLINE}s"]
        environment = first.environment | {"LIFTBRIDGE_PASSWORD": "root-secret"}
        return run(first.programs / "liftbridge-admin", *flags, *arguments, env=environment, **options).decode()

    def shown(self, *arguments: Argument) -> Any:
        return json.loads(self.admin(*arguments, "--format", "json"))
