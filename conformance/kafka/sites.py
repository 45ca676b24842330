"""Clusters with links between them, and the slow way from one to another."""

import asyncio
import threading

from brokers import Brokers
from clients import read
from server import wait_until


def link(server, name, servers, *flags):
    server.admin("links", "add", name, "--servers", ",".join(it.grpc for it in servers), *flags)


def status(server, stream="orders"):
    """The rows of one stream, one for each link."""
    return [row for row in server.shown("links", "status") if row["stream"] == stream]


def wait_for_state(server, state, stream="orders"):
    def rows():
        found = status(server, stream)
        return all(row["state"] == state for row in found) and found

    return wait_until(rows, f"the state `{state}`")


def linked_clusters(new_server, settings=None):
    """Two running clusters of three servers. Each has a link with the name of the other one."""
    eu, us = (Brokers([new_server(settings) for _ in range(3)]) for _ in range(2))
    link(us.a, "eu", eu)
    link(eu.a, "us", us)
    return eu, us


def log_of(broker, partition=0, stream="orders", **more):
    """What librdkafka reads."""
    return [(it.offset(), it.timestamp(), it.key(), it.value()) for it in read(broker, stream, partition, **more)]


class Proxy:
    """Leads to a server on loopback. It counts the bytes that come back, can limit their rate, be cut and moved."""

    def __init__(self, cleanup, target, bytes_per_second=None):
        self.target = target
        self.bytes_per_second = bytes_per_second
        self.is_cut, self.answer_bytes, self.writers = False, 0, []
        self.loop = asyncio.new_event_loop()
        listener = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", 0))
        self.address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        # With this, it stands for a server in `link`.
        self.grpc = self.address
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        cleanup.callback(self.loop.call_soon_threadsafe, listener.close)

    def cut(self, is_cut=True):
        self.is_cut = is_cut
        while is_cut and self.writers:
            self.loop.call_soon_threadsafe(self.writers.pop().transport.abort)

    def lead_to(self, target):
        """Ends all connections. New ones go to this address, or with `None` nowhere."""

        async def move():
            self.target = target
            while self.writers:
                self.writers.pop().transport.abort()

        asyncio.run_coroutine_threadsafe(move(), self.loop).result()

    async def serve(self, asked, answers):
        try:
            if self.target and not self.is_cut:
                self.writers.append(answers)
                answered, questions = await asyncio.open_connection(*self.target.split(":"))
                self.writers.append(questions)
                await asyncio.gather(self.carry(asked, questions, False), self.carry(answered, answers, True))
        except OSError:
            pass
        answers.close()

    async def carry(self, reader, writer, is_answer):
        rate = is_answer and self.bytes_per_second
        try:
            while part := await reader.read(rate // 20 if rate else 1 << 18):
                self.answer_bytes += len(part) * is_answer
                writer.write(part)
                await writer.drain()
                await asyncio.sleep(len(part) / rate if rate else 0)
        finally:
            writer.close()
