"""Writes the output of a step's tasks to the streams of `srun`, or to files."""

from __future__ import annotations

import os
import select

from zlayer_native.slurm.launcher.channel import CHUNK_BYTES
from zlayer_native.slurm.launcher.files import file_name, open_output
from zlayer_native.slurm.launcher.options import OptionName


class Output:
    """Keeps the lines of different tasks apart.

    Args:
        given: the options of `srun`.
        tasks: Slurm's variables for each rank.
    """

    def __init__(self, given: dict[OptionName, str], tasks: dict[int, dict[str, str]]) -> None:
        self._label_width = len(str(len(tasks) - 1)) if "label" in given else 0
        self._keeps_lines = "label" in given or (len(tasks) > 1 and "unbuffered" not in given)
        #: For each (rank, stream): the descriptor to write to, and the unfinished last line.
        self._targets: dict[tuple[int, int], int] = {}
        self._held: dict[tuple[int, int], bytes] = {}
        opened: dict[str, int] = {}
        output = given.get("output", "all")
        for rank, env in tasks.items():
            mode = given.get("open-mode", env.get("SLURM_OPEN_MODE", ""))
            for stream, pattern in ((1, output), (2, given.get("error", output))):
                if pattern.lower() in ("all", "-", str(rank)):
                    self._targets[rank, stream] = stream
                elif pattern.lower() != "none" and not _is_rank(pattern, len(tasks)):
                    if (path := file_name(pattern, env)) not in opened:
                        opened[path] = open_output(path, env, appends=mode.lower()[:1] == "a")
                    self._targets[rank, stream] = opened[path]

    def write(self, rank: int, stream: int, data: bytes) -> None:
        """Write a task's complete lines, and buffer the rest. A carriage return ends a line too."""
        data = self._held.pop((rank, stream), b"") + data
        end = max(data.rfind(b"\n"), data.rfind(b"\r", 0, -1)) + 1
        if self._keeps_lines and len(data) - end < CHUNK_BYTES:
            data, self._held[rank, stream] = data[:end], data[end:]
        self._emit(rank, stream, data)

    def flush(self, rank: int) -> None:
        """Write a task's unfinished lines."""
        for stream in (1, 2):
            self._emit(rank, stream, self._held.pop((rank, stream), b""))

    def _emit(self, rank: int, stream: int, data: bytes) -> None:
        if not data or (target := self._targets.get((rank, stream))) is None:
            return
        if self._label_width:
            label = b"%*d: " % (self._label_width, rank)
            data = b"".join(label + line for line in data.splitlines(keepends=True))
            data += b"" if data.endswith((b"\n", b"\r")) else b"\n"
        while data:
            try:
                data = data[os.write(target, data) :]
            except BlockingIOError:  # Another program has changed the mode of a shared pipe.
                select.select([], [target], [])


def _is_rank(pattern: str, count: int) -> bool:
    return pattern.isdecimal() and int(pattern) < count
