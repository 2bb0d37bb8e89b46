"""Splits the pieces of one read, so that a part can end in the middle of it."""

from __future__ import annotations

import zlib
from collections.abc import Sequence

from pydantic_core import to_json

from zlayer_native.api.operations.logs.cursors import Shown
from zlayer_native.model.output.lines import Piece

#: Most bytes of a character in JSON, as in `\u001b`.
_CHARACTER_BYTES_MAX = 6


def json_bytes(piece: Piece) -> int:
    """Return the size of a piece as an item of a JSON array."""
    return len(to_json(piece)) + 1


def fitting(pieces: Sequence[Piece], room: int) -> list[Piece]:
    """Return the start of the pieces that takes at most `room` bytes; the last one may be cut."""
    found: list[Piece] = []
    for piece in pieces:
        size = json_bytes(piece)
        if size > room:
            characters = (room - json_bytes({**piece, "text": ""})) // _CHARACTER_BYTES_MAX
            if characters > 0:
                found.append({**piece, "text": piece["text"][:characters]})
            break
        room -= size
        found.append(piece)
    return found


def shown_with(before: Shown, pieces: Sequence[Piece]) -> Shown:
    """Return what has been shown once these pieces follow on `before`."""
    text = "".join(piece["text"] for piece in pieces)
    return Shown(before.characters + len(text), zlib.crc32(text.encode(), before.checksum))


def after(shown: Shown, pieces: Sequence[Piece]) -> list[Piece] | None:
    """Return the pieces without what was shown; None if they begin with something else."""
    start: list[Piece] = []
    rest: list[Piece] = []
    left = shown.characters
    for piece in pieces:
        text = piece["text"]
        if left > 0:
            start.append({**piece, "text": text[:left]})
        if left < len(text):
            rest.append({**piece, "text": text[left:]})
        left = max(left - len(text), 0)
    return rest if shown_with(Shown(), start) == shown else None
