"""Reads a run's output, part by part."""

from collections.abc import Callable
from typing import cast

from zlayer_native.model.jobs.runs import WAIT_MS_MAX, has_ended
from zlayer_native.model.output.lines import WAIT_SECS, Piece
from zlayer_native.model.output.restarts import Restarts
from zlayer_native.model.output.service_reader import OutputReader
lazy from zlayer_native.model.output.run_part import Position, RunOutput


class RunOutputReader:
    """Tracks which batch ("part") of a run's output to request next, and splits parts into lines.

    With `follow` it reads until the run has ended. Otherwise it reads what has been written so far,
    from one group of lanes (the job's replicas) after another.

    Attributes:
        position: parameters of the next request.
        is_done: there is no further part.
        has_gap: output was lost.
        is_complete: nothing was lost, and all lanes could be read.
    """

    def __init__(
        self,
        *,
        follow: bool,
        run: int | None = None,
        task: int | None = None,
        since_ms: int = 0,
        tail: int | None = None,
    ) -> None:
        given = {"run": run, "task": task, "since_ms": since_ms, "tail": tail}
        self.position = cast("Position", {key: n for key, n in given.items() if n is not None})
        self.position.update({"wait_ms": WAIT_MS_MAX} if follow else {"batch": 0})
        self.is_done = False
        self.has_gap = False
        self.is_complete = True
        self._reader = OutputReader(tail)
        self._restarts = Restarts()

    def take(self, part: RunOutput) -> list[Piece]:
        """Consume a batch of output, and return the lines that are now complete.

        The lines are grouped in blocks, as by `OutputLines.take_blocks`.
        """
        items = [*self._restarts.mark(part["items"])]
        if part["run"] is not None and part["run"]["state"] == "succeeded" and self._is_last(part):
            items += self._restarts.at_success()
        marked: RunOutput = {**part, "items": items}
        blocks = [*self._reader.take(marked)]
        self.has_gap |= any(lane["gap"] for lane in part["replicas"])
        self.position.update({"cursors": part["cursors"], "after_revision": part["revision"]})
        if part["run"] is not None:
            self.position["run"] = part["run"]["run"]  # Stay with this run if a newer one starts.
        if self._reader.tail is None and "batch" not in self.position:
            self.position.pop("tail", None)
        if self._is_last(part):
            self.is_done = True
            self.is_complete = not (self.has_gap or part["errors"])
            blocks += self._reader.end()
        elif "batch" in self.position and self._reader.is_at_end:
            self.is_complete &= self._reader.is_complete
            blocks += self._reader.end()
            self._reader = OutputReader(self.position.get("tail"))
            self.position.update({"batch": self.position["batch"] + 1, "cursors": ""})
            self.is_done = self.position["batch"] >= part["batches"]
        return blocks

    def take_waiting(self, is_wanted: Callable[[Piece], bool]) -> list[Piece]:
        """Return the wanted lines that have been unterminated for a while; only when following."""
        if "batch" in self.position:
            return []
        lines = self._reader.take_waiting(is_wanted)
        self.position["wait_ms"] = int(WAIT_SECS * 1000) if self._reader.is_waiting else WAIT_MS_MAX
        return lines

    def _is_last(self, part: RunOutput) -> bool:
        """Whether a followed run has ended, and this batch is the last of its output."""
        return "batch" not in self.position and has_ended(part["run"]) and not part["more"]
