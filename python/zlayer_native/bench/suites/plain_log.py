"""Baselines of the Raft log: a file with checksummed records, and two copies of it over TCP.

They do what the disk and the network require, and nothing else: no TLS, elections or state machine.
"""

import json
import os
import select
import socket
import struct
import threading
import zlib
from collections.abc import Iterable
from pathlib import Path

#: Length and checksum of a record.
_HEAD = struct.Struct("<II")
#: The file is filled first, as the log's segments are: a sync then has no metadata to write.
_FILE_BYTES = 8 << 20


def record(key: str, value: str) -> bytes:
    """Encode one write."""
    body = json.dumps([key, value]).encode()
    return _HEAD.pack(len(body), zlib.crc32(body)) + body


def bytes_record(body: bytes) -> bytes:
    """Frame an entry that needs no encoding."""
    return _HEAD.pack(len(body), zlib.crc32(body)) + body


def replay_bytes(path: Path) -> list[bytes]:
    """Read and check the records of a file; return them without decoding them."""
    bodies: list[bytes] = []
    with path.open("rb") as file:
        while True:
            size, checksum = _HEAD.unpack(file.read(_HEAD.size))
            if not size or zlib.crc32(body := file.read(size)) != checksum:
                return bodies
            bodies.append(body)


def replay(path: Path) -> dict[str, str]:
    """Read and check the records of a file; return the last value of each key."""
    data = path.read_bytes()
    offset = 0
    values: dict[str, str] = {}
    while True:
        size, checksum = _HEAD.unpack_from(data, offset)
        offset += _HEAD.size + size
        if not size or zlib.crc32(body := data[offset - size : offset]) != checksum:
            return values
        key, value = json.loads(body)
        values[key] = value


class PlainLog:
    """A file that is synced after each append. When it is full, it starts over."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("wb", buffering=0)
        self._file.write(bytes(_FILE_BYTES))
        os.fsync(self._file.fileno())
        self._offset = 0

    def append(self, records: Iterable[bytes]) -> None:
        """Make records durable with one write and one fdatasync."""
        data = b"".join(records)
        if self._offset + len(data) + _HEAD.size > _FILE_BYTES:
            self._offset = 0
        self._offset += os.pwrite(self._file.fileno(), data, self._offset)
        os.fdatasync(self._file.fileno())

    def close(self) -> None:
        """Close the file."""
        self._file.close()


class PlainTrio:
    """A leader's log, and two follower threads that sync what they receive over loopback."""

    def __init__(self, folder: Path) -> None:
        self._log = PlainLog(folder / "1.log")
        self._sent = 0
        #: Number of records that each follower has acknowledged.
        self._acked: dict[socket.socket, int] = {}
        self._threads = []
        with socket.create_server(("127.0.0.1", 0)) as listener:
            for number in (2, 3):
                near = socket.create_connection(listener.getsockname())
                far, _ = listener.accept()
                for end in (near, far):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._acked[near] = 0
                log = PlainLog(folder / f"{number}.log")
                self._threads.append(threading.Thread(target=_follow, args=(far, log), daemon=True))
                self._threads[-1].start()

    def commit(self, data: bytes) -> None:
        """Return when the leader and one follower have synced a record."""
        self._sent += 1
        for follower in self._acked:
            follower.sendall(data)
        self._log.append([data])
        while max(self._acked.values()) < self._sent:
            for follower in select.select(list(self._acked), [], [])[0]:
                if not (acks := follower.recv(4096)):
                    raise ConnectionError("a follower exited unexpectedly")
                self._acked[follower] += len(acks)

    def close(self) -> None:
        """Let the followers finish, and close everything."""
        for follower, thread in zip(self._acked, self._threads, strict=True):
            follower.shutdown(socket.SHUT_WR)
            thread.join()
            follower.close()
        self._log.close()


def _follow(leader: socket.socket, log: PlainLog) -> None:
    with leader, leader.makefile("rb") as stream:
        while head := stream.read(_HEAD.size):
            log.append([head, stream.read(_HEAD.unpack(head)[0])])
            leader.sendall(b"+")
    log.close()
