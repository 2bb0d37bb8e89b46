"""`/api/v1/cluster/events` as a stream, over real sockets."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.routing import Route

from tests.patience import PATIENCE
from tests.unit.api.api import EVENTS, settled
from tests.unit.api.fake_core import FakeCore
from tests.unit.api.live import Live, frames, live, served
from zlayer_native.api import Scope
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.messages.resume_position import Resumption
from zlayer_native.api.routes import events
from zlayer_native.api.routes.events import Events, EventsParameters
from zlayer_native.api.security.auth import ApiToken
from zlayer_native.errors import NoLeader


@pytest.fixture
async def running() -> AsyncIterator[Live]:
    async with live() as running_:
        yield running_


async def until(check: Callable[[], bool]) -> None:
    """Lets the loop run until `check` is true."""
    async with asyncio.timeout(PATIENCE):
        while True:
            if check():
                return
            await asyncio.sleep(0.005)


def stream_of(events: Events) -> Route:
    """A route of the handler alone, for a caller who is not checked."""

    async def index(request: Request) -> Any:
        token = ApiToken(name="reader", scope=Scope.READ, sha256="")
        request.scope["state"] |= {"token": token, "check_token": lambda: token}
        return await events.index(request, EventsParameters(follow="1"))

    return Route("/", index)


async def test_past_and_new_events_arrive_in_one_stream(running: Live) -> None:
    core = running.api.core
    for _ in range(250):  # More than one batch.
        core.happen()
    async with running.stream() as stream:
        assert await stream.revisions(250) == list(range(1, 251))
        core.happen("suspect", node_name="w1", detail="a\nb\r\n\ndata: c", reason=None)
        (frame,) = await stream.events(1)
    assert (frame.id, frame.event) == (251, "suspect")
    assert frame.data == core.kept[-1]
    assert frame.data["detail"] == "a\nb\r\n\ndata: c"


@pytest.mark.parametrize(
    ("query", "headers"),
    [
        ("&after=7", {}),
        ("", {"last-event-id": "7"}),
        ("&after=2", {"last-event-id": "7"}),  # A browser repeats the query when it resumes.
    ],
)
async def test_a_stream_resumes_after_what_the_reader_has(
    running: Live, query: str, headers: dict[str, str]
) -> None:
    for _ in range(10):
        running.api.core.happen()
    async with running.stream(query, **headers) as stream:
        assert await stream.revisions(3) == [8, 9, 10]
        running.api.core.happen()
        assert await stream.revisions(1) == [11]


async def test_a_stream_is_asked_for_by_header_or_by_query(running: Live) -> None:
    running.api.core.happen()
    bearer = running.api.bearer(Scope.READ)
    for accept in ("text/event-stream", "text/html, Text/Event-Stream;q=0.9"):
        async with frames(f"{running.url}{EVENTS}", bearer | {"accept": accept}) as stream:
            assert await stream.revisions(1) == [1]
            assert stream.response.headers["cache-control"] == "no-store"
            assert stream.response.headers["x-accel-buffering"] == "no"
    page = await running.api.call(
        "GET", EVENTS, headers={"accept": "text/event-stream"}, params={"follow": "false"}
    )
    assert page.json()["revision"] == 1


async def test_a_reader_that_fell_behind_is_told_and_goes_on(running: Live) -> None:
    core = running.api.core
    for _ in range(10):
        core.happen()
    core.forget(before=6)
    async with running.stream("&after=2") as stream:
        gap, *rest = await stream.events(6)
        assert (gap.event, gap.id) == ("lost", 2)  # What is kept of the older ones still comes.
        assert gap.data == {
            "after": 2,
            "resumes_after": 2,
            "complete_from": 6,
            "revision": 10,
            "why": "no_longer_kept",
        }
        assert [frame.data["revision"] for frame in rest] == [6, 7, 8, 9, 10]
    async with running.stream("", **{"last-event-id": "6"}) as stream:
        assert await stream.revisions(4) == [7, 8, 9, 10]


async def test_events_kept_before_a_gap_are_sent_and_the_gap_is_reported_once(
    running: Live,
) -> None:
    """As after enrolments that displaced others, while what operators did is kept."""
    core = running.api.core
    for number in range(1, 301):
        core.happen(**{"class": "audit" if number <= 250 else "liveness"})
    core.kept = [event for event in core.kept if event["revision"] not in range(251, 291)]
    core.first_kept = 291
    async with running.stream() as stream:
        gap, *rest = await stream.events(261)
        assert (gap.event, gap.data["complete_from"]) == ("lost", 291)
        assert [frame.data["revision"] for frame in rest] == [*range(1, 251), *range(291, 301)]
        core.happen()
        assert await stream.revisions(1) == [301]


async def test_a_stream_of_one_class_passes_over_the_others(running: Live) -> None:
    core = running.api.core
    for name in ("audit", "liveness", "audit", "liveness"):
        core.happen(**{"class": name})
    async with running.stream("&class=audit") as stream:
        assert await stream.revisions(2) == [1, 3]
        core.happen(**{"class": "liveness"})
        core.happen(**{"class": "audit"})
        assert await stream.revisions(1) == [6]


async def test_a_reader_that_falls_behind_while_it_reads_is_told(running: Live) -> None:
    core = running.api.core
    core.happen()
    async with running.stream() as stream:
        assert await stream.revisions(1) == [1]
        for _ in range(5):
            core.happen()
        core.forget(before=5)
        gap, *rest = await stream.events(3)
        assert (gap.event, gap.data["why"]) == ("lost", "no_longer_kept")
        assert [frame.data["revision"] for frame in rest] == [5, 6]


async def test_a_reader_of_a_log_that_was_put_back_begins_again(running: Live) -> None:
    for _ in range(3):
        running.api.core.happen()
    async with running.stream("&after=900") as stream:
        gap, *rest = await stream.events(4)
    assert (gap.event, gap.id, gap.data["why"]) == ("lost", 0, "ahead_of_the_log")
    assert [frame.data["revision"] for frame in rest] == [1, 2, 3]


async def test_a_server_that_is_behind_the_reader_catches_up_first(
    running: Live, monkeypatch: pytest.MonkeyPatch
) -> None:
    core = running.api.core

    async def catch_up() -> None:
        for _ in range(3):
            core.happen()

    monkeypatch.setattr(core, "read_barrier", catch_up)
    async with running.stream("", **{"last-event-id": "2"}) as stream:
        assert await stream.revisions(1) == [3]
    page = await running.api.get(EVENTS, after=5)
    assert (page["lost"], [event["revision"] for event in page["items"]]) == (None, [6])


async def test_a_server_that_cannot_catch_up_refuses_only_readers_ahead_of_it(
    running: Live,
) -> None:
    running.api.core.happen()
    running.api.core.refusal = NoLeader("no server leads")
    for query, status in (("&after=2", 503), ("&consistency=linearizable", 503), ("&after=1", 200)):
        async with running.stream(query) as stream:
            assert stream.response.status_code == status


async def test_a_stream_that_needs_a_leader_ends_without_one() -> None:
    core, sent = FakeCore(), []

    async def send(message: Any) -> None:
        sent.append(message["body"])
        core.refusal = NoLeader("no server leads")

    quick = Events(core, asyncio.Event(), keep_alive=0.01)
    assert await quick.keeping_alive(asyncio.Event().wait(), send, needs_leader=True) is None
    assert sent == [b": keep-alive\n\n"]


async def test_an_idle_stream_sends_keep_alives() -> None:
    core, stopping = FakeCore(), asyncio.Event()
    quick = Events(core, stopping, keep_alive=0.05)
    async with served(Starlette(routes=[stream_of(quick)])) as url:
        async with frames(f"{url}?follow=1", {}) as stream:
            for _ in range(3):
                assert (await stream.next()).comment == "keep-alive"
            core.happen()
            assert await stream.revisions(1) == [1]
            assert (await stream.next()).comment == "keep-alive"
        stopping.set()


async def test_streams_end_whole_when_the_server_stops(running: Live) -> None:
    running.api.core.happen()
    async with running.stream() as busy, running.stream("&after=1") as silent:
        assert await busy.revisions(1) == [1]
        running.api.options.stopping.set()
        for stream in (busy, silent):
            with pytest.raises(StopAsyncIteration):  # And no error of a body that was cut short.
                await stream.next()
    async with running.stream() as late:
        with pytest.raises(StopAsyncIteration):
            await late.next()


async def test_no_gap_and_no_repeat_between_a_snapshot_and_its_stream(running: Live) -> None:
    """Readers come at any time; each takes a page's revision and follows from there."""
    core, stop = running.api.core, asyncio.Event()

    async def write() -> None:
        while not stop.is_set():
            core.happen()
            await asyncio.sleep(0)

    async def read() -> tuple[list[int], list[int]]:
        snapshot = await running.api.get(EVENTS, limit=1000)
        before = [event["revision"] for event in snapshot["items"]]
        last = before[-1] if before else 0
        async with running.stream(f"&after={last}") as stream:
            return before, await stream.revisions(500)

    writing = asyncio.create_task(write())
    try:
        for before, after in await asyncio.gather(*(read() for _ in range(8))):
            whole = before + after
            assert whole == list(range(1, len(whole) + 1))
    finally:
        stop.set()
        await writing


async def test_streams_count_against_the_limit_until_they_close(
    running: Live, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(events, "STREAMS_MAX", 3)
    running.api.core.happen()
    async with contextlib.AsyncExitStack() as open_streams:
        for _ in range(3):
            stream = await open_streams.enter_async_context(running.stream())
            assert await stream.revisions(1) == [1]
        async with running.stream() as refused:
            await refused.response.aread()
        assert refused.response.status_code == 503
        assert refused.response.json()["code"] == "too_many_streams"
        assert refused.response.headers["retry-after"] == "1"
        assert (await running.api.call("GET", EVENTS)).status_code == 200  # Pages are no streams.
    for _ in range(10):  # The places of readers that have gone are free again.
        async with asyncio.timeout(PATIENCE):
            while True:
                async with running.stream() as stream:
                    if stream.response.status_code == 200:
                        assert await stream.revisions(1) == [1]
                        break
                await asyncio.sleep(0.005)


async def test_one_tokens_streams_leave_room_for_others(
    running: Live, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(events, "STREAMS_MAX", 1)
    async with (
        running.stream() as first,
        running.stream() as second,
        running.stream(**running.api.bearer(Scope.ADMIN)) as of_admin,
    ):
        assert [one.response.status_code for one in (first, second, of_admin)] == [200, 503, 200]


async def test_a_silent_stream_ends_with_its_token() -> None:
    events, is_revoked = Events(FakeCore(), asyncio.Event(), keep_alive=3600), False

    def check_token() -> None:
        if is_revoked:
            raise Problem(401, "not_authenticated", "revoked")

    async def index(request: Request) -> Any:
        token = ApiToken(name="reader", scope=Scope.READ, sha256="")
        request.scope["state"] |= {"token": token, "check_token": check_token}
        return await events.index(request, EventsParameters(follow="1"))

    async with served(Starlette(routes=[Route("/", index)])) as url, frames(url, {}) as stream:
        is_revoked = True
        with pytest.raises(StopAsyncIteration):
            await stream.next()
    assert len(events._streams) == 0


async def test_concurrent_streams_cannot_exceed_the_limit(
    running: Live, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(events, "STREAMS_MAX", 3)
    statuses: list[int] = []
    enough = asyncio.Event()

    async def reader() -> None:
        async with running.stream() as stream:
            statuses.append(stream.response.status_code)
            if len(statuses) == 20:
                enough.set()
            await enough.wait()

    await asyncio.gather(*(reader() for _ in range(20)))
    assert sorted(statuses) == [200] * 3 + [503] * 17


class Endless(FakeCore):
    """A core whose log never ends, and whose events are large."""

    def events(self, after: int, limit: int, *rest: Any, **more: Any) -> bytes:
        self.revision = after + 10_000
        self.kept = [
            {"revision": after + n, "kind": "joined", "detail": "x" * 1000}
            for n in range(1, limit + 1)
        ]
        return super().events(after, limit, *rest, **more)


async def test_a_reader_that_stops_reading_holds_no_memory_and_is_cut_off(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(events, "SEND_TIMEOUT", 0.5)
    core, stopping = Endless(), asyncio.Event()
    app = Starlette(routes=[stream_of(stream := Events(core, stopping))])
    async with served(app) as url:
        host, port = url.removeprefix("http://").split(":")
        with socket.socket() as reader:
            reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            reader.connect((host, int(port)))
            reader.sendall(b"GET /?follow=1 HTTP/1.1\r\nHost: a\r\n\r\n")
            await until(lambda: len(stream._streams) == 1)
            pulled = -1
            while pulled != len(core.pages):  # Until it pulls no more.
                pulled = len(core.pages)
                await asyncio.sleep(0.1)
            # What it pulled is in the kernel's buffers and one batch, not in a queue of ours.
            assert pulled * 100 * 1000 < 16 * 1024 * 1024
            await until(lambda: len(stream._streams) == 0)
            assert len(core.pages) == pulled
        stopping.set()


async def test_a_slow_reader_holds_nobody_up(running: Live) -> None:
    core = running.api.core
    with socket.create_connection(running.address) as reader:
        reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        bearer = running.api.bearer(Scope.READ)["authorization"]
        head = (
            f"GET {EVENTS}?follow=1 HTTP/1.1\r\nHost: localhost\r\nAuthorization: {bearer}\r\n\r\n"
        )
        reader.sendall(head.encode())
        async with running.stream() as stream:
            for n in range(1, 2001):
                core.happen(detail="x" * 5000)
                if n % 100 == 0:
                    assert await stream.revisions(100) == list(range(n - 99, n + 1))


async def test_a_long_log_lets_everybody_else_run() -> None:
    core, turns = FakeCore(), 0
    for _ in range(10_000):
        core.happen()
    sent: list[Any] = []

    async def send(message: Any) -> None:  # A reader that is never slow: nothing waits here.
        sent.append(message)

    async def others() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    stream = Events(core, asyncio.Event())
    tasks = [
        asyncio.create_task(others()),
        asyncio.create_task(stream.run_stream(Resumption(0), (), send)),
    ]
    await until(lambda: b"".join(m["body"] for m in sent).count(b"id: ") == 10_000)
    assert turns >= 100
    for task in tasks:
        await settled(task)


async def test_a_core_that_fails_ends_the_stream(running: Live) -> None:
    running.api.core.happen()
    async with running.stream() as stream:
        assert await stream.revisions(1) == [1]

        def fail(*_: Any, **__: Any) -> bytes:
            raise RuntimeError("the core broke")

        running.api.core.events = fail  # type: ignore[method-assign]  # a fault
        running.api.core.happen()
        with pytest.raises(Exception, match=r"peer closed connection|incomplete"):
            await stream.next()
