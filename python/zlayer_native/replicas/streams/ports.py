"""The kind `port-forward`: one TCP connection to a port that the replica declares."""

from __future__ import annotations

import asyncio
import contextlib

from zlayer_native.errors import Refused
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.model.streams.tunnel import tunnel
from zlayer_native.replicas.assigned import ports_of
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.time_limits import time_limit

_CONNECT_SECS = 5.0


async def serve(stream: Stream, call: Call) -> None:
    """Answer with the number of the `port`; unless that was only a `check`, connect to it."""
    request, _ = await stream.receive()
    if (replica := call.assignment(call.fence)) is None:
        raise Refused(f"{call.label} is stopping", code="not_running")
    ports, wanted = ports_of(replica), str(request["port"])
    number = ports.get(wanted) or next((one for one in ports.values() if str(one) == wanted), None)
    if number is None:
        known = ", ".join(f"{name} ({one})" for name, one in ports.items())
        way_out = f"choose one of {known}" if known else "declare it under `ports`"
        raise Refused(f"{call.label} has no port {wanted}: {way_out}", code="invalid")
    if request.get("check"):
        return await stream.send({"port": number})
    for host in filter(None, ("127.0.0.1", "::1", replica.get("address"))):
        with contextlib.suppress(OSError):
            async with time_limit(_CONNECT_SECS):
                reader, writer = await asyncio.open_connection(host, number, limit=CHUNK_BYTES)
            break
    else:
        raise Refused(f"{call.label} does not listen on its port {number}", code="failed")
    with contextlib.closing(writer):
        await stream.send({"port": number})
        await tunnel(stream, reader, writer)
    return await stream.send({"done": True})
