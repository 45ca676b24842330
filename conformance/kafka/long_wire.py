"""A network namespace at the end of a wire that delays and loses packets. It needs root and `ip`, but no `netem`."""

import fcntl
import os
import random
import select
import struct
import sys
import time
from collections import deque
from contextlib import ExitStack, suppress
from pathlib import Path

from server import launch, run

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
PACKET_BYTES_MAX = 2048


class LongWire:
    """`far` is the namespace's address by the wire. `near_by` is its address by a second way without any delay."""

    def __init__(self, cleanup: ExitStack, log: Path, round_trip: float, loss: float) -> None:
        name, net = f"lbw{os.getpid() % 100_000}", f"10.214.{os.getpid() % 250}"
        self.far, self.near_by, self.enter = f"{net}.2", f"{net}.6", ["ip", "netns", "exec", name]
        # The address by which the namespace reaches this side over the wire.
        self.home = f"{net}.1"
        run("ip", "netns", "add", name)
        cleanup.callback(run, "ip", "netns", "del", name)
        command = [sys.executable, __file__, name, str(round_trip / 2), str(loss)]
        wire = launch(command, log, "ready", env={"PYTHONPATH": os.pathsep.join(sys.path)})
        cleanup.callback(wire.wait)
        cleanup.callback(wire.kill)
        run("ip", "link", "set", f"{name}b", "netns", name)
        run("ip", "link", "add", f"{name}c", "type", "veth", "peer", "name", f"{name}d", "netns", name)
        cleanup.callback(run, "ip", "link", "del", f"{name}c")
        for end, last, enter in [("a", 1, []), ("b", 2, self.enter), ("c", 5, []), ("d", 6, self.enter)]:
            run(*enter, "ip", "addr", "add", f"{net}.{last}/30", "dev", name + end)
            run(*enter, "ip", "link", "set", name + end, "up", "txqueuelen", "20000")
        run(*self.enter, "ip", "link", "set", "lo", "up")


def open_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TUN | IFF_NO_PI))
    return device


def carry(name: str, delay: float, loss: float) -> None:
    """Passes packets between two devices, in both directions, for ever."""
    one, other = open_device(f"{name}a"), open_device(f"{name}b")
    flying: deque[tuple[float, int, bytes]] = deque()
    print("ready", flush=True)
    while True:
        wait = max(flying[0][0] - time.monotonic(), 0) if flying else None
        for device in select.select([one, other], [], [], wait)[0]:
            due, to = time.monotonic() + delay, one + other - device
            with suppress(BlockingIOError):
                for _ in range(256):
                    packet = os.read(device, PACKET_BYTES_MAX)
                    if random.random() >= loss:
                        flying.append((due, to, packet))
        now = time.monotonic()
        while flying and flying[0][0] <= now:
            # A device refuses packets until it is up.
            with suppress(OSError):
                os.write(*flying.popleft()[1:])


if __name__ == "__main__":
    carry(sys.argv[1], float(sys.argv[2]), float(sys.argv[3]))
