"""Proxies on loopback that stand before the listeners of servers, and break the connections of chosen callers."""

import os
import socket
import threading
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple


class Route(NamedTuple):
    """The connections that the program `caller` opens to the listener `target`."""

    # None for a program that has no name in the network.
    caller: str | None
    target: str


@dataclass
class Connection:
    route: Route
    is_swallowed: bool = False


class Network:
    """All proxies, and what is wrong with them now."""

    def __init__(self) -> None:
        # The names of the programs by their process ids.
        self.callers: dict[int, str] = {}
        self._listeners: list[socket.socket] = []
        self._connections: list[Connection] = []
        self._blocked: set[Route] = set()
        self._changed = threading.Condition()

    def add_proxy(self, target: str, address: str) -> str:
        """Returns the address of a new proxy before the listener at `address`."""
        listener = socket.create_server(("127.0.0.1", 0))
        self._listeners.append(listener)
        threading.Thread(target=self._accept, args=(listener, target, address), daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"

    def block(self, routes: Iterable[Route]) -> None:
        """Old and new connections carry nothing until `mend`. Then the bytes arrive late, as TCP would repeat them."""
        with self._changed:
            self._blocked.update(routes)

    def swallow(self, routes: Iterable[Route]) -> None:
        """The connections that are open now never carry anything again, not even their end. New ones work."""
        wanted = set(routes)
        with self._changed:
            hit = [connection for connection in self._connections if connection.route in wanted]
            assert hit, f"no connection is open on {wanted}"
            for connection in hit:
                connection.is_swallowed = True

    def mend(self) -> None:
        with self._changed:
            self._blocked.clear()
            self._changed.notify_all()

    def close(self) -> None:
        self.mend()
        for listener in self._listeners:
            # Unlike `close`, this wakes the thread that accepts.
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def _accept(self, listener: socket.socket, target: str, address: str) -> None:
        with suppress(OSError):
            while True:
                caller, _ = listener.accept()
                threading.Thread(target=self._serve, args=(caller, target, address), daemon=True).start()

    def _serve(self, caller: socket.socket, target: str, address: str) -> None:
        with caller, suppress(OSError):
            connection = Connection(Route(self._name_of(caller), target))
            self._wait_for_passage(connection)
            host, port = address.split(":")
            with socket.create_connection((host, int(port))) as server:
                with self._changed:
                    self._connections.append(connection)
                answers = threading.Thread(target=self._forward, args=(connection, server, caller), daemon=True)
                answers.start()
                self._forward(connection, caller, server)
                answers.join()
                with self._changed:
                    self._connections = [other for other in self._connections if other is not connection]

    def _forward(self, connection: Connection, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                self._wait_for_passage(connection)
                if not connection.is_swallowed:
                    sink.sendall(data)
        self._wait_for_passage(connection)
        if not connection.is_swallowed:
            with suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

    def _wait_for_passage(self, connection: Connection) -> None:
        with self._changed:
            self._changed.wait_for(lambda: connection.route not in self._blocked)

    def _name_of(self, caller: socket.socket) -> str | None:
        """All callers have the same IP address. So this looks for the process that holds the other end."""
        ends = [f"0100007F:{port:04X}" for _, port in (caller.getpeername(), caller.getsockname())]
        rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
        sockets = {f"socket:[{row[9]}]" for row in rows if row[1:3] == ends}
        return next((name for pid, name in self.callers.copy().items() if sockets & _open_files(pid)), None)


def _open_files(pid: int) -> set[str]:
    files = set()
    # A file may be closed, and the process may end, while this looks.
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                files.add(os.readlink(f"/proc/{pid}/fd/{descriptor}"))
    return files
