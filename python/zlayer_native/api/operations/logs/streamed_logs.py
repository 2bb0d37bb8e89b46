"""Reads logs for one client, over a dedicated stream to each worker."""

import asyncio
import itertools
import math
import time
from collections.abc import Iterable, Iterator
from typing import Any

from zlayer_native.api.operations.logs.replica_output import END_OF_LOG
from zlayer_native.api.operations.opening import open_stream
from zlayer_native.errors import ZLayerError
from zlayer_native.model.output.lines import Progress
from zlayer_native.model.scalars.projects import qualify
from zlayer_native.model.streams.frames import Head
from zlayer_native.model.streams.read_ahead import ReadAhead
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import spawn, start
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.model.generated.services import LogsQuery

#: Time limit for a worker's read, and for its long poll, in seconds.
_RESPONSE_SECS, _WAIT_SECS = 10.0, 10.0
#: Seconds before a failed stream is reopened, and between polls of a worker without a stream.
_REOPEN_SECS, _POLL_SECS = 3.0, 0.25
#: Number of log reads to prefetch: enough to fill one response.
_PREFETCHED_READS = 4


class _WorkerStream:
    """The stream to one worker, and the requests that wait for its responses."""

    def __init__(self, core: Server, node_id: int) -> None:
        self._stream: asyncio.Future[Stream | None] = asyncio.get_running_loop().create_future()
        self._responses: dict[int, asyncio.Future[tuple[Head, bytes] | None]] = {}
        self._ids = itertools.count(1)
        self.ended_at: float | None = None
        self.task = spawn(self._run(core, node_id), "zlayer-logs")

    async def ask(self, request: Head, secs: float) -> tuple[Head, bytes] | None:
        """Return the worker's response; None if there is no stream, or on a timeout."""
        stream = await asyncio.shield(self._stream)
        if stream is None or self.ended_at is not None:
            return None
        self._responses[number := next(self._ids)] = self._stream.get_loop().create_future()
        try:
            async with asyncio.timeout(secs):
                await stream.send({**request, "id": number})
                return await self._responses[number]
        except ZLayerError, TimeoutError:
            self.task.cancel()
            return None
        finally:
            del self._responses[number]

    async def _run(self, core: Server, node_id: int) -> None:
        try:
            with await open_stream(core, node_id, "logs") as stream:
                self._stream.set_result(stream)
                while True:
                    head, data = await stream.receive()
                    if (response := self._responses.get(head.get("id", 0))) and not response.done():
                        response.set_result((head, data))
        except ZLayerError, OSError:
            pass  # The readers fall back to polling.
        finally:
            self.ended_at = time.monotonic()
            unanswered: list[asyncio.Future[Any]] = [self._stream, *self._responses.values()]
            for waiting in unanswered:
                if not waiting.done():
                    waiting.set_result(None)


class StreamedLogs:
    """Handles `read_logs` requests over streams, or through the core if a worker has no stream.

    Args:
        core: a server's core.
        service: the service whose logs are read.
        task: only the output of this task is waited for.
        hold: whether tasks wait for this reader before they write more.

    Attributes:
        tail: a first read may start this many lines before the end of the log.
        reads_ahead: whether to prefetch, because there is a single log and throughput matters.
    """

    def __init__(self, core: Server, service: str, task: int | None, *, hold: bool) -> None:
        self._core = core
        service = qualify(core.project, service)
        self._common: Head = {"service": service, "since_ms": 0, "task": task, "hold": hold}
        self.tail: int | None = None
        self.reads_ahead = False
        self._ahead = ReadAhead(self._read, _PREFETCHED_READS)
        self._workers: dict[int, _WorkerStream] = {}
        #: By fence: the position after which more output is awaited, and the task that waits.
        self._waits: dict[int, tuple[int, asyncio.Task[None]]] = {}

    async def admin_request(self, request: Any) -> Any:
        """Handle a `read_logs` request, with the same interface as the core."""
        query: LogsQuery = request["read_logs"]
        cursor, wait = self._waits.get(query["fence"], (None, None))
        if wait and cursor == query["cursor"] and not wait.done():
            return {"next": cursor, "skipped": 0, "ended": False, "error": "", "records": []}
        message = {**query, "hold": self._common["hold"] and query["cursor"] != END_OF_LOG}
        message["service"] = self._common["service"]
        if not query["cursor"]:
            message["tail"] = self.tail
        if self.reads_ahead and query["cursor"] != END_OF_LOG:
            response = await self._ahead.read({**message, "ahead": True})
        else:
            response = await self._read(message)
        if response is None:
            return await self._core.admin_request({"read_logs": query})
        return {**response[0], "records": [*_records(*response)]}

    async def wait(self, replicas: Iterable[Progress], other: asyncio.Future[Any]) -> None:
        """Wait until one of these replicas has written more, or `other` is done."""
        live = {
            replica["fence"]: replica
            for replica in replicas
            if not (replica["ended"] or replica["failed"])
        }
        self.forget_waits(but={replica["fence"]: replica["position"] for replica in live.values()})
        for fence in live.keys() - self._waits.keys():
            self._waits[fence] = (live[fence]["position"], start(self._wait(live[fence])))
        waits = [wait for _, wait in self._waits.values()]
        await asyncio.wait([other, *waits], return_when=asyncio.FIRST_COMPLETED)

    def forget_waits(self, but: dict[int, int] | None = None) -> None:
        """Cancel the long polls, except those still pending at the positions in `but`."""
        for fence, (position, wait) in [*self._waits.items()]:
            if wait.done() or (but or {}).get(fence) != position:
                self._waits.pop(fence)[1].cancel()

    def close(self) -> None:
        """End the streams."""
        self.forget_waits()
        self._ahead.close()
        for worker in self._workers.values():
            worker.task.cancel()

    async def _read(self, message: Head) -> tuple[Head, bytes] | None:
        return await self._worker(message["node_id"]).ask(message, _RESPONSE_SECS)

    async def _wait(self, replica: Progress) -> None:
        place = {"slot": replica["slot"], "fence": replica["fence"], "cursor": replica["position"]}
        message = {**self._common, **place, "wait_ms": int(_WAIT_SECS * 1000)}
        if await self._worker(replica["node_id"]).ask(message, _WAIT_SECS + _RESPONSE_SECS) is None:
            await asyncio.sleep(_POLL_SECS)

    def _worker(self, node_id: int) -> _WorkerStream:
        worker = self._workers.get(node_id)
        if worker is None or time.monotonic() - (worker.ended_at or math.inf) > _REOPEN_SECS:
            worker = self._workers[node_id] = _WorkerStream(self._core, node_id)
        return worker


def _records(head: Head, data: bytes) -> Iterator[Head]:
    """Yield the records of a response, each with its bytes as `raw`."""
    offset, tasks = 0, head.get("tasks") or itertools.repeat(None)
    for (at_ms, stream, length), task in zip(head["records"], tasks, strict=False):
        raw = data[offset : (offset := offset + length)]
        text = raw.decode(errors="replace") if stream == "guard" else ""
        yield {"at_ms": at_ms, "stream": stream, "text": text, "raw": raw, "task": task}
