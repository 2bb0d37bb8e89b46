"""The stream kind `logs`: concurrent requests to read this worker's logs or wait for more."""

import asyncio
import contextlib
from collections import deque
from typing import Any

from zlayer_native.errors import Unreachable
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.read_ahead import ReadAhead
from zlayer_native.model.streams.stream import ALIVE_SECS, Stream
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.backoff import backoff
from zlayer_native.system.supervision import first_of, spawn
lazy from zlayer_native.replicas.driver import Driver

#: Maximum concurrent requests on a stream: a wait and a read for each replica that is followed.
_REQUESTS_MAX = 256
#: Initial and maximum seconds between checks for a log that doesn't exist yet.
_POLL_SECS_MIN, _POLL_SECS_MAX = 0.01, 0.25


async def serve(stream: Stream, call: Call) -> None:
    """Answer each request, tagging the answer with its `id`."""
    driver = call.driver
    held: dict[int, Any] = {}
    tasks: set[asyncio.Task[None]] = set()
    slots = asyncio.Semaphore(_REQUESTS_MAX)

    async def read(request: Any) -> tuple[Any, bytes]:
        return await driver.read_logs(
            request, max_bytes=CHUNK_BYTES, hold=bool(request.get("hold"))
        )

    ahead = ReadAhead(read, 1)

    async def answer(request: Any) -> None:
        with contextlib.suppress(Unreachable):
            if request.get("wait_ms"):
                await stream.send({"id": request["id"], "news": await _wait(driver, request)})
                return
            if (lines := request.get("tail")) is not None:
                request["cursor"] = await _start_of_tail(driver, request, lines)
            prefetched = await ahead.read({**request, "id": 0}) if request.get("ahead") else None
            head, data = prefetched or await read(request)
            await stream.send({**head, "id": request["id"]}, data)

    async def take_requests() -> None:
        while await slots.acquire():
            request, _ = await stream.receive()
            if request.get("hold"):
                held[request["fence"]] = request
            task = spawn(answer(request), "zlayer-logs")
            tasks.add(task)
            task.add_done_callback(tasks.discard)
            task.add_done_callback(lambda _: slots.release())

    async def keep_holding() -> None:
        """Keep telling the guard that a reader is connected, even if that reader has stalled."""
        while True:
            await asyncio.sleep(ALIVE_SECS)
            for fence in held.keys() - driver.live_names().keys():
                del held[fence]
            for request in [*held.values()]:
                await driver.read_logs(request, max_bytes=1, hold=True)

    try:
        await first_of(take_requests(), keep_holding())
    finally:
        ahead.close()
        for task in tasks:
            task.cancel()


async def _wait(driver: Driver, request: Any) -> bool:
    """Return whether the log has more, or has ended, within `wait_ms`."""
    delays = backoff(_POLL_SECS_MIN, _POLL_SECS_MAX)
    hold = bool(request.get("hold"))
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(request["wait_ms"] / 1000):
            while True:
                answer, _ = await driver.read_logs(
                    request, max_bytes=1, wait_ms=request["wait_ms"], hold=hold
                )
                if answer["error"]:
                    await asyncio.sleep(next(delays))
                elif answer["records"] or answer["skipped"] or answer["ended"]:
                    return True
                else:
                    request = {**request, "cursor": answer["next"]}
    return False


async def _start_of_tail(driver: Driver, request: Any, lines: int) -> int:
    """Return a position after which the log has more than `lines` lines, or else its start."""
    chunks: deque[tuple[int, int]] = deque()
    cursor, count = 0, 0
    request = {**request, "cursor": (1 << 63) - 1}
    end = (await driver.read_logs(request))[0]["next"]
    while cursor < end:
        request["cursor"] = cursor
        answer, data = await driver.read_logs(request, max_bytes=CHUNK_BYTES)
        if not data:
            break
        chunks.append((cursor, data.count(b"\n")))
        cursor = answer["next"]
        count += chunks[-1][1]
        while count - chunks[0][1] > lines:
            count -= chunks.popleft()[1]
    return chunks[0][0] if chunks else 0
