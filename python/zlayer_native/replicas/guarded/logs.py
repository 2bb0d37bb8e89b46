"""Reads replicas' output for callers that request it through the cluster."""

import dataclasses
import functools
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import LogsAnswer, LogsAsked, NewReplica
from zlayer_native.model.output.missing_logs import DELETED, KEEP_DEFAULT_MS
from zlayer_native.model.scalars.projects import local_name
from zlayer_native.replicas.driver import no_logs
from zlayer_native.replicas.guard import GuardClient, GuardRefused, LogChunk

#: Maximum bytes of output in one response. This leaves room for the list of log records within the
#: size limit of a message.
_RESPONSE_BYTES = 192 << 10


def keep_ms(replica: NewReplica, guard: GuardClient) -> int:
    """Return how long a replica's log is kept after its end.

    By default, the log of a job's replica is kept until the worker tells the guard to delete it.
    """
    declared = replica["spec"]["logs"]["keep_stopped_ms"]
    if replica.get("lane") is None or declared != KEEP_DEFAULT_MS:
        return declared
    return guard.until_released_ms


async def read_logs(
    guard: GuardClient | None, request: LogsAsked, *, had_log: bool = False, **options: Any
) -> tuple[LogsAnswer, bytes]:
    """Return the requested part of a replica's output, and its data.

    Args:
        guard: the guard that has the logs; None if there is no guard.
        request: the request.
        had_log: the replica is known to have had a log.
        options: further arguments of `GuardClient.logs`.
    """
    response = no_logs(request, "")
    slot = f"{request['service']}.{request['slot']}"
    if guard is None:
        return _missing_log_response(
            response, f"no log of {local_name(slot)} is here", had_log
        ), b""
    try:
        chunk = await _read(guard, f"{slot}.{request['fence']}", request, options)
    except GuardRefused as error:
        # The guard does not know about projects.
        reason = str(error).replace(slot, local_name(slot), 1)
        if error.code == "not_found":
            return _missing_log_response(response, reason, had_log), b""
        return {**response, "error": reason}, b""
    except ZLayerError as error:  # The guard is unavailable; the next read may succeed.
        return {**response, "error": str(error), "ended": False}, b""
    result: LogsAnswer = {
        **response,
        "fence": chunk.fence,
        "next": chunk.next,
        "skipped": chunk.skipped,
        "ended": chunk.ended,
        "records": [(record.unix_ms, record.stream, len(record.data)) for record in chunk.records],
    }
    if any(record.task is not None for record in chunk.records):
        result["tasks"] = [record.task for record in chunk.records]
    return result, b"".join(record.data for record in chunk.records)


def _missing_log_response(response: LogsAnswer, reason: str, had_log: bool) -> LogsAnswer:
    if had_log:
        return {**response, "error": DELETED, "error_code": "deleted"}
    return {**response, "error": reason, "error_code": "unknown"}


async def _read(
    guard: GuardClient, name: str, request: LogsAsked, options: dict[str, Any]
) -> LogChunk:
    """Keep reading until there are records, or the log is at its end."""
    read = functools.partial(
        guard.logs,
        name,
        fence=request["fence"],
        since_unix_ms=request["since_ms"],
        task=request.get("task"),
        **{"max_bytes": _RESPONSE_BYTES, **options},
    )
    chunk = first = await read(cursor=request["cursor"])
    while chunk.paused and not chunk.records:
        chunk = await read(cursor=chunk.next)
    # Report output that was lost to log rotation only if no record of this task was found:
    # otherwise the lost output was not this task's.
    return chunk if chunk.records else dataclasses.replace(chunk, skipped=first.skipped)
