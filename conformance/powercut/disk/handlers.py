"""Decodes the requests of FUSE, and encodes their answers. The layouts are those of `linux/fuse.h`, version 7.31."""

import errno
import itertools
import os
import stat
import struct
from collections.abc import Callable

from .filesystem import FileSystem, refusal
from .names import Entry
from .nodes import PAGE_BYTES, SECTOR_BYTES, Node

WRITE_BYTES_MAX = 1 << 20
# Only the kernel changes the files during a mount, so its caches never get stale.
CACHE_SECONDS = 10**6
FUSE_BIG_WRITES = 1 << 5
FUSE_PARALLEL_DIROPS = 1 << 18
FUSE_MAX_PAGES = 1 << 22
FATTR_MODE = 1 << 0
FATTR_SIZE = 1 << 3
FOPEN_KEEP_CACHE = 1 << 1


class Handlers:
    """Each handler takes the node and the body of a request, and returns the body of the answer."""

    def __init__(self, files: FileSystem) -> None:
        self.files = files
        self.handles = itertools.count(1)
        # A listing must not shift while a program reads it in parts.
        self.listings: dict[int, list[tuple[str, Node]]] = {}
        self.by_opcode: dict[int, Callable[[Node, bytes], bytes]] = {
            1: self.lookup,
            3: self.getattr,
            4: self.setattr,
            8: self.mknod,
            9: self.mkdir,
            10: self.remove,
            11: self.remove,
            12: self.rename,
            14: self.open,
            15: self.read,
            16: self.write,
            17: self.statfs,
            18: self.release,
            26: self.init,
            27: self.open_directory,
            28: self.read_directory,
            29: self.release,
            35: self.create,
        }

    def init(self, _node: Node, body: bytes) -> bytes:
        offered = struct.unpack_from("4I", body)[3]
        flags = offered & (FUSE_BIG_WRITES | FUSE_PARALLEL_DIROPS | FUSE_MAX_PAGES)
        version = struct.pack("2I", 7, 31)
        read_ahead_and_flags = struct.pack("2I", 128 << 10, flags)
        background_limits = struct.pack("2H", 64, 48)
        write_limits = struct.pack("2IH34x", WRITE_BYTES_MAX, 1, WRITE_BYTES_MAX // PAGE_BYTES)
        return version + read_ahead_and_flags + background_limits + write_limits

    def lookup(self, directory: Node, body: bytes) -> bytes:
        if node := directory.names.get(_name(body)):
            return _entry(node)
        raise refusal(errno.ENOENT)

    def getattr(self, node: Node, _body: bytes) -> bytes:
        return struct.pack("Q8x", CACHE_SECONDS) + _attributes(node)

    def setattr(self, node: Node, body: bytes) -> bytes:
        given, length, mode = struct.unpack_from("I12xQ44xI", body)
        if given & FATTR_MODE:
            node.mode = stat.S_IFMT(node.mode) | stat.S_IMODE(mode)
        if given & FATTR_SIZE:
            self.files.truncate(node, length)
        return self.getattr(node, body)

    def mknod(self, directory: Node, body: bytes) -> bytes:
        [mode] = struct.unpack_from("I", body)
        return _entry(self.files.create(directory, _name(body[16:]), mode))

    def mkdir(self, directory: Node, body: bytes) -> bytes:
        [mode] = struct.unpack_from("I", body)
        return _entry(self.files.create(directory, _name(body[8:]), stat.S_IFDIR | mode))

    def create(self, directory: Node, body: bytes) -> bytes:
        [mode] = struct.unpack_from("4xI", body)
        node = self.files.create(directory, _name(body[16:]), mode)
        return _entry(node) + self.open(node, body)

    def remove(self, directory: Node, body: bytes) -> bytes:
        self.files.remove(directory, _name(body))
        return b""

    def rename(self, directory: Node, body: bytes) -> bytes:
        [target] = struct.unpack_from("Q", body)
        old_name, new_name = body[8:].decode().split("\0")[:2]
        self.files.rename(Entry(directory, old_name), Entry(self.files.nodes[target], new_name))
        return b""

    def open(self, node: Node, _body: bytes) -> bytes:
        node.open_count += 1
        return struct.pack("QI4x", 0, FOPEN_KEEP_CACHE)

    def open_directory(self, directory: Node, _body: bytes) -> bytes:
        directory.open_count += 1
        return struct.pack("Q8x", next(self.handles))

    def release(self, node: Node, body: bytes) -> bytes:
        [handle] = struct.unpack_from("Q", body)
        self.listings.pop(handle, None)
        self.files.close(node)
        return b""

    def read(self, node: Node, body: bytes) -> bytes:
        position, length = struct.unpack_from("8xQI", body)
        return bytes(node.data[position : position + length])

    def write(self, node: Node, body: bytes) -> bytes:
        position, length = struct.unpack_from("8xQI", body)
        self.files.write(node, position, body[40 : 40 + length])
        return struct.pack("I4x", length)

    def read_directory(self, directory: Node, body: bytes) -> bytes:
        handle, start, length_max = struct.unpack_from("2QI", body)
        if start == 0:
            self.listings[handle] = list(directory.names.items())
        answer = b""
        for following, (name, node) in enumerate(self.listings[handle][start:], start + 1):
            file_type = node.mode >> 12
            entry = struct.pack("2Q2I", node.number, following, len(name.encode()), file_type) + name.encode()
            entry += bytes(-len(entry) % 8)
            if len(answer) + len(entry) > length_max:
                break
            answer += entry
        return answer

    def statfs(self, _node: Node, _body: bytes) -> bytes:
        """Until it fills up, the disk claims to be a quarter full, whatever it holds."""
        behaviour = self.files.behaviour
        total = behaviour.size_bytes // PAGE_BYTES
        free = total * 3 // 4 if behaviour.free_pages is None else min(behaviour.free_pages, total)
        inode_count = 10**6
        name_bytes_max = 255
        counts = struct.pack("5Q", total, free, free, inode_count, inode_count)
        return counts + struct.pack("3I28x", PAGE_BYTES, name_bytes_max, PAGE_BYTES)


def _name(body: bytes) -> str:
    return body.rstrip(b"\0").decode()


def _attributes(node: Node) -> bytes:
    length = len(node.data)
    sizes = struct.pack("3Q", node.number, length, (length + SECTOR_BYTES - 1) // SECTOR_BYTES)
    times = struct.pack("3Q12x", node.created, node.created, node.created)
    return sizes + times + struct.pack("4I4xI4x", node.mode, node.is_linked, os.getuid(), os.getgid(), PAGE_BYTES)


def _entry(node: Node) -> bytes:
    return struct.pack("Q8x2Q8x", node.number, CACHE_SECONDS, CACHE_SECONDS) + _attributes(node)
