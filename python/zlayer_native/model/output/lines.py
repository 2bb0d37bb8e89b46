"""Assembles complete lines from the chunks in which replicas' output is read."""

import time
from collections.abc import Callable, Iterable, Iterator
from typing import NotRequired, TypedDict

#: The `stream` of a line that says that output is missing, and why.
MISSING = "missing"

#: Prefix of the line with which the guard (the replicas' parent process) logs the exit of a
#: process. The rest of the line is JSON.
ENDED = "ended: "


#: Prefix of a worker's line about outputs that can't be stored yet.
OUTPUTS_WAIT = "the outputs wait, and are not stored yet: "

#: Seconds after which a reader that follows a log shows a line that has no newline yet.
WAIT_SECS = 1.0

#: Programs' output buffers are multiples of this many bytes.
_BUFFER_BYTES = 1024

#: Maximum characters of an unterminated line; a longer one is split. This bounds the memory for
#: following a program that never writes a newline.
_PARTIAL_LINE_MAX = 64 * 1024


class Missing(TypedDict):
    """Why the output of a replica can't be read."""

    #: Service and slot, such as `web.3`.
    replica: str
    node_name: str
    text: str


class Piece(Missing):
    """Output of a replica: a chunk as it was read, or a line without its newline."""

    at_ms: int
    #: `stdout`, `stderr`, `guard` for messages from the replica's guard process, or `missing` for a
    #: gap.
    stream: str
    #: Distinguishes the replicas of a slot, such as the old and the new one during an update.
    fence: NotRequired[int]
    #: Index of the task that wrote it; only in the output of a job.
    task: NotRequired[int]
    #: The bytes as they were written, in base64, if `text` has a replacement character. Only for a
    #: run with one task, and without `brief`.
    data: NotRequired[str]
    #: On a WebSocket with `raw`, in place of text: this many bytes of the next binary message.
    size: NotRequired[int]


class RawPiece(Piece):
    """A piece of output with its original bytes, as sent and received over a WebSocket."""

    raw: NotRequired[bytes]


class Progress(TypedDict):
    """How far the output of a replica has been read."""

    fence: int
    #: The replica's slot; omitted if the cluster no longer has a record of the replica.
    slot: NotRequired[int]
    node_id: NotRequired[int]
    node_name: NotRequired[str]
    #: Position in the replica's log after this part.
    position: int
    #: Position of the end of the log; null if it was not determined for this part.
    end: int | None
    #: The replica has ended, and all of its log has been read.
    ended: bool
    #: The log cannot be read now; see `errors`. The next request retries at the same position.
    failed: bool
    #: Some requested output is lost; an item with the stream `missing` marks the gap. With
    #: `failed`, the rest of the log is lost, and `errors` says why.
    gap: bool


class Output(TypedDict):
    """A part of the output of all replicas, sorted by time."""

    items: list[Piece]
    errors: list[Missing]
    #: Where the next part starts; pass it as the `cursors` parameter.
    cursors: str
    replicas: NotRequired[list[Progress]]


class OutputLines:
    """Joins pieces into lines per replica and stream, and reports missing output once."""

    def __init__(self) -> None:
        #: Unterminated lines, by replica and stream.
        self._partial_lines: dict[int | str, dict[str, Piece]] = {}
        self._reported: set[tuple[str, str, str]] = set()
        #: For each unterminated line, the time since which it has had text that was not yielded.
        #: `_now` is the time at which the last batch of output arrived.
        self._since: dict[tuple[int | str, str], float] = {}
        self._now = 0.0

    @property
    def is_waiting(self) -> bool:
        """Whether an unterminated line is pending, which `take_waiting` may yield later."""
        return bool(self._since)

    def take(self, items: Iterable[Piece], errors: Iterable[Missing]) -> Iterator[Piece]:
        """Yield the lines that these pieces complete, and notes about missing output."""
        for block in self.take_blocks(items, errors):
            yield from lines_of(block)

    def take_blocks(self, items: Iterable[Piece], errors: Iterable[Missing]) -> Iterator[Piece]:
        """As `take`, but the lines of one piece stay together, with line ends between them."""
        self._now = time.monotonic()
        failing = dict.fromkeys(
            (error["replica"], error["node_name"], error["text"]) for error in errors
        )
        reported = self._reported
        self._reported = set(failing)
        for failure in failing:
            if failure not in reported:
                replica_name, node_name, text = failure
                yield Piece(
                    replica=replica_name, node_name=node_name, text=text, at_ms=0, stream=MISSING
                )
        for piece in items:
            replica = piece.get("fence", piece["replica"])
            stream, text = piece["stream"], piece["text"]
            if stream == MISSING or (stream == "guard" and text.startswith(ENDED)):
                # A line does not continue after a gap, or after its process has exited.
                yield from self.end_replica(replica)
            partial = self._partial_lines.setdefault(replica, {})
            yield from _join(partial, _without_bytes(piece))
            if stream not in partial or _fills_buffer(text):
                self._since.pop((replica, stream), None)
            elif "\n" in text or (replica, stream) not in self._since:
                self._since[replica, stream] = self._now

    def take_waiting(self, is_wanted: Callable[[Piece], bool]) -> Iterator[Piece]:
        """Yield the lines that have waited `WAIT_SECS` for a newline, if `is_wanted` accepts them.

        The rest of such a line is yielded later.
        """
        for (replica, stream), since in [*self._since.items()]:
            if self._now - since >= WAIT_SECS:
                del self._since[replica, stream]
                if (piece := self._partial_lines.get(replica, {}).get(stream)) and is_wanted(piece):
                    self._partial_lines[replica][stream] = {**piece, "text": ""}
                    yield piece

    def end_replica(self, replica: int | str) -> Iterator[Piece]:
        """Yield the unterminated lines of one replica, identified by its fence."""
        yield from self._partial_lines.pop(replica, {}).values()

    def end(self) -> Iterator[Piece]:
        """Yield all unterminated lines."""
        rest = [piece for partial in self._partial_lines.values() for piece in partial.values()]
        self._partial_lines.clear()
        yield from sorted(rest, key=lambda piece: piece["at_ms"])


def is_progress_bar(line: Piece) -> bool:
    """Whether a line is redrawn with carriage returns."""
    return "\r" in line["text"]


def _fills_buffer(text: str) -> bool:
    """Guess whether a program wrote this text because its output buffer was full.

    The size may be off by a few bytes, since the buffer may have ended within a character.
    """
    size = len(text.encode(errors="replace")) + 3
    return size >= _BUFFER_BYTES and size % _BUFFER_BYTES <= 6


def _without_bytes(piece: Piece) -> Piece:
    if "data" in piece:
        piece = piece.copy()
        del piece["data"]
    return piece


def lines_of(block: Piece) -> Iterator[Piece]:
    """Yield each line of a block."""
    for text in block["text"].split("\n"):
        yield {**block, "text": text}


def _join(partial_by_stream: dict[str, Piece], piece: Piece) -> Iterator[Piece]:
    text = piece["text"]
    partial = partial_by_stream.pop(piece["stream"], None)
    if partial is not None and partial.get("task") != piece.get("task"):
        yield partial  # A lane's next task does not continue the previous task's line.
        partial = None
    if partial is not None and "\n" in text:
        first, _, text = text.partition("\n")
        yield _appended(partial, {**piece, "text": first})
        partial = None
    complete, line_end, rest = text.rpartition("\n")
    if line_end:
        yield {**piece, "text": complete}
    last = _appended(partial, {**piece, "text": rest})
    if len(last["text"]) > _PARTIAL_LINE_MAX:
        yield last
    elif last["text"]:
        partial_by_stream[piece["stream"]] = last


def _appended(partial: Piece | None, piece: Piece) -> Piece:
    """Append a piece to an unterminated line, which keeps its original timestamp."""
    if partial is None or not partial["text"]:
        return piece
    return {**partial, "text": partial["text"] + piece["text"]}
