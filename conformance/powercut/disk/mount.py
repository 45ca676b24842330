"""One mount of the file system, up to the next power cut. It speaks to `/dev/fuse` itself, and needs no library."""

import ctypes
import errno
import heapq
import os
import struct
import time
from contextlib import suppress
from typing import NamedTuple

from .filesystem import FileSystem
from .handlers import WRITE_BYTES_MAX, Handlers
from .nodes import PAGE_BYTES, Node

LIBC = ctypes.CDLL(None, use_errno=True)
MS_NOSUID = 2
MS_NODEV = 4
MNT_DETACH = 2
REQUEST_HEADER = struct.Struct("4xI2Q16x")
ANSWER_HEADER = struct.Struct("IiQ")
# FORGET, INTERRUPT and BATCH_FORGET.
UNANSWERED_OPCODES = {2, 36, 42}
# FSYNC and FSYNCDIR.
SYNC_OPCODES = {20, 30}


class RunningSync(NamedTuple):
    ends_at: float
    step: int
    request_id: int
    node: Node


class Mount:
    def __init__(self, files: FileSystem, mount_point: str) -> None:
        self.files = files
        self.mount_point = mount_point.encode()
        self.handlers = Handlers(files)
        self.syncs: list[RunningSync] = []
        self.device = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
        options = f"fd={self.device},rootmode=40000,user_id={os.getuid()},group_id={os.getgid()}"
        if LIBC.mount(b"powercut", self.mount_point, b"fuse", MS_NOSUID | MS_NODEV, options.encode()):
            raise OSError(ctypes.get_errno(), f"cannot mount FUSE: {os.strerror(ctypes.get_errno())}")

    def close(self) -> None:
        """Fails all calls that wait, and drops the kernel's cache."""
        os.close(self.device)
        LIBC.umount2(self.mount_point, MNT_DETACH)

    def serve_request(self) -> None:
        try:
            request = os.read(self.device, WRITE_BYTES_MAX + PAGE_BYTES)
        except (BlockingIOError, FileNotFoundError):
            # The caller was killed, and the kernel has withdrawn its request.
            return
        opcode, request_id, node_number = REQUEST_HEADER.unpack_from(request)
        if opcode in UNANSWERED_OPCODES:
            return
        # INIT has no node.
        node = self.files.nodes[node_number] if node_number else self.files.root
        if opcode in SYNC_OPCODES:
            self._begin_sync(request_id, node)
        elif handler := self.handlers.by_opcode.get(opcode):
            try:
                self._answer(request_id, handler(node, request[REQUEST_HEADER.size :]))
            except OSError as error:
                self._answer(request_id, error=error.errno or errno.EIO)
        else:
            self._answer(request_id, error=errno.ENOSYS)

    def seconds_until_a_sync_ends(self) -> float | None:
        return max(0, self.syncs[0].ends_at - time.monotonic()) if self.syncs else None

    def end_due_syncs(self) -> None:
        while not self.files.calls.is_frozen and self.seconds_until_a_sync_ends() == 0:
            sync = heapq.heappop(self.syncs)
            try:
                self.files.end_sync(sync.node, sync.step)
                self._answer(sync.request_id)
            except OSError:
                self._answer(sync.request_id, error=errno.EIO)

    def _begin_sync(self, request_id: int, node: Node) -> None:
        seconds = self.files.dice.expovariate(1 / self.files.behaviour.sync_seconds)
        # Now and then a sync is so slow that many later ones overtake it.
        if self.files.dice.random() < 0.01:
            seconds *= 25
        step = self.files.begin_sync(node)
        heapq.heappush(self.syncs, RunningSync(time.monotonic() + seconds, step, request_id, node))

    def _answer(self, request_id: int, body: bytes = b"", error: int = 0) -> None:
        header = ANSWER_HEADER.pack(ANSWER_HEADER.size + len(body), -error, request_id)
        # The caller may have been killed meanwhile.
        with suppress(FileNotFoundError):
            os.writev(self.device, [header, body])
