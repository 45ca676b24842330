"""Other programs that a test starts, and a relay between a client and a server."""

import socket
import threading
from contextlib import suppress

from server import DEADLINE, launch, reserve_port


def free_port(cleanup):
    """A port of loopback that stays reserved until the end of the test."""
    return cleanup.enter_context(reserve_port()).getsockname()[1]


class Part:
    """A running program. It can be stopped and started again, and stops at the end of the test."""

    def __init__(self, cleanup, command, log, ready, stop_signal, **options):
        self.log, self.stop_signal = log, stop_signal
        self._launch = lambda: launch(command, log, ready, **options)
        self.start()
        cleanup.callback(self.stop)

    def start(self):
        self.process = self._launch()

    def stop(self):
        self.process.send_signal(self.stop_signal)
        self.process.wait(DEADLINE)


class Relay:
    """Passes connections on to a port of loopback. The server sees them come from `source`."""

    def __init__(self, cleanup, port, source="127.0.0.1"):
        self.listener = cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.port = self.listener.getsockname()[1]
        self.connections = []
        cleanup.callback(self.cut)
        cleanup.callback(self.listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self._accept, args=(port, source), daemon=True).start()

    def cut(self):
        """Ends the connections that are open now."""
        connections, self.connections = self.connections, []
        for connection in connections:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _accept(self, port, source):
        with suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                server = socket.create_connection(("127.0.0.1", port), source_address=(source, 0))
                self.connections += [client, server]
                for ends in [(client, server), (server, client)]:
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    @staticmethod
    def _copy(source, target):
        with suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)
