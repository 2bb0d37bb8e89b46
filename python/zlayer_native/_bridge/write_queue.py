"""Batches writes of values, so that they reach the core once for each turn of the event loop."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence

from zlayer_native._bridge.completions import Completions
from zlayer_native.errors import CoreError
from zlayer_native.model.values import ValueWrite

#: Passes writes to the core by ticket, with their timeout in milliseconds; returns the invalid
#: ones, each with the reason.
type Send = Callable[[list[tuple[int, ValueWrite]], int | None], Sequence[tuple[int, str]]]


class WriteQueue:
    """Batches the writes of one event loop iteration. A lone write is sent immediately."""

    def __init__(self, send: Send, completions: Completions) -> None:
        self._send = send
        self._completions = completions
        self._loop = asyncio.get_running_loop()
        self._queued: list[tuple[int, ValueWrite]] = []
        #: The timeout of all queued writes.
        self._timeout_ms: int | None = None
        self._in_flight = 0
        #: Whether the last batch had a single write. Checking `_in_flight` is not enough:
        #: concurrent writers resume in the same turn, and the first of them finds nothing in
        #: flight.
        self._was_alone = True

    async def write(self, write: ValueWrite, timeout_ms: int | None = None) -> int:
        """Perform a write and return its revision. Cancelling the call does not undo the write."""
        ticket, future = self._completions.open_in_owner()
        if timeout_ms != self._timeout_ms:
            self._change_timeout(timeout_ms)
        self._queued.append((ticket, write))
        self._in_flight += 1
        try:
            if self._was_alone and self._in_flight == 1:
                self.flush()
            elif len(self._queued) == 1:
                self._loop.call_soon(self.flush)
            revision: int = await future
            return revision
        finally:
            self._in_flight -= 1
            self._completions.discard(ticket)

    async def write_many(
        self, writes: Sequence[ValueWrite], timeout_ms: int | None = None
    ) -> list[int | BaseException]:
        """Perform independent writes, without a task for each; return each revision or error."""
        calls = self._completions.open_many(len(writes))
        if timeout_ms != self._timeout_ms:
            self._change_timeout(timeout_ms)
        self._queued += zip(calls, writes, strict=True)
        self._in_flight += len(calls)
        try:
            self.flush()
            for future in calls.values():
                if not future.done():
                    with contextlib.suppress(Exception):
                        await future
            return [future.exception() or future.result() for future in calls.values()]
        finally:
            self._in_flight -= len(calls)
            for ticket in calls:
                self._completions.discard(ticket)

    def _change_timeout(self, timeout_ms: int | None) -> None:
        self.flush()
        self._timeout_ms = timeout_ms

    def flush(self) -> None:
        """Pass the queued writes to the core."""
        if not self._queued:
            return
        writes, self._queued = self._queued, []
        self._was_alone = self._in_flight <= 1
        try:
            unreadable = self._send(writes, self._timeout_ms)
        except Exception as error:  # For example in a forked child. Every caller gets the error.
            for ticket, _ in writes:
                self._completions.fail(ticket, error)
        else:
            for ticket, reason in unreadable:
                self._completions.fail(ticket, CoreError(f"request: {reason}"))
