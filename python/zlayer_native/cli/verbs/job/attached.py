"""Following a run as if it were a local command: its output, its exit code, and Ctrl-C."""

import base64
import contextlib
import math
import sys
import time
from collections.abc import Callable, Iterable
from typing import Any, TextIO, cast

from zlayer_native.cli import output
from zlayer_native.cli.output.failures import note_reasons
from zlayer_native.cli.output.line_printer import LinePrinter
from zlayer_native.cli.verbs.inside.signals import Signalled, Signals
from zlayer_native.cli.verbs.job import outcome, waiting
from zlayer_native.cli.verbs.job.logs import parts
from zlayer_native.cli.verbs.job.submitting import Submitted
from zlayer_native.cli.verbs.service.logs import writer_of
from zlayer_native.client.following.read_backend import RETRY_SECS, run_of
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError, ZLayerError
from zlayer_native.model.jobs import runs
from zlayer_native.model.output.lines import (
    MISSING,
    OUTPUTS_WAIT,
    Piece,
    RawPiece,
    is_progress_bar,
)
from zlayer_native.model.output.restarts import is_restart_note
from zlayer_native.model.output.run_reader import RunOutputReader
from zlayer_native.model.text.reasons import reasons_in
from zlayer_native.model.views.verdicts import verdict_of
from zlayer_native.model.workload.remedies import remedy_for
from zlayer_native.system.processes import exits
lazy from zlayer_native.cli.verbs.inside.terminal import converse
lazy from zlayer_native.client.generated.documents import (
    FailureView,
    JobShown,
    LaneView,
    RunSummary,
)
lazy from zlayer_native.client.inside.targets import Target
lazy from zlayer_native.model.output.run_part import RunOutput

#: Seconds before the reason for waiting is shown, so that a normal start prints nothing.
_QUIET_SECS = 1.0
#: Seconds to keep retrying the output of an ended run, whose worker may be restarting.
_PATIENCE_SECS = 15.0
#: Seconds for the cancellation of an interactive run whose stream has ended.
_CANCEL_SECS = 3.0
#: How Python ends at `breakpoint()` and at `input()` when there is no input.
_NO_INPUT = (b"BdbQuit\n", b"EOFError: EOF when reading a line\n")
#: Bytes at the end of standard error that are searched for a known mistake.
_LAST_BYTES = 4096
_FIRST = Submitted(1, "")


class AttachedRun:
    """A new run of a job, with its output on this process's streams.

    The output of a single task is passed on unchanged as it comes, that of several in whole lines.

    With `is_slurm`, no fix is suggested, because a fix names the options of `zlayerd run`.
    `earlier_fences` are the lanes that the run has inherited, whose output is not shown again.

    Attributes:
        run: the run, once it has been seen to end.
    """

    _outlives_caller = True

    def __init__(
        self,
        api: Api,
        name: str,
        new: Submitted = _FIRST,
        *,
        count: int,
        label: bool,
        is_slurm: bool = False,
        earlier_fences: frozenset[int] = frozenset(),
    ) -> None:
        self.run: RunSummary | None = None
        self._earlier_fences = earlier_fences
        self._is_slurm = is_slurm
        self._number = new.run
        self._api = api
        self._name = name
        self._label = label
        self._is_single = count == 1
        # With a start time, output that was rotated away before the first read counts as lost.
        self._reader = RunOutputReader(follow=True, run=new.run, since_ms=1)
        self._reader.position |= {"hold": True, "raw": self._is_single and not label}
        self._began = time.monotonic()
        self._said = new.note
        self._printer = LinePrinter(is_raw=True)
        #: When to stop waiting for output that can't be read.
        self._deadline: float | None = None
        self._do_outputs_wait = False
        self._last_errors = b""

    def follow(self, signals: Signals, on_start: Callable[[], None] | None = None) -> int:
        """Follow the run, and cancel it if this process is asked to end; return the exit code.

        `on_start` is called once the run has its nodes, before any of its output.
        """
        try:
            signals.release()
            self._print_placement_fix(self._said)
            if on_start and self._wait_for_start():
                on_start()
            return self._follow()
        except Signalled as signalled:
            self._deadline = 0
            self._cancel()
            with contextlib.suppress(Signalled, OSError):
                output.note(f"{self._name}: cancelling; press Ctrl-C again to stop waiting")
                self._follow()
            return 128 + signalled.number
        except OSError:  # Nobody reads the output any more.
            self._cancel()
            raise
        except ZLayerError as error:
            if self._outlives_caller and getattr(error, "code", "") != "job_not_found":
                error.add_note(
                    f"{self._name} was not cancelled, and goes on: `zlayerd job wait {self._name}`"
                    f" waits for it, and `zlayerd job cancel {self._name}` stops it"
                )
            raise

    def _wait_for_start(self) -> bool:
        """Wait until the run has started or ended; return whether it has started."""
        jobs = waiting.states(self._api, self._name, self._number, math.inf)
        with contextlib.closing(jobs):
            for run in map(run_of, jobs):
                if run["started_ms"] or runs.has_ended(run):
                    break
                self._print_wait_reason(run)
        return bool(run["started_ms"])

    def _follow(self) -> int:
        """Print the output until the run has ended; return the exit code for it."""
        try:
            run = self._print_output()
        except ApiError as error:
            if error.code != "too_many_lanes":
                raise
            self._reader.has_gap = True
            self._printer.note(
                f"{self._name}: more than {runs.LANES_MAX} lanes, so output is no longer shown;"
                f" `zlayerd job logs {self._name}` prints it"
            )
        else:
            if run is not None and run["state"] == "succeeded":
                self.run = run
                for remark in run.get("notes", ()):
                    self._printer.note(f"{self._name}: {remark}")
                return exits.DEGRADED if self._reader.has_gap else exits.OK
        return self._exit_code(waiting.wait_for_end(self._api, self._name, self._number, math.inf))

    def _cancel(self, within: float | None = None) -> None:
        hint = f"the run may still be active: cancel it with `zlayerd job cancel {self._name}`"
        try:
            api = self._api if within is None else self._api.within(within)
            api.jobs_cancel(self._name, {})
        except ApiError as error:
            error.add_note(hint)
            raise
        except Signalled:
            output.note(hint)
            raise

    def _print_output(self) -> RunSummary | None:
        """Print the run's output; return the run's state as of the last batch of output."""
        run = None
        as_it_comes = self._is_single and not self._label
        self._reader.position["wait_ms"] = int(_QUIET_SECS * 1000)
        for whole in parts(self._api, self._name, self._reader, follow=True):
            part = _without_lanes(whole, self._earlier_fences)
            blocks = self._reader.take(part)
            if as_it_comes:
                self._forward_output(part["items"])
            for block in blocks:
                self._print(block, with_lines=not as_it_comes)
            for line in self._reader.take_waiting(
                lambda line: not as_it_comes and _may_split(line)
            ):
                if (stream := _stream_of(line)) is not None:
                    self._printer.unfinished(
                        writer_of(line), self._prefix(line), line["text"], stream
                    )
            if (run := part["run"]) is not None:
                self._print_wait_reason(run)
            if self._reader.is_done:
                self._wait_for_unread(part)
        return run

    def _forward_output(self, pieces: Iterable[Piece]) -> None:
        """Copy each chunk of the task's standard output or error to the same local stream."""
        for piece in pieces:
            if (stream := _stream_of(piece)) is None:
                continue
            data = piece.get("data")
            raw = cast("RawPiece", piece).get("raw")
            raw = raw or (base64.b64decode(data) if data else piece["text"].encode())
            stream.buffer.write(raw)
            stream.flush()
            if stream is sys.stderr:
                self._last_errors = (self._last_errors + raw[-_LAST_BYTES:])[-_LAST_BYTES:]

    def _print(self, block: Piece, *, with_lines: bool) -> None:
        if block["stream"] == MISSING:
            where = block["node_name"] and f" on {block['node_name']}"
            self._printer.note(f"{block['replica']}{where}: output is missing: {block['text']}")
        elif is_restart_note(block):
            self._printer.note(f"{block['replica']}: {block['text']}")
        elif block["stream"] == "guard" and block["text"].startswith(OUTPUTS_WAIT):
            self._do_outputs_wait = True
            self._printer.note(f"{self._name} on {block['node_name']}: {block['text']}")
        elif with_lines and (stream := _stream_of(block)) is not None:
            self._printer.lines(writer_of(block), self._prefix(block), block["text"], stream)

    def _prefix(self, block: Piece) -> str:
        return f"{block['task']}: " if self._label and "task" in block else ""

    def _wait_for_unread(self, last: RunOutput) -> None:
        """Retry for a while if a worker does not respond; after that, its output counts as lost."""
        # For a single task only the last lane (replica) matters, because the task's last attempt
        # has written all of the output again.
        lanes = last["replicas"][-1:] if self._is_single else last["replicas"]
        if any(lane["failed"] and not lane["gap"] for lane in lanes):
            if self._deadline is None:
                self._deadline = time.monotonic() + _PATIENCE_SECS
            if time.monotonic() < self._deadline:
                time.sleep(RETRY_SECS)
                self._reader.is_done = False
            else:
                self._reader.has_gap = True

    def _print_wait_reason(self, run: RunSummary) -> None:
        """Print why the run is waiting, and poll more often while no task runs."""
        is_waiting = not run["running"] and not runs.has_ended(run)
        if is_waiting:
            self._reader.position["wait_ms"] = int(_QUIET_SECS * 1000)
        is_late = time.monotonic() - self._began >= _QUIET_SECS
        is_unwell = verdict_of(run)["health"] == "degraded" and not run["failed"]
        is_held_up = is_unwell and not self._do_outputs_wait
        if (
            (is_waiting or is_held_up)
            and is_late
            and run["message"]
            and run["message"] != self._said
        ):
            self._said = run["message"]
            for reason in reasons_in(self._said):
                self._printer.note(f"{self._name}: {reason}")
            self._print_placement_fix(self._said)

    def _print_placement_fix(self, message: str) -> None:
        """Print the fix for a task that would wait for ever."""
        remedy = remedy_for(message, (), {}, as_options=True)
        if remedy and "no node can run it" in message and not self._is_slurm:
            self._printer.note(f"fix: {remedy.text}")

    def _exit_code(self, job: JobShown) -> int:
        run, failures = run_of(job), job["failures"]
        self.run = run
        if run["state"] == "succeeded":
            return exits.DEGRADED if self._reader.has_gap else exits.OK
        has_failed = run["state"] == "failed" and bool(failures)
        if not (self._is_single and has_failed):
            outcome.report(self._api, job, is_attached=True)
        else:
            self._explain(job, failures[0])
        return runs.exit_code(failures[0]["end"]) if has_failed else exits.DEGRADED

    def _explain(self, job: JobShown, failure: FailureView) -> None:
        """Explain a single task's failure where its output does not, and suggest a fix."""
        if not (isinstance(failure["end"], dict) and "exit" in failure["end"]):
            note_reasons(f"{self._name}: {failure['text']}")
        elif self._last_errors.endswith(_NO_INPUT):
            output.note(f"{self._name}: it asked for input, which `zlayerd run -it` passes on")
        errors = self._last_errors.decode(errors="replace").splitlines()
        remedy = remedy_for(failure["text"], errors, job["spec"], as_options=True)
        # `run` itself names the local file that the task lacked.
        if remedy and remedy.key != "artifact" and not self._is_slurm:
            output.note(f"fix: {remedy.text}")


def _without_lanes(part: RunOutput, fences: frozenset[int]) -> RunOutput:
    """Return a part without the output of these lanes, and without their read errors."""
    if not fences:
        return part
    lanes = [lane for lane in part["replicas"] if lane["fence"] not in fences]
    return {
        **part,
        "items": [piece for piece in part["items"] if piece.get("fence") not in fences],
        "replicas": lanes,
        # An error does not name its lane.
        "errors": part["errors"] if any(lane["failed"] for lane in lanes) else [],
    }


def _stream_of(piece: Piece) -> TextIO | None:
    return {"stdout": sys.stdout, "stderr": sys.stderr}.get(piece["stream"])


def _may_split(line: Piece) -> bool:
    """Whether a line may be printed before its newline arrives.

    A program that reads this command's standard output needs whole lines.
    """
    return line["stream"] == "stderr" or is_progress_bar(line) or sys.stdout.isatty()


class InteractiveRun(AttachedRun):
    """A run whose single task is connected to this process's streams, or its terminal."""

    _outlives_caller = False

    def __init__(
        self,
        api: Api,
        name: str,
        new: Submitted,
        *,
        has_input: bool,
        has_terminal: bool,
        is_slurm: bool = False,
    ) -> None:
        super().__init__(api, name, new, count=1, label=False, is_slurm=is_slurm)
        self._how: dict[str, Any] = {"has_input": has_input, "has_terminal": has_terminal}

    def _converse(self, lane: LaneView) -> None:
        converse(self._api, Target.of(self._name, lane), "attach", [], **self._how)

    def _print_output(self) -> None:
        if self._deadline is not None:  # It was cancelled.
            return
        jobs = waiting.states(self._api, self._name, self._number, math.inf, max_lanes=9, task=0)
        with contextlib.closing(jobs):
            for job in jobs:
                if runs.has_ended(job["run"]):
                    return
                if ready := [lane for lane in job["lanes"] if lane["state"] == "healthy"]:
                    break
                self._print_wait_reason(run_of(job))
        try:
            self._converse(ready[0])
        except ZLayerError as error:
            # Wait only briefly for the cancellation: the worker also ends the task by itself once
            # its caller has disconnected.
            try:
                self._cancel(_CANCEL_SECS)
            except ApiError as failed:
                error.add_note(failed.__notes__[-1])
            raise
        # Only the worker's remarks are left to read, so missing output is neither waited for nor
        # counted as lost.
        self._deadline = 0
        super()._print_output()
        self._reader.has_gap = False

    def _forward_output(self, pieces: Iterable[Piece]) -> None:
        """Print nothing: the log only has the output of the installation, which is over."""

    def _print(self, block: Piece, *, with_lines: bool) -> None:
        if block["stream"] == "guard":
            super()._print(block, with_lines=with_lines)
