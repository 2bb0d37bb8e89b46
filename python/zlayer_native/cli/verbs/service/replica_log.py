"""Reads from a replica's log how its program last ended, and what it wrote before."""

import contextlib
import json
from collections import deque
from dataclasses import dataclass, field

from zlayer_native.cli.output.failures import LINES_READ
from zlayer_native.client.http.client import Api
from zlayer_native.errors import ApiError
from zlayer_native.model.output.lines import ENDED, OutputLines, Piece
from zlayer_native.model.text import cluster_clock
from zlayer_native.replicas.status import exit_text
lazy from zlayer_native.cli.verbs.service.guard_notes import ProcessEnd
lazy from zlayer_native.client.generated.documents import FormerReplica, Output, ReplicaView

#: Prefix of the guard's line at each start of the program.
_STARTED = "started as process"
#: Maximum number of requests with which a log is read to its end. If the log is longer, only its
#: last `_RECENT_SECS` seconds are read.
_PARTS_MAX, _RECENT_SECS = 8, 5


@dataclass
class Attempt:
    """One start of a replica's program, or its preparation.

    Attributes:
        output: the last lines that it wrote.
        end: the exit status, such as `exit code 1`; empty if it still runs, or was stopped.
        last_note: the guard's last line, which has the error of a failed preparation.
        at_ms: time of that line.
    """

    output: deque[str] = field(default_factory=lambda: deque(maxlen=LINES_READ))
    end: str = ""
    last_note: str = ""
    at_ms: int = 0


def last_attempts(api: Api, service: str, replica: ReplicaView | FormerReplica) -> list[Attempt]:
    """Return the last two attempts, the newest first; none if the log can't be read."""
    recent_ms = int((cluster_clock.now() - _RECENT_SECS) * 1000)
    with contextlib.suppress(ApiError):  # A failure is reported without its output.
        for since_ms in (None, recent_ms):
            attempts, cursors = _Attempts(), ""
            for _ in range(_PARTS_MAX):
                part = api.service_logs_show(
                    service, fence=replica["fence"], since_ms=since_ms, cursors=cursors
                )
                for piece in part["items"]:
                    attempts.take(piece)
                if _is_at_end(part):
                    return attempts.end()
                cursors = part["cursors"]
    return []


def _is_at_end(part: Output) -> bool:
    """Whether a response reaches the end that the log had when it was read.

    Waiting for an empty response is not enough: the log of a crashing replica keeps growing.
    """
    logs = part["replicas"]
    return not part["items"] or any(0 < (log["end"] or 0) <= log["position"] for log in logs)


class _Attempts:
    """Divides a log at each start of the program."""

    def __init__(self) -> None:
        self._lines = OutputLines()
        self._attempts = deque([Attempt()], maxlen=2)

    def take(self, piece: Piece) -> None:
        if piece["stream"] in ("stdout", "stderr"):
            self._attempts[0].output.extend(line["text"] for line in self._lines.take([piece], ()))
        elif piece["stream"] == "guard":
            for note in piece["text"].splitlines():
                self._handle_guard_note(note, piece["at_ms"])

    def end(self) -> list[Attempt]:
        self._attempts[0].output.extend(line["text"] for line in self._lines.end())
        return [attempt for attempt in self._attempts if attempt.at_ms or attempt.output]

    def _handle_guard_note(self, note: str, at_ms: int) -> None:
        if note.startswith(_STARTED):
            self.end()
            self._attempts.appendleft(Attempt())
        attempt = self._attempts[0]
        attempt.at_ms = at_ms
        if note.startswith(ENDED):
            with contextlib.suppress(ValueError, TypeError, KeyError):  # It may be cut short.
                end: ProcessEnd = json.loads(note.removeprefix(ENDED))
                attempt.end = "" if end["reason"] == "stopped" else exit_text(end)
        attempt.last_note = "" if note.startswith((_STARTED, ENDED)) else note
