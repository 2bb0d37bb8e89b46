"""The tasks that a step has on this node, with their input and output."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Callable
from functools import partial

from zlayer_native.slurm.launcher import processes
from zlayer_native.slurm.launcher.channel import CHUNK_BYTES, Message
from zlayer_native.slurm.launcher.environment import (
    GPU_NUMBERS,
    VISIBLE_GPUS,
    step_variables,
)
from zlayer_native.slurm.launcher.loop import Loop

#: Maximum bytes of unacknowledged output in flight to `srun`.
_WINDOW_BYTES = 8 * CHUNK_BYTES
#: Maximum capacity of a pipe.
_PIPE_BYTES = 1 << 20
#: Seconds for which a process that outlives the tasks, such as `tee`, may still write.
_LINGER_SECS = 1.0


class Tasks:
    """Runs a step's tasks, and reports `output`, each `exit`, `taken` input, and finally `done`.

    Attributes:
        leaders: the IDs of the tasks that run, or whose process group does.
        is_stopping: the job ends, so what outlives a task gets time to save its work.
    """

    def __init__(self, loop: Loop, report: Callable[[Message], object]) -> None:
        self.leaders: set[int] = set()
        self.is_stopping = self._is_done = False
        self._loop, self._report = loop, report
        self._running: dict[int, int] = {}
        #: For each output pipe, the rank and stream that write to it. For each input pipe, the
        #: bytes that have not been written to it yet.
        self._outputs: dict[int, tuple[int, int]] = {}
        self._inputs: dict[int, bytes] = {}
        self._unacknowledged = 0

    def start(self, order: Message, children: processes.Children, node: dict[str, str]) -> None:
        """Start the tasks, given the node's variables. Raises `OSError` if it lacks resources."""
        shared = step_variables(order["env"], node)
        if order["is_bare"]:
            shared = {**node, **shared}
        for task in order["tasks"]:
            env, rank = {**shared, **task["env"]}, task["rank"]
            if GPU_NUMBERS in node:
                env[VISIBLE_GPUS] = _select_gpus(node[VISIBLE_GPUS], task["gpus"])
                env["SLURM_STEP_GPUS"] = _select_gpus(node[GPU_NUMBERS], task["gpus"])
            streams: list[int] = []
            try:
                streams.append(self._input_pipe(is_used=task["has_input"]))
                streams.append(self._output_pipe(rank, 1))
                streams.append(self._output_pipe(rank, 2))
                program = processes.Program(env=env, streams=streams, **order["program"])
                self._running[rank] = children.start(
                    program, partial(self._on_task_exit, rank), _on_start_failure
                )
                self.leaders.add(self._running[rank])
            finally:
                for descriptor in streams:
                    os.close(descriptor)
        self.acknowledge(0)

    def recipients(self, number: int) -> list[int]:
        """Return whom a signal reaches: the tasks, and for SIGTERM and SIGKILL their processes."""
        if number in (signal.SIGTERM, signal.SIGKILL):
            return processes.descendants(self.leaders)
        return [*self._running.values()]

    def signal(self, number: int) -> None:
        """Signal the tasks."""
        if number == signal.SIGKILL:
            processes.kill_all(self.leaders)
        else:
            processes.send_signal(self.recipients(number), number)

    def feed(self, data: bytes) -> None:
        """Send input to the tasks that read it. Empty data means EOF."""
        self._inputs = dict.fromkeys(self._inputs, data)
        for pipe in [*self._inputs]:
            if data:
                self._loop.writers[pipe] = partial(self._write, pipe)
            else:
                self._close(pipe)
        self._report_taken()

    def acknowledge(self, size: int) -> None:
        """Note that `srun` has written some output, and read on if there is room."""
        self._unacknowledged -= size
        if self._unacknowledged < _WINDOW_BYTES:
            for pipe in self._outputs.keys() - self._loop.readers.keys():
                self._loop.readers[pipe] = partial(self._read_if_room, pipe)

    def abandon(self) -> None:
        """Handle the loss of `srun`: let stopping tasks finish, and kill the tasks otherwise."""
        if self.is_stopping:
            self.feed(b"")
            self.acknowledge(sys.maxsize)
        else:
            self._finish()

    def _input_pipe(self, *, is_used: bool) -> int:
        if not is_used:
            return os.open(os.devnull, os.O_RDONLY)
        theirs, ours = os.pipe()
        os.set_blocking(ours, False)
        self._inputs[ours] = b""
        return theirs

    def _output_pipe(self, rank: int, stream: int) -> int:
        ours, theirs = os.pipe()
        os.set_blocking(ours, False)
        self._outputs[ours] = rank, stream
        return theirs

    def _write(self, pipe: int) -> None:
        try:
            self._inputs[pipe] = self._inputs[pipe][os.write(pipe, self._inputs[pipe]) :]
        except BlockingIOError:
            return
        except BrokenPipeError:
            self._close(pipe)
        if not self._inputs.get(pipe):
            self._loop.forget(pipe)
            self._report_taken()

    def _report_taken(self) -> None:
        if not any(self._inputs.values()):
            self._report({"kind": "taken", "wants_more": bool(self._inputs)})

    def _read_if_room(self, pipe: int) -> None:
        if self._unacknowledged >= _WINDOW_BYTES:
            self._loop.forget(pipe)
            return
        self._read(pipe, CHUNK_BYTES)
        if not self._running and not self._outputs:
            self._finish()

    def _read(self, pipe: int, size: int) -> None:
        with contextlib.suppress(BlockingIOError):
            if data := os.read(pipe, size):
                rank, stream = self._outputs[pipe]
                self._unacknowledged += len(data)
                self._report({"kind": "output", "rank": rank, "stream": stream, "data": data})
            else:
                self._close(pipe)

    def _on_task_exit(self, rank: int, code: int) -> None:
        pid = self._running.pop(rank)
        if not processes.send_signal([-pid], 0):
            self.leaders.discard(pid)
        for pipe in [pipe for pipe, (writer, _) in self._outputs.items() if writer == rank]:
            self._read(pipe, _PIPE_BYTES)
        self._report({"kind": "exit", "rank": rank, "code": code})
        if not self._running and not self._outputs:
            self._finish()
        elif not self._running and not self.is_stopping:
            self._loop.after(_LINGER_SECS, self._finish)

    def _finish(self) -> None:
        if self._is_done:
            return
        self._is_done = True
        if not self.is_stopping:
            processes.kill_all(self.leaders)
        for pipe in [*self._outputs]:
            self._read(pipe, _PIPE_BYTES)
        for pipe in [*self._outputs, *self._inputs]:
            self._close(pipe)
        self._report({"kind": "done"})

    def _close(self, pipe: int) -> None:
        self._outputs.pop(pipe, None)
        self._inputs.pop(pipe, None)
        self._loop.forget(pipe)
        os.close(pipe)


def _select_gpus(gpus: str, positions: list[int]) -> str:
    return ",".join(gpus.split(",")[at] for at in positions)


def _on_start_failure(error: OSError) -> int:
    os.write(2, os.fsencode(f"srun: error: {error.filename}: {error.strerror}\n"))
    return error.errno or 1  # As under Slurm.
