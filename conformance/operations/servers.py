"""Servers and clusters as an operator sees them: by their programs, their logs and their metrics."""

import re
import select
import subprocess

import httpx

from server import DEADLINE, Server, wait_until

SECRET = "a sentence that only these servers know"


class Liftbridge(Server):
    """A server whose settings have the names of the configuration file. `programs` may change between starts."""

    def __init__(self, directory, settings):
        directory.mkdir(exist_ok=True)
        super().__init__(directory, {})
        self.configure(settings)

    def try_start(self, *flags):
        """Runs a `liftbridged` that is expected to end by itself."""
        environment = self.environment | self.settings
        return subprocess.run(self.command(*flags), capture_output=True, text=True, env=environment, timeout=DEADLINE)

    def start_with(self, *flags, stderr=None):
        """Like `start`, with more flags. The log gets standard error alone, unless `stderr` takes it."""
        with self.log.open("ab") as log:
            streams = {"stdout": subprocess.PIPE, "stderr": stderr or log}
            self.process = subprocess.Popen(self.command(*flags), env=self.environment | self.settings, **streams)
        with self.process.stdout as output:
            assert select.select([output], [], [], DEADLINE)[0], "waited in vain for the start of the server"
            assert output.readline().startswith(b"liftbridged ready:")

    def try_admin(self, *arguments):
        """Runs `liftbridge-admin`, which may fail."""
        command = [self.programs / "liftbridge-admin", "--address", self.grpc, *arguments]
        return subprocess.run(command, capture_output=True, text=True, env=self.environment, timeout=DEADLINE)

    def logged(self):
        return self.log.read_text(errors="replace")

    def metrics(self):
        return httpx.get(f"{self.url}/metrics", timeout=DEADLINE).raise_for_status().text

    def metric(self, series):
        """The value of a series, which is written as on the page. None if it is not there."""
        found = re.search(rf"^{re.escape(series)} (\S+)$", self.metrics(), re.MULTILINE)
        return found and float(found[1])


class Cluster:
    """Three servers with the ids a, b and c. They are not started yet."""

    def __init__(self, new_server, settings):
        self.servers = {name: new_server(name, settings) for name in "abc"}
        peers = {name: server.reserve_address() for name, server in self.servers.items()}
        for name, server in self.servers.items():
            own = {"clustering.server.id": name, "clustering.listen": peers[name], "clustering.secret": SECRET}
            server.configure(own | {"clustering.join": peers["a"]} if name != "a" else own)
        self.a, self.b, self.c = self.servers.values()

    def __iter__(self):
        return iter(self.servers.values())

    def start(self):
        for server in self:
            server.start()
        self.wait_until_whole()
        return self

    def wait_until_whole(self):
        """Waits until all servers vote and all replicas are in sync."""

        def is_whole():
            voters = [member for member in self.a.shown("cluster", "members") if member["vote"] == "voter"]
            return len(voters) == len(self.servers) and self.a.try_admin("cluster", "health").returncode == 0

        wait_until(is_whole, "a whole cluster")
