"""Reads replicas' output for callers that request it through the cluster."""

from __future__ import annotations

import dataclasses
import functools
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import LogsAnswer, LogsAsked, NewReplica
from zlayer_native.model.output.missing_logs import DELETED, KEEP_DEFAULT_MS
from zlayer_native.model.scalars.projects import local_name
from zlayer_native.replicas.driver import no_logs
from zlayer_native.replicas.guard import GuardClient, GuardRefused, LogChunk

#: Bytes of output in one response. With its records, it stays below the limit of a message.
_ANSWER_BYTES = 192 << 10


def keep_ms(replica: NewReplica, guard: GuardClient) -> int:
    """Return how long a replica's log is kept. By default, a lane's lasts until it is released."""
    declared = replica["spec"]["logs"]["keep_stopped_ms"]
    if replica.get("lane") is None or declared != KEEP_DEFAULT_MS:
        return declared
    return guard.until_released_ms or declared


async def read_logs(
    guard: GuardClient | None, asked: LogsAsked, *, had_log: bool = False, **options: Any
) -> tuple[LogsAnswer, bytes]:
    """Return the requested part of a replica's output, and its data.

    Args:
        guard: the guard that has the logs; None if there is no guard.
        asked: the request.
        had_log: the replica is known to have had a log.
        options: further arguments of `GuardClient.logs`.
    """
    answer = no_logs(asked, "")
    slot = f"{asked['service']}.{asked['slot']}"
    if guard is None:
        return _missing(answer, f"no log of {local_name(slot)} is here", had_log), b""
    try:
        chunk = await _read(guard, f"{slot}.{asked['fence']}", asked, options)
    except GuardRefused as error:
        # The guard does not know about projects.
        why = str(error).replace(slot, local_name(slot), 1)
        if error.code == "not_found":
            return _missing(answer, why, had_log), b""
        return {**answer, "error": why}, b""
    except ZLayerError as error:  # The guard is unavailable; the next read may succeed.
        return {**answer, "error": str(error), "ended": False}, b""
    found: LogsAnswer = {
        **answer,
        "fence": chunk.fence,
        "next": chunk.next,
        "skipped": chunk.skipped,
        "ended": chunk.ended,
        "records": [(one.unix_ms, one.stream, len(one.data)) for one in chunk.records],
    }
    if any(one.task is not None for one in chunk.records):
        found["tasks"] = [one.task for one in chunk.records]
    return found, b"".join(one.data for one in chunk.records)


def _missing(answer: LogsAnswer, why: str, had_log: bool) -> LogsAnswer:
    if had_log:
        return {**answer, "error": DELETED, "error_code": "deleted"}
    return {**answer, "error": why, "error_code": "unknown"}


async def _read(
    guard: GuardClient, name: str, asked: LogsAsked, options: dict[str, Any]
) -> LogChunk:
    """Keep reading until there are records, or the log is at its end."""
    read = functools.partial(
        guard.logs,
        name,
        fence=asked["fence"],
        since_unix_ms=asked["since_ms"],
        task=asked.get("task"),
        **{"max_bytes": _ANSWER_BYTES, **options},
    )
    chunk = first = await read(cursor=asked["cursor"])
    while chunk.paused and not chunk.records:
        chunk = await read(cursor=chunk.next)
    # Rotated data can only have been this task's if the task has no later records.
    return chunk if chunk.records else dataclasses.replace(chunk, skipped=first.skipped)
