"""Batches writes of values, so that they reach the core once for each turn of the event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import TypeAlias

from zlayer_native._bridge.completions import Completions
from zlayer_native.errors import CoreError
from zlayer_native.model.values import ValueWrite

#: Passes writes to the core by ticket; returns the invalid ones, each with the reason.
Send: TypeAlias = Callable[[list[tuple[int, ValueWrite]]], Sequence[tuple[int, str]]]


class WriteQueue:
    """Batches the writes of one event loop iteration. A lone write is sent immediately."""

    def __init__(self, send: Send, completions: Completions) -> None:
        self._send = send
        self._completions = completions
        self._loop = asyncio.get_running_loop()
        self._queued: list[tuple[int, ValueWrite]] = []
        self._in_flight = 0
        #: Whether the last batch had a single write. Checking `_in_flight` is not enough:
        #: concurrent writers resume in the same turn, and the first of them finds nothing in
        #: flight.
        self._was_alone = True

    async def write(self, write: ValueWrite) -> int:
        """Perform a write and return its revision. Cancelling the call does not undo the write."""
        ticket, future = self._completions.open_in_owner()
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

    async def write_many(self, writes: Sequence[ValueWrite]) -> list[int]:
        """Perform independent writes, without a task for each, and return their revisions.

        The first error is raised once all writes have finished.
        """
        calls = self._completions.open_many(len(writes))
        self._queued += zip(calls, writes, strict=True)
        self._in_flight += len(calls)
        try:
            self.flush()
            for future in calls.values():
                if not future.done():
                    with contextlib.suppress(Exception):
                        await future
            return [future.result() for future in calls.values()]
        finally:
            self._in_flight -= len(calls)
            for ticket in calls:
                self._completions.discard(ticket)

    def flush(self) -> None:
        """Pass the queued writes to the core."""
        if not self._queued:
            return
        writes, self._queued = self._queued, []
        self._was_alone = self._in_flight <= 1
        try:
            unreadable = self._send(writes)
        except Exception as error:  # For example in a forked child. Every caller gets the error.
            for ticket, _ in writes:
                self._completions.fail(ticket, error)
        else:
            for ticket, reason in unreadable:
                self._completions.fail(ticket, CoreError(f"request: {reason}"))
