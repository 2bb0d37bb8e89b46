"""Opens a stream from a server to a worker."""

import asyncio
import contextlib
import secrets
import time

from zlayer_native.errors import FeatureLevelTooLow, Refused
from zlayer_native.model.streams.socket_stream import SocketStream
from zlayer_native.model.streams.stream import Stream, broken_stream_error
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.model.generated.commands import NoteAccess

#: Seconds within which a worker has to open a stream.
_OPEN_SECS = 5.0
#: The kind of stream that only the server's own operations may open, because the worker checks no
#: permissions for it.
VOLUMES_KIND = "volumes"
#: The kinds of streams that are recorded as events, with the names that users know them by.
_RECORDED = {"exec": "exec", "cp": "cp", "attach": "run -i", "port-forward": "port-forward"}
#: A forwarded port opens a stream for each connection. All streams within this many seconds are
#: recorded as one event.
_FORWARD_SECS = 600.0
#: When each forward was recorded, by server, caller and replica; the oldest first.
_forwards: dict[tuple[int, str, str], float] = {}


async def open_stream(
    core: Server,
    node_id: int,
    kind: str,
    caller: str = "",
    replica: str = "",
    lanes: list[int] | None = None,
) -> Stream:
    """Return a stream of this kind once its worker has accepted it.

    With `lanes`, the worker serves only the files left by the lanes with these fences.

    Raises:
        Refused: the worker does not serve streams of this kind.
        Unreachable: the worker is not connected, or does not respond.
    """
    number = secrets.randbits(63)
    stream = await SocketStream.of(core.expect_stream(node_id, number))
    try:
        limit = {} if lanes is None else {"lanes": lanes}
        await stream.send({"kind": kind, "caller": caller, "replica": replica, **limit})
        async with asyncio.timeout(_OPEN_SECS):
            is_supported = await core.admin_request(
                {"open_stream": {"node_id": node_id, "server": core.node_id, "id": number}}
            )
            if is_supported is None:
                raise broken_stream_error("its worker is not connected")
            if not is_supported:
                raise Refused("its worker does not support streams", code="older_worker")
            acceptance, _ = await stream.receive()
        if acceptance.get("is_missing"):  # The worker's next frame tells the caller that.
            return stream
        if kind == "port-forward":
            await _record_forward(core, node_id, caller, replica)
        elif kind in _RECORDED:
            await _record(core, node_id, kind, caller, replica)
    except BaseException as error:
        stream.close()
        if isinstance(error, TimeoutError):
            raise broken_stream_error(
                f"its worker did not answer within {_OPEN_SECS:g} s"
            ) from None
        raise
    return stream


async def _record_forward(core: Server, node_id: int, caller: str, replica: str) -> None:
    now, key = time.monotonic(), (core.node_id, caller, replica)
    while _forwards and now - _forwards[oldest := next(iter(_forwards))] > _FORWARD_SECS:
        del _forwards[oldest]
    if key not in _forwards:
        await _record(core, node_id, "port-forward", caller, replica)
        _forwards.setdefault(key, now)


async def _record(core: Server, node_id: int, kind: str, caller: str, replica: str) -> None:
    detail = f"{_RECORDED[kind]} {replica.rpartition('.')[0]}"
    command: NoteAccess = {"type": "note_access", "node_id": node_id, "detail": detail}
    with contextlib.suppress(FeatureLevelTooLow):  # The audit log still records the access.
        await core.propose({"type": "by", "actor": caller, "command": command})
