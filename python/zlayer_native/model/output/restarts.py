"""Finds the places in a run's output at which a task starts again."""

from collections import deque
from collections.abc import Iterable, Iterator

from zlayer_native.model.output.lines import ENDED, MISSING, Piece

#: The line that the guard logs when a lane (a job's replica) starts. It is logged again if the
#: guard restarts.
_READY = "ready for tasks"
#: The guard's line about a program that could not be started, and so has written nothing.
_NOT_STARTED = ENDED + '{"reason":"spawn"'
#: Maximum tasks that a lane may have finished before the cluster records their success. Any of
#: these tasks may run again on another node.
_UNRECORDED_MAX = 257
#: Maximum restarts that are reported individually.
_NOTES_MAX = 10
_RESTART_NOTE = "the task was started again"


def is_restart_note(block: Piece) -> bool:
    """Whether a block is a line that `Restarts` has added."""
    return block["stream"] == "guard" and block["text"].startswith(_RESTART_NOTE)


class Restarts:
    """Adds a line to the stream `guard` wherever a task's output starts over."""

    def __init__(self) -> None:
        #: The latest tasks of each lane, by the lane's fencing token; and for each task, the
        #: fencing tokens of the lanes that ran it.
        self._tasks: dict[int, deque[int]] = {}
        self._fences: dict[int, set[int]] = {}
        #: The last piece of each task whose attempt did not succeed.
        self._unfinished: dict[int, Piece] = {}
        #: Tasks that may have been running when their guard died.
        self._interrupted: set[int] = set()
        self._notes = 0

    def mark(self, pieces: Iterable[Piece]) -> Iterator[Piece]:
        """Yield the pieces, inserting a note before the first piece of each repeated attempt."""
        for piece in pieces:
            task = piece.get("task")
            fence = piece.get("fence", 0)
            is_from_guard = _is_note(piece)
            has_ended = is_from_guard and piece["text"].startswith(ENDED)
            has_ended = has_ended and not piece["text"].startswith(_NOT_STARTED)
            if task is not None and (has_ended or not is_from_guard):
                has_moved = self._record_lane(task, fence) or task in self._interrupted
                self._interrupted.discard(task)
                if self._unfinished.pop(task, None) or has_moved:
                    yield from self._note(piece, f" on {piece['node_name']}")
                if has_ended:
                    self._unfinished[task] = piece
            elif is_from_guard and piece["text"].startswith(_READY) and fence in self._tasks:
                self._interrupted.add(self._tasks[fence][-1])
            yield piece

    def at_success(self) -> Iterator[Piece]:
        """Yield a restart note for each task whose repeated attempt wrote no output.

        Call this once the run has succeeded.
        """
        for piece in self._unfinished.values():
            yield from self._note(piece, "")
        self._unfinished.clear()

    def _record_lane(self, task: int, fence: int) -> bool:
        """Record that a lane ran a task; return whether another lane ran it before."""
        fences = self._fences.setdefault(task, set())
        if fence in fences:
            return False
        fences.add(fence)
        tasks = self._tasks.setdefault(fence, deque())
        tasks.append(task)
        if len(tasks) > _UNRECORDED_MAX:
            self._fences[oldest := tasks.popleft()].discard(fence)
            if not self._fences[oldest]:
                del self._fences[oldest]
        return len(fences) > 1

    def _note(self, piece: Piece, where: str) -> Iterator[Piece]:
        self._notes += 1
        if self._notes <= _NOTES_MAX:
            more = "; further restarts are not reported" if self._notes == _NOTES_MAX else ""
            text = f"{_RESTART_NOTE}{where}, so its output may be repeated{more}\n"
            yield {**piece, "stream": "guard", "text": text}


def _is_note(piece: Piece) -> bool:
    return piece["stream"] in ("guard", MISSING)
