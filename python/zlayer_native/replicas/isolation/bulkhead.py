"""The only way in which this package runs blocking calls: in threads, bounded, with deadlines.

A call that is cancelled or passes its deadline is abandoned. It keeps its share of the threads, and
its claims, until it actually ends. Its result is ignored.
"""

import asyncio
import contextlib
import functools
import time
import weakref
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any, Self

from zlayer_native.system import spare_threads
lazy from zlayer_native.model.generated.session import NewReplica

#: Timeouts in seconds: for looking up a path or an account, for other calls, and for calls whose
#: time grows with a user's data. Each is far above the usual time, so only a hang reaches it.
LOOK_UP_SECS, CALL_SECS, BULK_SECS = 20.0, 600.0, 86_400.0
#: Maximum threads for one kind of call, including abandoned calls. The first limit applies to each
#: job or path, the second to all together.
THREADS_PER_JOB = 4
THREADS_PER_KIND = 128
#: At most `_QUICK_MAX` calls of one kind run at once, but a call stops counting after
#: `_QUICK_SECS`. A burst of quick calls thus needs few threads.
_QUICK_MAX, _QUICK_SECS = 2, 0.05
#: Seconds after which a replica's status says what it waits for.
_SHOWN_AFTER_SECS = 3.0
#: Seconds that a node's shutdown waits for running calls.
_CLOSE_SECS = 2.0


#: Semaphores by event loop and subject. Each exists while a call holds it or waits for it.
_limits: weakref.WeakValueDictionary[Hashable, asyncio.Semaphore] = weakref.WeakValueDictionary()
#: The number of calls that have a thread, by event loop.
_running: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()
#: Activities in progress, oldest first: event loop, fence, description and start time.
_activities: dict[object, tuple[object, int, str, float]] = {}


class Overdue(OSError):
    """A blocking call has passed its deadline, and was abandoned."""


class Bulkhead:
    """Runs the blocking calls for one replica, or for one other subject. It is stateless.

    Args:
        job: the job whose share of the threads the calls use.
        fence: the replica whose status reports a slow call.
        claims: names of the resources that the calls change. Calls with a common claim never
            overlap.
    """

    def __init__(self, job: str, fence: int = 0, claims: Iterable[str] = ()) -> None:
        self._job, self._fence = job, fence
        self._claims = sorted({*claims})

    @classmethod
    def of(cls, replica: NewReplica, claims: Iterable[str] = ()) -> Self:
        """Return the bulkhead for a replica's blocking calls.

        These calls never overlap, so a retry waits for any call that an earlier attempt abandoned.
        """
        fence = replica["fence"]
        return cls(replica["service"], fence, [f"replica {fence}", *claims])

    async def call[T, *Arguments](
        self,
        doing: str,
        function: Callable[[*Arguments], T],
        *arguments: *Arguments,
        secs: float | None = None,
    ) -> T:
        """Call a function in a thread. `doing`, such as "deleting its folder", is also its kind.

        Raises:
            Overdue: it has not ended within `secs`, by default `CALL_SECS`.
            OSError: there is no thread for it.
        """
        limits = [_limit(claim, 1) for claim in self._claims]
        limits.append(_limit((doing, self._job), THREADS_PER_JOB))
        work = functools.partial(function, *arguments)
        return await self._run(doing, doing, work, limits, secs or CALL_SECS)

    async def look_up[T, *Arguments](
        self,
        subject: str,
        function: Callable[[*Arguments], T],
        *arguments: *Arguments,
        secs: float | None = None,
    ) -> T:
        """Like `call`, for a function that only reads about `subject`, a path or an account.

        It claims nothing, and counts against the subject instead of the job, so a job that no
        longer names a hung subject can start.
        """
        work = functools.partial(function, *arguments)
        limits = [_limit(subject, THREADS_PER_JOB)]
        kind = getattr(function, "__qualname__", "")
        return await self._run(kind, f"waiting for {subject}", work, limits, secs or LOOK_UP_SECS)

    async def _run[T](
        self,
        kind: str,
        doing: str,
        work: Callable[[], T],
        limits: list[asyncio.Semaphore],
        secs: float,
    ) -> T:
        try:
            with activity(self._fence, doing):
                async with asyncio.timeout(secs):
                    result, error = await _in_thread(kind, work, limits)
        except TimeoutError:
            raise Overdue(f"timed out after {secs:g} s {doing}") from None
        if error is not None:
            raise error
        value: T = result
        return value


@contextlib.contextmanager
def activity(fence: int, doing: str) -> Iterator[None]:
    """Show what the block is doing in a replica's status, if it takes long."""
    _activities[key := object()] = (asyncio.get_running_loop(), fence, doing, time.monotonic())
    try:
        yield
    finally:
        del _activities[key]


def slow_activities() -> dict[int, str]:
    """Return each replica's innermost slow activity, by fence."""
    this_loop = asyncio.get_running_loop()
    before = time.monotonic() - _SHOWN_AFTER_SECS
    return {
        fence: f"still {doing}"
        for loop, fence, doing, began in _activities.copy().values()
        if loop is this_loop and began < before
    }


async def end_threads() -> None:
    """Give this loop's calls a moment to end, then stop all threads except hung ones.

    A cancellation takes effect afterwards: a loop that closes cancels its tasks more than once.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + _CLOSE_SECS
    cancellation = None
    while True:
        try:
            await asyncio.sleep(0.005)  # One call may follow another.
        except asyncio.CancelledError as error:
            cancellation = error
        if not _running.get(loop) or loop.time() >= deadline:
            break
    spare_threads.end_idle()
    if cancellation is not None:
        raise cancellation


def _limit(subject: Hashable, count: int) -> asyncio.Semaphore:
    key = (asyncio.get_running_loop(), subject, count)
    return _limits.setdefault(key, asyncio.Semaphore(count))


async def _in_thread(
    kind: str, work: Callable[[], object], limits: list[asyncio.Semaphore]
) -> tuple[Any, BaseException | None]:
    """Return the result and the error of a call. The limits are held until its thread is done."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[tuple[Any, BaseException | None]] = loop.create_future()
    held, while_quick = contextlib.ExitStack(), contextlib.ExitStack()

    def end(result: object, error: BaseException | None) -> None:
        held.close()
        _running[loop] -= 1
        if not ended.done():
            ended.set_result((result, error))

    def announce(result: object, error: BaseException | None) -> None:
        with contextlib.suppress(RuntimeError):  # The loop has ended.
            loop.call_soon_threadsafe(end, result, error)

    def run() -> Callable[[], None]:
        try:
            return functools.partial(announce, work(), None)
        except BaseException as error:
            return functools.partial(announce, None, error)

    try:
        for limit in (*limits, _limit(kind, THREADS_PER_KIND)):
            await limit.acquire()
            held.callback(limit.release)
        await (quick := _limit(kind, _QUICK_MAX)).acquire()
        held.enter_context(while_quick).callback(quick.release)
        held.callback(loop.call_later(_QUICK_SECS, while_quick.close).cancel)
        spare_threads.submit(run)
    except BaseException:
        held.close()
        raise
    _running[loop] = _running.get(loop, 0) + 1
    return await ended
