"""Requests to netfilter in this thread's network namespace, as in linux/netfilter/nfnetlink.h."""

import os
import socket
import struct
from collections.abc import Iterator

#: `socket.AF_NETLINK` is missing from a Python that was built without Linux headers.
_AF_NETLINK, _NETLINK_NETFILTER = 16, 12
_REQUEST, _ACK, _DUMP = 0x1, 0x4, 0x300
_ERROR, _DONE = 2, 3
#: A message's length, type and flags.
_HEADER = struct.Struct("IHH8x")
#: What follows that header: the family of addresses.
_FAMILY = struct.Struct("B3x")
#: An attribute's length and type.
_ATTRIBUTE = struct.Struct("HH")
#: A flag in the type of an attribute whose value consists of attributes.
NESTED = 0x8000


def call(kind: int, body: bytes = b"") -> list[bytes]:
    """Send a request, and return the attributes of each response."""
    return [*_exchange(kind, _ACK, socket.AF_INET, body)]


def dump(kind: int, family: int = socket.AF_INET) -> Iterator[bytes]:
    """Yield the attributes of each entry of a table."""
    return _exchange(kind, _DUMP, family, b"")


def attribute(kind: int, value: bytes) -> bytes:
    """Encode an attribute."""
    length = _ATTRIBUTE.size + len(value)
    return (_ATTRIBUTE.pack(length, kind) + value).ljust(_aligned(length), b"\0")


def attributes(data: bytes) -> dict[int, bytes]:
    """Decode a sequence of attributes into their values by type."""
    values, offset = {}, 0
    while offset < len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        values[kind & ~NESTED] = data[offset + _ATTRIBUTE.size : offset + length]
        offset += _aligned(length)
    return values


def _exchange(kind: int, flags: int, family: int, body: bytes) -> Iterator[bytes]:
    body = _FAMILY.pack(family) + body
    with socket.socket(_AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as kernel:
        kernel.send(_HEADER.pack(_HEADER.size + len(body), kind, _REQUEST | flags) + body)
        for response_kind, payload in _messages(kernel):
            if response_kind in (_ERROR, _DONE):
                if code := -struct.unpack_from("i", payload)[0]:
                    raise OSError(code, f"a request to netfilter failed: {os.strerror(code)}")
                return
            yield payload[_FAMILY.size :]


def _messages(kernel: socket.socket) -> Iterator[tuple[int, bytes]]:
    while True:
        data, offset = kernel.recv(1 << 16), 0
        while offset < len(data):
            length, kind, _ = _HEADER.unpack_from(data, offset)
            yield kind, data[offset + _HEADER.size : offset + length]
            offset += _aligned(length)


def _aligned(length: int) -> int:
    return (length + 3) & ~3
