"""Pending calls of the core, matched with their responses by ticket."""

import asyncio
import itertools
import json
import os
from collections.abc import Callable, Iterable
from typing import Any

from zlayer_native._bridge.errors import error_of
from zlayer_native.errors import Closed, CoreStopped, NoLeader, OutcomeUnknown, ZLayerError
from zlayer_native.system.process_bound import check_process

#: Unlike `json.loads`, this detects no encoding and skips no white space: the core needs neither.
_decode = json.JSONDecoder().raw_decode

#: A ticket, and the outcome or the error as JSON. An outcome is JSON in `bytes`, or an object.
Completion = tuple[int, object, str | None]


class Completions:
    """The futures of the calls in flight. Bound to the event loop that creates it.

    Args:
        subject: the core's name in the error after it has stopped, such as `server 2`.
        is_closing: whether the program is closing the core, possibly from another thread.
    """

    def __init__(self, subject: str, is_closing: Callable[[], bool] = lambda: False) -> None:
        self._subject = subject
        self._is_closing = is_closing
        self._loop = asyncio.get_running_loop()
        self._process = os.getpid()
        self._tickets = itertools.count(1)
        self._pending: dict[int, asyncio.Future[Any]] = {}
        #: For each lock that is held or waited for, by the ticket that reports its end.
        self._lock_ends: dict[int, asyncio.Future[str | None]] = {}
        self._closed = False
        #: Names the server, for the errors of calls that it did not answer.
        self.describe_server: Callable[[], str] | None = None
        #: Whether responses that are still missing will never arrive.
        self.has_failed_pending = False

    def open(self) -> tuple[int, asyncio.Future[Any]]:
        """Create a ticket, and the future of its response.

        Raises:
            CoreStopped: `close` was called.
            ForkedProcess: this is a forked child.
            ZLayerError: the caller is on another event loop, where no response would arrive.
        """
        self._check_caller()
        return self._open()

    def _check_caller(self) -> None:
        self.check_open()
        loop = asyncio.get_running_loop()
        if loop is not self._loop:
            raise ZLayerError(
                "this object was opened on another event loop and works only there: open a new"
                " one on this loop, or use zlayer_native.blocking, which works in any thread and"
                " loop"
            )

    def open_in_owner(self) -> tuple[int, asyncio.Future[Any]]:
        """As `open`, without the `getpid` call, for callers whose core detects a fork itself."""
        if self._closed or asyncio.get_running_loop() is not self._loop:
            return self.open()
        return self._open()

    def open_many(self, count: int) -> dict[int, asyncio.Future[Any]]:
        """As `open`, for several calls; return their futures by ticket."""
        self._check_caller()
        create = self._loop.create_future
        calls = {ticket: create() for ticket in itertools.islice(self._tickets, count)}
        self._pending |= calls
        return calls

    def _open(self) -> tuple[int, asyncio.Future[Any]]:
        ticket = next(self._tickets)
        future: asyncio.Future[Any] = self._loop.create_future()
        self._pending[ticket] = future
        return ticket, future

    def new_ticket(self) -> int:
        """Make a ticket without a future, for any thread. Raises `Closed` after `close`."""
        if self._closed:
            self.check_open()
        return next(self._tickets)

    def open_lock_end(self) -> tuple[int, asyncio.Future[str | None]]:
        """Create the ticket that reports the end of a lock, in any thread; raises as `new_ticket`.

        Its future gets the reason why the lock was lost, or None after a release.
        """
        ticket = self.new_ticket()
        ended = self._lock_ends[ticket] = self._loop.create_future()
        return ticket, ended

    @property
    def has_locks(self) -> bool:
        """Whether a lock is held or waited for."""
        return bool(self._lock_ends)

    def discard_lock_end(self, ticket: int) -> None:
        """Forget the end of a lock, in any thread; its future never completes."""
        self._lock_ends.pop(ticket, None)

    def check_open(self) -> None:
        """Raise `Closed` after `close`, and `ForkedProcess` in a forked child."""
        check_process(self._process)
        if self._closed:
            raise Closed

    @property
    def state(self) -> str:
        """`open`, `closed`, or the owning process; for `repr`."""
        if os.getpid() != self._process:
            return f"of process {self._process}"
        return "closed" if self._closed else "open"

    @property
    def is_closed(self) -> bool:
        """Whether `close` was called."""
        return self._closed

    def discard(self, ticket: int) -> None:
        """Forget a ticket; its response will be dropped."""
        self._pending.pop(ticket, None)

    def resolve(self, completions: Iterable[Completion]) -> None:
        """Complete the futures with their outcomes or errors."""
        for completion in completions:
            future = self._pending.get(completion[0])
            if future is None:
                self._end_lock(completion)
            elif not future.done():
                try:
                    future.set_result(self.result(completion))
                except ZLayerError as error:
                    _fail(future, error.with_traceback(None))

    def _end_lock(self, completion: Completion) -> None:
        ended = self._lock_ends.pop(completion[0], None)
        if ended is not None and not ended.done():
            try:
                ended.set_result(self.result(completion)["lost"])
            except CoreStopped as error:
                ended.set_result(str(error))

    def result(self, completion: Completion) -> Any:
        """Return a completion's outcome, or raise its error."""
        _, outcome, error = completion
        if outcome is not None:
            return _decode(outcome.decode())[0] if type(outcome) is bytes else outcome
        failure = error_of(json.loads(error or "{}"))
        if self.describe_server and isinstance(failure, NoLeader | OutcomeUnknown):
            failure.args = (f"{failure}; {self.describe_server()}",)
        raise self._stopped(failure) if isinstance(failure, CoreStopped) else failure

    def _stopped(self, error: CoreStopped) -> CoreStopped:
        # The core's error says neither which core stopped, nor whether the program closed it.
        if self._closed or self._is_closing():
            return Closed(is_meanwhile=True)
        return CoreStopped(f"{self._subject}: {error}")

    def fail(self, ticket: int, error: Exception) -> None:
        """Fail one call, unless it has finished."""
        future = self._pending.get(ticket)
        if future is not None and not future.done():
            _fail(future, error)

    def close(self) -> None:
        """Reject new calls; calls in flight may still complete."""
        self._closed = True

    def fail_pending(self) -> None:
        """Fail every call that has no response yet."""
        self.has_failed_pending = True
        for future in self._pending.values():
            if not future.done():
                _fail(future, Closed(is_meanwhile=True))
        lock_ends, self._lock_ends = self._lock_ends, {}
        for ended in [*lock_ends.values()]:
            if not ended.done():
                ended.set_result(str(Closed(is_meanwhile=True)))


def _fail(future: asyncio.Future[Any], error: Exception) -> None:
    """Set the error and mark it as retrieved, because a cancelled caller never reads it."""
    future.set_exception(error)
    future.exception()
