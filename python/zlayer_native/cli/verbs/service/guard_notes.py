"""The guard's lines in a replica's log, as people read them."""

import json
from typing import NotRequired, TypedDict

from zlayer_native.model.output.lines import ENDED
from zlayer_native.model.text.text import size, span
from zlayer_native.replicas.status import exit_text


class ProcessEnd(TypedDict):
    """The guard's record of how a process ended. `exit_text` knows the other fields."""

    reason: str
    ran_ms: int
    after_ms: NotRequired[int]
    killed: NotRequired[bool]
    limit: NotRequired[int | None]


def readable(lines: str) -> str:
    """Return lines of the guard with each record of a process's end as a sentence."""
    return "\n".join(map(_readable_line, lines.split("\n")))


def _readable_line(line: str) -> str:
    if not line.startswith(ENDED):
        return line
    try:
        end: ProcessEnd = json.loads(line.removeprefix(ENDED))
        return f"ended after {span(end['ran_ms'])}: {_detailed_reason(end)}"
    except ValueError, TypeError, KeyError, OverflowError, RecursionError:
        return line  # Cut short, or of another version.


def _detailed_reason(end: ProcessEnd) -> str:
    """Say why, with the figures that the short text of a status leaves out."""
    match end:
        case {"reason": "timeout", "after_ms": limit_ms}:
            return f"timed out (limit {span(limit_ms)})"
        case {"reason": "stopped", "killed": True}:
            return "killed, because it did not stop in time"
        case {"reason": "oom", "limit": int(limit)}:
            return f"out of memory (limit {size(limit)})"
        case _:
            return exit_text(end)
