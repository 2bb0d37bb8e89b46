"""Frames between a daemon and its guard: the twin of `rust/zlayer-guard/src/wire/frame.rs`."""

from __future__ import annotations

import asyncio
import json
import struct
from collections.abc import Mapping
from typing import Any

from zlayer_native.errors import ZLayerError

#: Most bytes after the first length.
FRAME_BYTES_MAX = 1 << 20
_LENGTHS = struct.Struct(">II")


def pack(message: Mapping[str, Any]) -> bytes:
    """Return the frame of a message without raw bytes.

    Raises:
        ZLayerError: it is too long.
    """
    text = json.dumps(message, separators=(",", ":")).encode()
    if len(text) + 4 > FRAME_BYTES_MAX:
        raise ZLayerError(
            f"a request of {len(text)} bytes to the guard is too large: at most {FRAME_BYTES_MAX}"
            " are allowed"
        )
    return _LENGTHS.pack(len(text) + 4, len(text)) + text


async def read(reader: asyncio.StreamReader) -> tuple[dict[str, Any], bytes]:
    """Read one frame: its JSON, and the bytes after it.

    Raises:
        ZLayerError: it is no frame.
        asyncio.IncompleteReadError: the guard closed the connection.
    """
    whole, text = _LENGTHS.unpack(await reader.readexactly(_LENGTHS.size))
    if not 4 <= text + 4 <= whole <= FRAME_BYTES_MAX:
        raise ZLayerError(
            f"the guard sent a frame of {whole} bytes that claims {text} bytes of JSON"
        )
    rest = await reader.readexactly(whole - 4)
    message: dict[str, Any] = json.loads(rest[:text])
    return message, rest[text:]
