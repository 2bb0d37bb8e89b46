"""The stream kind `logs`: concurrent requests to read this worker's logs or wait for more."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from typing import TYPE_CHECKING, Any

from zlayer_native.errors import Unreachable
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.read_ahead import ReadAhead
from zlayer_native.model.streams.stream import ALIVE_SECS, Stream
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.supervision import first_of, spawn
from zlayer_native.system.time_limits import time_limit

if TYPE_CHECKING:
    from zlayer_native.replicas.driver import Driver

#: Maximum concurrent requests on a stream: a wait and a read for each replica that is followed.
_REQUESTS_MAX = 256
#: Initial and maximum seconds between checks for a log that doesn't exist yet.
_LOOK_SECS_MIN, _LOOK_SECS_MAX = 0.005, 0.25


async def serve(stream: Stream, call: Call) -> None:
    """Answer each request, tagging the answer with its `id`."""
    driver = call.driver
    held: dict[int, Any] = {}
    tasks: set[asyncio.Task[None]] = set()
    room = asyncio.Semaphore(_REQUESTS_MAX)

    async def read(asked: Any) -> tuple[Any, bytes]:
        return await driver.read_logs(asked, max_bytes=CHUNK_BYTES, hold=bool(asked.get("hold")))

    ahead = ReadAhead(read, 1)

    async def answer(asked: Any) -> None:
        with contextlib.suppress(Unreachable):
            if asked.get("wait_ms"):
                await stream.send({"id": asked["id"], "news": await _wait(driver, asked)})
                return
            if (lines := asked.get("tail")) is not None:
                asked["cursor"] = await _start_of_tail(driver, asked, lines)
            found = await ahead.read({**asked, "id": 0}) if asked.get("ahead") else None
            head, data = found or await read(asked)
            await stream.send({**head, "id": asked["id"]}, data)

    async def take_requests() -> None:
        while await room.acquire():
            asked, _ = await stream.receive()
            if asked.get("hold"):
                held[asked["fence"]] = asked
            task = spawn(answer(asked), "zlayer-logs")
            tasks.add(task)
            task.add_done_callback(tasks.discard)
            task.add_done_callback(lambda _: room.release())

    async def keep_holding() -> None:
        """Renew the holds on the logs: a reader that has stalled is still connected."""
        while True:
            await asyncio.sleep(ALIVE_SECS)
            for fence in held.keys() - driver.live_names().keys():
                del held[fence]
            for asked in [*held.values()]:
                await driver.read_logs(asked, max_bytes=1, hold=True)

    try:
        await first_of(take_requests(), keep_holding())
    finally:
        ahead.close()
        for task in tasks:
            task.cancel()


async def _wait(driver: Driver, asked: Any) -> bool:
    """Return whether the log has more, or has ended, within `wait_ms`."""
    pause = _LOOK_SECS_MIN
    hold = bool(asked.get("hold"))
    with contextlib.suppress(TimeoutError):
        async with time_limit(asked["wait_ms"] / 1000):
            while True:
                found, _ = await driver.read_logs(
                    asked, max_bytes=1, wait_ms=asked["wait_ms"], hold=hold
                )
                if found["error"]:
                    pause = min(2 * pause, _LOOK_SECS_MAX)
                    await asyncio.sleep(pause)
                elif found["records"] or found["skipped"] or found["ended"]:
                    return True
                else:
                    asked = {**asked, "cursor": found["next"]}
    return False


async def _start_of_tail(driver: Driver, asked: Any, lines: int) -> int:
    """Return a position after which the log has more than `lines` lines, or else its start."""
    chunks: deque[tuple[int, int]] = deque()
    cursor, count = 0, 0
    asked = {**asked, "cursor": (1 << 63) - 1}
    end = (await driver.read_logs(asked))[0]["next"]
    while cursor < end:
        asked["cursor"] = cursor
        found, data = await driver.read_logs(asked, max_bytes=CHUNK_BYTES)
        if not data:
            break
        chunks.append((cursor, data.count(b"\n")))
        cursor = found["next"]
        count += chunks[-1][1]
        while count - chunks[0][1] > lines:
            count -= chunks.popleft()[1]
    return chunks[0][0] if chunks else 0
