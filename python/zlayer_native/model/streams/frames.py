"""Frames of streams and of the guard's socket; mirrors `rust/zlayer-guard/src/wire/frame.rs`.

A frame is its length, the length of its head, the head in JSON, and then any bytes.
"""

import json
import struct
from collections.abc import Mapping
from typing import Any

from zlayer_native.errors import ZLayerError

#: Maximum bytes of a frame after its length prefix.
FRAME_BYTES_MAX = 1 << 20
#: Bytes of data that a sender puts into one frame, so that the cost per frame is small.
CHUNK_BYTES = 512 << 10
_LENGTHS = struct.Struct(">II")

type Head = dict[str, Any]


def pack(head: Mapping[str, Any], data: bytes = b"") -> bytes:
    """Encode a head and its data as a frame.

    Raises:
        ZLayerError: the frame would be too long.
    """
    text = json.dumps(head, separators=(",", ":")).encode()
    if (frame_length := len(text) + len(data) + 4) > FRAME_BYTES_MAX:
        raise ZLayerError(
            f"a request of {frame_length - 4} bytes is too large: at most {FRAME_BYTES_MAX} are"
            " allowed"
        )
    return b"".join((_LENGTHS.pack(frame_length, len(text)), text, data))


def unpack(frame: bytes) -> tuple[Head, bytes]:
    """Return the head of a frame, and the bytes after it.

    Raises:
        ZLayerError: the frame is malformed.
    """
    try:
        frame_length, length = _LENGTHS.unpack_from(frame)
        head = json.loads(frame[8 : 8 + length])
        if frame_length == len(frame) - 4 >= length + 4 and isinstance(head, dict):
            return head, frame[8 + length :]
    except struct.error, ValueError, RecursionError:
        pass
    raise ZLayerError(f"a frame of {len(frame)} bytes is malformed")
