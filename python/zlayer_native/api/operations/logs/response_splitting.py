"""Splits the text of one log read across responses that have a size limit."""

import zlib
from collections.abc import Sequence

from pydantic_core import to_json

from zlayer_native.api.operations.logs.cursors import DeliveredPrefix
from zlayer_native.model.output.lines import Piece

#: Maximum size of a character in JSON, as in `\u001b`.
_CHARACTER_BYTES_MAX = 6


def json_bytes(piece: Piece) -> int:
    """Return the size of a piece as an item of a JSON array."""
    return len(to_json(piece)) + 1


def truncate_to_fit(pieces: Sequence[Piece], room: int) -> list[Piece]:
    """Return the first pieces that fit into `room` bytes; the last one may be truncated."""
    taken: list[Piece] = []
    for piece in pieces:
        size = json_bytes(piece)
        if size > room:
            characters = (room - json_bytes({**piece, "text": ""})) // _CHARACTER_BYTES_MAX
            if characters > 0:
                taken.append({**piece, "text": piece["text"][:characters]})
            break
        room -= size
        taken.append(piece)
    return taken


def extend_prefix(before: DeliveredPrefix, pieces: Sequence[Piece]) -> DeliveredPrefix:
    """Return the shown prefix after these pieces are appended to `before`."""
    text = "".join(piece["text"] for piece in pieces)
    return DeliveredPrefix(
        before.characters + len(text), zlib.crc32(text.encode(), before.checksum)
    )


def strip_prefix(shown: DeliveredPrefix, pieces: Sequence[Piece]) -> list[Piece] | None:
    """Return the pieces without the shown prefix; None if they start with other text."""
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
    return rest if extend_prefix(DeliveredPrefix(), start) == shown else None
