"""Reads a service's output, part by part."""

import heapq
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from operator import itemgetter

from zlayer_native.model.output.lines import MISSING, Output, OutputLines, Piece, Progress

#: Maximum lines of a `tail`.
TAIL_MAX = 100_000


class OutputReader:
    """Splits batches ("parts") of output into lines, and detects when it has caught up.

    Attributes:
        cursors: where the next part begins.
        is_at_end: each replica has been read up to where its log first ended, or can't be read.
        tail: number of last lines to yield of each replica's existing output; None for all, and
            after those lines have been yielded.
    """

    def __init__(self, tail: int | None = None) -> None:
        if tail is not None and not 0 <= tail <= TAIL_MAX:
            raise ValueError(f"tail: expected 0 to {TAIL_MAX} lines, got {tail}")
        self.cursors = ""
        self.tail = tail
        self._last: dict[object, deque[Piece]] = defaultdict(lambda: deque(maxlen=tail))
        self.is_at_end = False
        self._lines = OutputLines()
        #: Where each log ended when it was first read, by fence. A busy log keeps growing.
        self._ends: dict[int, int] = {}
        self._replicas: list[Progress] = []
        self._has_gap = False
        self._has_failed = False

    @property
    def is_complete(self) -> bool:
        """Whether none of the requested output is missing."""
        return not (self._has_gap or self._has_failed)

    @property
    def is_waiting(self) -> bool:
        """Whether an unterminated line is pending, which `take_waiting` may yield later."""
        return self._lines.is_waiting

    def take_waiting(self, is_wanted: Callable[[Piece], bool]) -> list[Piece]:
        """Return the unterminated lines that `is_wanted` accepts, unless more can be read."""
        if self._last or any(
            replica["position"] < (replica["end"] or 0) for replica in self._replicas
        ):
            return []
        return [*self._lines.take_waiting(is_wanted)]

    def take(self, part: Output) -> Iterator[Piece]:
        """Consume a batch of output, and yield the lines that are now complete.

        The lines are grouped in blocks, as by `OutputLines.take_blocks`.
        """
        if (tail := self.tail) is None:
            yield from self._take(part)
            return
        for block in self._take(part):
            if block["stream"] == MISSING:
                yield block
            else:
                texts = block["text"].rsplit("\n", tail)
                self._last[block.get("fence")].extend({**block, "text": text} for text in texts)
        if self.is_at_end:
            yield from self._end_tail()

    def _end_tail(self) -> Iterator[Piece]:
        last, self._last = self._last, {}
        self.tail = None
        return heapq.merge(*last.values(), key=itemgetter("at_ms"))

    def _take(self, part: Output) -> Iterator[Piece]:
        self.cursors = part["cursors"]
        yield from self._lines.take_blocks(part["items"], part["errors"])
        replicas = self._replicas = part["replicas"]
        self._ends = {
            replica["fence"]: end
            for replica in replicas
            if (end := self._ends.get(replica["fence"], replica["end"])) is not None
        }
        behind = [replica for replica in replicas if self._is_behind(replica)]
        self.is_at_end = all(replica["failed"] for replica in behind)
        self._has_failed = any(replica["failed"] for replica in behind)
        self._has_gap |= any(replica["gap"] for replica in replicas)
        for replica in replicas:
            if replica["ended"]:
                yield from self._lines.end_replica(replica["fence"])

    def end(self) -> Iterator[Piece]:
        """Yield any remaining tail, and the unterminated lines."""
        yield from self._end_tail()
        yield from self._lines.end()

    def _is_behind(self, replica: Progress) -> bool:
        end, position = self._ends.get(replica["fence"]), replica["position"]
        return end is None or (position < end and position != replica["end"])
