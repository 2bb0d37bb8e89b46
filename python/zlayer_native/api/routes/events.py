"""Handlers of `/api/v1/cluster/events`: pages, or a stream that resumes by revision.

A stream buffers one page, and reads the next from the core once the client has consumed it. A
client that falls behind the retention of a class of events gets a `lost` event, and then the
retained ones. A client that stops reading is disconnected.
"""

import asyncio
import json
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import Annotated, Any, Literal, TypedDict, get_args

from pydantic import Field
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.consistency import Consistency, wait_until_fresh
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.messages.resume_position import Marks, Resumption
from zlayer_native.api.security import access
from zlayer_native.api.security.stream_limits import OpenStreams, watch_token
from zlayer_native.errors import PASSING
from zlayer_native.model.generated.views import EventClass, EventsPage
from zlayer_native.system.supervision import first_of, start

#: Events that a stream reads from the core at once. This bounds the memory for a slow client.
_BATCH = 100

#: Maximum number of streams per token and server. Each costs a task and a socket.
STREAMS_MAX = 64

#: Seconds between the comments that keep proxies from closing an idle stream.
KEEP_ALIVE = 15.0

#: Seconds after which a client that does not read is disconnected.
SEND_TIMEOUT = 30.0

CLASSES: tuple[EventClass, ...] = get_args(EventClass)


_GapReason = Literal["ahead_of_the_log", "other_history", "no_longer_kept"]


class EventsParameters(parsing.Page, Consistency, Marks):
    """Query parameters for listing or streaming events."""

    #: Only revisions above this one. For a stream, the `Last-Event-ID` header takes precedence.
    after: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: Only the newest revisions below this one. Not valid for a stream.
    before: Annotated[int | None, fields.Whole(0, fields.ID_MAX)] = None
    #: Whether to return a stream. If omitted, the `Accept` header decides.
    follow: Annotated[
        Literal["0", "1", "false", "true"] | None, fields.Expected("true or false")
    ] = None
    #: Only events in one of these classes.
    classes: fields.SomeOf[EventClass] = Field(alias="class", default_factory=list)


class Lost(TypedDict):
    """A range of events that is no longer available to the client."""

    #: The last revision that the client had received.
    after: int
    #: The revision after which the stream resumes; 0 if the client had read a different log.
    resumes_after: int
    #: The log is complete from this revision on; only some older events are retained.
    complete_from: int
    #: Revision of the newest event.
    revision: int
    why: _GapReason


class EventsAnswer(EventsPage):
    """A page of events, sorted by revision."""

    lost: Lost | None


class Events:
    """Handler of the event log."""

    def __init__(
        self, core: Server, stopping: asyncio.Event, *, keep_alive: float = KEEP_ALIVE
    ) -> None:
        self._core = core
        self._stopping = stopping
        self._keep_alive = keep_alive
        self._streams = OpenStreams(503)

    async def index(
        self, request: Request, query: EventsParameters
    ) -> Json[EventsAnswer] | EventStream:
        """List events after revision `after`, oldest first; as a stream if the caller accepts one.

        With `before`, a page holds the newest events below that revision, and the next page holds
        older ones. Each stream message has `id` (the revision), `event` (the kind) and `data` (an
        `Event`), or is a `lost` event with a `Lost` as data. A server that is behind the client
        catches up first, and returns 503 while it cannot.
        """
        after, classes = query.after, [name for name in CLASSES if name in query.classes]
        if _wants_stream(request, query):
            if query.before is not None:
                raise parsing.invalid_field("before", "can't be used with a stream: leave it out")
            reader = Resumption.of(request, query, after)
            await self._catch_up(query, reader.revision)
            return self.new_stream(
                lambda send: self.run_stream(
                    reader, classes, send, access.explicit_project(request)
                )
            )
        headers = await self._catch_up(query, after)
        page = parse(access.core(request).events(after, query.limit, classes, before=query.before))
        revisions = [event["revision"] for event in page["items"]]
        if query.before is None:
            headers |= next_page(request, query.limit, revisions)
        else:
            headers |= next_page(request, query.limit, revisions[::-1], "before")
        return Json({**page, "lost": find_lost_events(page, after)}, headers)

    async def _catch_up(self, query: Consistency, after: int) -> dict[str, str]:
        """Like `wait_until_fresh`, but also wait if the client is ahead of this server."""
        if after and after > parse(self._core.events(after, 1))["revision"]:
            await self._core.read_barrier()
        return await wait_until_fresh(query, self._core)

    def new_stream(self, run: Callable[[Send], Coroutine[Any, Any, None]]) -> EventStream:
        """Return a response that streams what `run` sends. It fails if too many are open."""
        return EventStream(self._streams, run)

    async def until_stop[T](
        self, work: Coroutine[Any, Any, T], timeout: float | None = None
    ) -> T | None:
        """Return the result of `work`; None on a timeout or if the server stops first."""
        waiting = start(work)
        stopping = start(self._stopping.wait())
        try:
            await asyncio.wait(
                {waiting, stopping}, timeout=timeout, return_when=asyncio.FIRST_COMPLETED
            )
        finally:
            for task in (waiting, stopping):
                task.cancel()
            ended = await asyncio.gather(waiting, stopping, return_exceptions=True)
        if isinstance(ended[0], Exception):
            raise ended[0]
        return None if isinstance(ended[0], BaseException) else ended[0]

    async def keeping_alive[T](
        self, work: Coroutine[Any, Any, T], send: Send, *, needs_leader: bool = False
    ) -> T | None:
        """Return the result of `work`, sending keep-alives meanwhile; None if the stream must end.

        Args:
            work: waits for the next part of a stream.
            send: the stream's ASGI `send`.
            needs_leader: end when this server can't reach a leader, so that the client does not
                mistake silence for an unchanged cluster.
        """
        waiting = start(work)
        try:
            while await self.until_stop(asyncio.wait([waiting]), self._keep_alive) is None:
                if self.is_stopping or (needs_leader and not await self._reaches_leader()):
                    return None
                await send_chunk(send, b": keep-alive\n\n")
            return waiting.result()
        finally:
            waiting.cancel()

    async def _reaches_leader(self) -> bool:
        try:
            await self.until_stop(self._core.read_barrier())
        except PASSING:
            return False
        return True

    @property
    def is_stopping(self) -> bool:
        """Whether the server is stopping, which ends all streams."""
        return self._stopping.is_set()

    def _mark_of(self, revision: int, reader: Resumption) -> int:
        """Return the time of a revision's event, which identifies its history; 0 if unavailable."""
        if not (revision and reader.wants_marks):
            return 0
        items = parse(self._core.events(revision - 1, 1))["items"]
        return next((item["at_ms"] for item in items if item["revision"] == revision), 0)

    async def _resume_position(self, reader: Resumption, send: Send) -> tuple[int, int]:
        """Compare the client's mark with this log; return the revision and mark to resume after."""
        if not reader.wants_marks:
            return reader.revision, 0
        after, local_mark = reader.revision, self._mark_of(reader.revision, reader)
        if local_mark and reader.mark and local_mark != reader.mark:
            gap = _gap(parse(self._core.events(after, 1)), after, "other_history")
            await send_chunk(send, frame(reader.id_at(0, 0), "lost", gap))
            return 0, 0
        await send_chunk(send, frame(reader.id_at(after, local_mark), "position", {}))
        return after, local_mark

    async def run_stream(
        self,
        reader: Resumption,
        classes: Sequence[EventClass],
        send: Send,
        project: str | None = None,
    ) -> None:
        """Send events until the server stops. The caller cancels this if the client disconnects."""
        after, mark = await self._resume_position(reader, send)
        reported = 0  # The client has been told of missing events up to this revision.
        loop = asyncio.get_running_loop()
        comment_at = loop.time() + self._keep_alive
        while not self._stopping.is_set():
            page = parse(self._core.within(project).events(after, _BATCH, classes))
            gap = find_lost_events(page, after)
            frames: list[bytes] = []
            if gap is not None and (
                gap["resumes_after"] < after or gap["complete_from"] > reported
            ):
                reported = gap["complete_from"]
                frames.append(frame(reader.id_at(gap["resumes_after"], mark), "lost", gap))
            is_ahead = gap is not None and gap["resumes_after"] < after
            for item in page["items"]:
                mark = item["at_ms"] if reader.wants_marks else 0
                frames.append(frame(reader.id_at(item["revision"], mark), item["kind"], item))
            if not frames and loop.time() >= comment_at:
                frames.append(b": keep-alive\n\n")
            if frames:
                await send_chunk(send, b"".join(frames))
                comment_at = loop.time() + self._keep_alive
            if is_ahead:
                after = 0
            elif len(page["items"]) < _BATCH:
                if page["revision"] > after:  # The events in between belong to other classes.
                    after, mark = page["revision"], self._mark_of(page["revision"], reader)
                timeout = max(comment_at - loop.time(), 0.0)
                await self.until_stop(self._core.wait_revision(after, timeout))
            else:
                after = page["items"][-1]["revision"]
                await asyncio.sleep(0)  # A long log must not starve other tasks.


class EventStream(Response):
    """Response that streams events until the client or the server ends it."""

    media_type = "text/event-stream"

    def __init__(
        self, streams: OpenStreams, run: Callable[[Send], Coroutine[Any, Any, None]]
    ) -> None:
        super().__init__()
        del self.headers["content-length"]
        self.headers["x-accel-buffering"] = "no"  # A buffering proxy would delay events.
        self._streams = streams
        self._send_all = run

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send events until the client or the server ends the stream."""
        state = scope["state"]
        with ExitStack() as stack:
            try:
                stack.enter_context(self._streams.counted(state["token"], STREAMS_MAX))
            except Problem as problem:
                state["code"] = problem.code  # For the audit line.
                await problem.response({"retry-after": "1"})(scope, receive, send)
                return
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            if scope["method"] != "HEAD" and not await self._run(scope, receive, send):
                return  # The client stopped reading or disconnected, so drop the connection.
        with suppress(TimeoutError):
            async with asyncio.timeout(SEND_TIMEOUT):
                await send({"type": "http.response.body", "body": b"", "more_body": False})

    async def _run(self, scope: Scope, receive: Receive, send: Send) -> bool:
        """Stream until either side stops or the token expires; return whether sending works."""
        sending = start(self._send_all(send))
        leaving = start(
            first_of(_wait_for_disconnect(receive), watch_token(scope["state"]["check_token"]))
        )
        try:
            await asyncio.wait({sending, leaving}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in (sending, leaving):
                task.cancel()
            ended = await asyncio.gather(sending, leaving, return_exceptions=True)
        if isinstance(ended[0], TimeoutError | OSError):
            return False
        if isinstance(ended[0], Exception):
            raise ended[0]
        return True


async def _wait_for_disconnect(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


async def send_chunk(send: Send, chunk: bytes) -> None:
    """Send a part of a stream; fail if the client does not read it in time."""
    async with asyncio.timeout(SEND_TIMEOUT):
        await send({"type": "http.response.body", "body": chunk, "more_body": True})


def frame(event_id: int | str, kind: str, document: Mapping[str, Any]) -> bytes:
    """Return one event of a stream."""
    # JSON escapes line breaks, so that one `data:` line is always enough.
    return f"id: {event_id}\nevent: {kind}\ndata: {json.dumps(document)}\n\n".encode()


def find_lost_events(page: EventsPage, after: int) -> Lost | None:
    """Describe the events that a client at `after` can no longer get; None if there is no gap.

    The log is complete from `complete_from` on, and the client also gets the older events that are
    retained. A client that is ahead of the log read it before a backup was restored, and starts
    over.
    """
    if after > page["revision"]:
        return _gap(page, after, "ahead_of_the_log")
    return _gap(page, after, "no_longer_kept") if page["first_kept"] > after + 1 else None


def _gap(page: EventsPage, after: int, why: _GapReason) -> Lost:
    return {
        "after": after,
        "resumes_after": after if why == "no_longer_kept" else 0,
        "complete_from": page["first_kept"],
        "revision": page["revision"],
        "why": why,
    }


def _wants_stream(request: Request, query: EventsParameters) -> bool:
    if query.follow is not None:
        return query.follow in ("1", "true")
    return accepts_stream(request)


def accepts_stream(request: Request) -> bool:
    """Return whether the `Accept` header asks for a stream."""
    accepted = request.headers.get("accept", "").lower()
    return any(part.split(";")[0].strip() == "text/event-stream" for part in accepted.split(","))
