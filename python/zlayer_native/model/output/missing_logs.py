"""Explains why a worker does not have a log."""

from collections.abc import Mapping
from typing import Any

lazy from zlayer_native.model.scalars.units import duration_text

#: The default of `logs.keep_stopped`. For a job it means: as long as the run is listed.
KEEP_DEFAULT_MS = 86_400_000

#: The error that a worker returns when it has deleted the log of a lane (a job's replica).
DELETED = "the log was deleted"

REPLICA_REASON = (
    "its log has expired (logs.keep_stopped) or was deleted to free space, or it never started"
)


def code_of(response: Mapping[str, Any]) -> str:
    """Return the kind of a worker's error: `unknown`, `deleted`, or "" for any other."""
    return response.get("error_code") or ""


def lane_reason(age_ms: float, keep_ms: int) -> str:
    """Explain why a job replica's log is gone, from the run's age and `logs.keep_stopped`."""
    if age_ms < keep_ms:
        return "the node deleted its log to free space, or had no room to write it"
    if keep_ms == KEEP_DEFAULT_MS:
        return "the node deleted its log to free space"
    return f"its log has expired: the job's logs.keep_stopped is {duration_text(keep_ms)}"
