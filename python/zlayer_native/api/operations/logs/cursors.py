"""Read positions in the output of a service's replicas, and their text format."""

from dataclasses import dataclass, field
from typing import NamedTuple

#: The output streams, whose chunks may end in the middle of a UTF-8 character.
STREAMS = ("stdout", "stderr")

_BYTES = "(?:[0-9a-f]{2}){0,3}"
_DELIVERED_PREFIX = "_[0-9]{1,9}_[0-9]{1,10}"
_CURSOR = f"[0-9]{{1,19}}:[0-9]{{1,19}}(?::end|:{_BYTES}-{_BYTES})?(?:{_DELIVERED_PREFIX})?"

#: Comma-separated cursors, such as `17:4096,18:0`. Each is `FENCE:POSITION`, optionally followed by
#: `:end` if the log is finished, or by `:HEX-HEX` with the incomplete UTF-8 bytes of stdout and
#: stderr. The suffix `_CHARACTERS_CHECKSUM` records that a read was only partly delivered.
PATTERN = f"^(?:{_CURSOR}(?:,{_CURSOR})*)?$"


class DeliveredPrefix(NamedTuple):
    """The prefix of a log read that the client has already received.

    A log position can only point between two reads, so progress within a read is recorded here.
    """

    characters: int = 0
    #: CRC-32 of that prefix, because after a rotation the same position has other text.
    checksum: int = 0


@dataclass
class Cursor:
    """How far the output of one replica has been read.

    Attributes:
        position: position in its log.
        unfinished: by stream, the first bytes of a character whose rest has not been read.
        is_done: the replica is gone, and all of its output has been read.
        shown: how much the reader already has of the read that starts at `position`.
    """

    position: int = 0
    unfinished: dict[str, bytes] = field(default_factory=dict)
    is_done: bool = False
    shown: DeliveredPrefix = field(default_factory=DeliveredPrefix)

    def __str__(self) -> str:
        if self.is_done:
            return f"{self.position}:end"
        partial = [self.unfinished.get(stream, b"").hex() for stream in STREAMS]
        text = f"{self.position}:{'-'.join(partial)}" if any(partial) else str(self.position)
        characters, checksum = self.shown
        return f"{text}_{characters}_{checksum}" if characters else text


@dataclass
class Cursors:
    """A client's read positions in the logs of all replicas.

    Attributes:
        by_fence: the cursor of each replica that is being read.
        newest: highest fence that the reader has seen; None before the first part. A replica with a
            higher fence is read even if it is already gone.
    """

    by_fence: dict[int, Cursor] = field(default_factory=dict)
    newest: int | None = None

    @classmethod
    def parse(cls, text: str) -> Cursors:
        """Read a text that matches `PATTERN`."""
        by_fence: dict[int, Cursor] = {}
        for entry in filter(None, text.split(",")):
            place, *shown = entry.split("_")
            fence, position, *rest = place.split(":")
            cursor = by_fence[int(fence)] = Cursor(int(position), is_done=rest == ["end"])
            cursor.shown = DeliveredPrefix(*map(int, shown))
            if rest and not cursor.is_done:
                partial = map(bytes.fromhex, rest[0].split("-"))
                cursor.unfinished = dict(zip(STREAMS, partial, strict=True))
        # No replica has fence 0, so that entry carries the highest fence if no other entry does.
        newest = by_fence.pop(0, Cursor()).position
        return cls(by_fence, max([newest, *by_fence]) if text else None)

    def __str__(self) -> str:
        entries = [f"{fence}:{cursor}" for fence, cursor in self.by_fence.items()]
        if self.newest is not None and self.newest not in self.by_fence:
            entries.append(f"0:{self.newest}")
        return ",".join(entries)
