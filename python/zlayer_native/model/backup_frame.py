"""Checks a backup file without the core: its checksum, and its header.

    "ZLBACK" CR version | u32 length | header, JSON | body | CRC-32C of all before it

Every version keeps this frame (`rust/zlayer-raft/src/backup.rs`). A test compares the two readers.
"""

import functools
import json
import os
import struct
from pathlib import Path
from typing import BinaryIO, cast

from zlayer_native.errors import CoreError
from zlayer_native.model.generated.admin import BackupHeader

MAGIC = b"ZLBACK\r"
_START = struct.Struct("<7sBI")
_HEADER_BYTES_MAX, _CRC_BYTES, _CHUNK_BYTES = 64 << 10, 4, 1 << 20


def read_header(path: Path) -> BackupHeader:
    """Return the header of a backup of any version, after checking only its checksum.

    Raises:
        CoreError: it can't be read, is damaged, or is no backup; the message names the file.
    """
    try:
        with path.open("rb") as file:
            return _header(file)
    except OSError as error:
        raise CoreError(f"{path}: can't read: {error.strerror}") from None
    except ValueError as error:
        raise CoreError(f"{path}: {error}") from None


def peek_header(path: Path) -> BackupHeader | None:
    """Return the header of a backup that may be damaged further on; None if there is no header."""
    try:
        with path.open("rb") as file:
            header = _unchecked_header(file)
    except OSError, ValueError, struct.error:
        return None
    has_types = isinstance(header["applied_index"], int) and isinstance(header["cluster_id"], str)
    return header if has_types else None


def _header(file: BinaryIO) -> BackupHeader:
    if file.read(len(MAGIC)) != MAGIC:
        raise ValueError("it is not a backup of a control state")
    remaining = os.fstat(file.fileno()).st_size - _CRC_BYTES
    crc = 0
    if remaining < _START.size:
        raise ValueError("it is cut short")
    file.seek(0)
    while chunk := file.read(min(remaining, _CHUNK_BYTES)):
        remaining -= len(chunk)
        crc = _crc32c(chunk, crc)
    if file.read() != crc.to_bytes(_CRC_BYTES, "little"):
        raise ValueError("it is damaged or cut short: its checksum does not match")
    return _unchecked_header(file)


def _unchecked_header(file: BinaryIO) -> BackupHeader:
    file.seek(0)
    _, _, length = _START.unpack(file.read(_START.size))
    header = json.loads(file.read(min(length, _HEADER_BYTES_MAX)))
    if not isinstance(header, dict) or not header.keys() >= BackupHeader.__required_keys__:
        raise ValueError("its header is not complete")
    return cast("BackupHeader", header)


@functools.cache
def _table() -> list[int]:
    def step(crc: int, _: int) -> int:
        return (crc >> 1) ^ (0x82F6_3B78 * (crc & 1))

    return [functools.reduce(step, range(8), byte) for byte in range(256)]


def _crc32c(data: bytes, crc: int) -> int:
    # The CRC libraries are compiled, and lack wheels for some of the client's platforms.
    table = _table()
    crc ^= 0xFFFF_FFFF
    for byte in data:
        crc = table[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFF_FFFF
