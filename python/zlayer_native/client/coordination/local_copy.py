"""The state of a mirror: a local copy of the values with a prefix, which follows a watch."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import time
import weakref
from collections.abc import Iterator, Mapping
from typing import NoReturn

from zlayer_native.client.coordination.value_watch import whole_batches
from zlayer_native.errors import PASSING, Closed, ForkedProcess, ZLayerError
from zlayer_native.model.coordination import Values
from zlayer_native.model.limits import KEY_BYTES_MAX
from zlayer_native.model.values import WatchPart
from zlayer_native.system.supervision import first_of, start
from zlayer_native.system.time_limits import time_limit

#: Seconds between the reads that confirm contact with the leader. A silent watch proves nothing,
#: because its server may be paused or cut off.
_CONFIRM_SECS = 1.0
#: Seconds for which a confirmation counts, from when its read was sent.
_CONNECTED_SECS = 3.0
#: Seconds before a watch that could not begin is tried again.
_RETRY_SECS = 0.2

_running: weakref.WeakSet[LocalCopy] = weakref.WeakSet()


class _Unavailable(Mapping[str, bytes]):
    """Stands in for the values of a copy that is not running, so that look-ups need no check."""

    def __init__(self, error: Exception) -> None:
        self._error = error

    def fail(self) -> NoReturn:
        """Raise the reason why the copy is not running."""
        raise self._error.with_traceback(None)

    def __getitem__(self, key: str) -> bytes:
        self.fail()

    def __iter__(self) -> Iterator[str]:
        self.fail()

    def __len__(self) -> int:
        self.fail()


class LocalCopy:
    """Loads the values with a prefix, and applies their changes. Any thread may read them.

    Attributes:
        prefix: prefix of the keys.
        values: replaced whole and never modified, so that readers see only whole transactions.
        revision: revision up to which `values` has all changes.
    """

    def __init__(self, core: Values, prefix: str) -> None:
        self._core = core
        self.prefix = prefix
        self.values: Mapping[str, bytes] = _Unavailable(
            ZLayerError(f"the mirror of {prefix!r} is not loaded: use it in a `with` block")
        )
        self.revision = 0
        self._connected_until = 0.0
        self._task: asyncio.Task[None] | None = None
        self._has_ended = False
        #: Set when `values` is replaced, and replaced itself once a waiter has seen that.
        self._replaced = asyncio.Event()

    @property
    def is_connected(self) -> bool:
        """Whether the copy has recently been in contact with the leader."""
        return time.monotonic() < self._connected_until

    @property
    def is_running(self) -> bool:
        """Whether the copy is loaded, and has not ended."""
        return not isinstance(self.values, _Unavailable)

    async def load(self) -> None:
        """Start following the values, and wait until they are loaded."""
        if self._task is not None or self._has_ended:
            raise ZLayerError(f"the mirror of {self.prefix!r} was already used: create another one")
        _running.add(self)
        self._task = start(self._run(), f"mirror of {self.prefix}")
        try:
            await self._wait_until_replaced()
        except BaseException:
            await self.close()
            raise

    async def wait_for_change(self, timeout: float | None) -> bool:
        """Wait for a change that no earlier call has reported; return False on timeout."""
        self._check_running()
        try:
            async with time_limit(timeout) as limit:
                await self._wait_until_replaced()
        except TimeoutError:
            if not limit.expired():
                raise
            return False
        return True

    async def _wait_until_replaced(self) -> None:
        replaced = self._replaced
        await replaced.wait()
        self._check_running()
        if self._replaced is replaced:
            self._replaced = asyncio.Event()

    def _check_running(self) -> None:
        if isinstance(self.values, _Unavailable):
            self.values.fail()

    async def close(self) -> None:
        """End the watch; look-ups and waits then raise `Closed`."""
        self._end(self._closed())
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    def _closed(self) -> Closed:
        return Closed(f"the mirror of {self.prefix!r} is closed", is_meanwhile=True)

    def _end(self, error: Exception) -> None:
        if not self._has_ended:
            self._make_unavailable(error)
            self._replaced.set()

    def _make_unavailable(self, error: Exception) -> None:
        self._has_ended, self._connected_until = True, 0.0
        self.values = _Unavailable(error)
        _running.discard(self)

    async def _run(self) -> None:
        try:
            await first_of(self._follow(), self._confirm_contact())
        except Exception as error:
            self._end(error)
        finally:
            self._end(self._closed())

    async def _follow(self) -> None:
        while True:
            with contextlib.suppress(*PASSING):
                batches = whole_batches(self._core, self.prefix, after=0)
                async with contextlib.aclosing(batches):
                    async for batch in batches:
                        self._apply(batch)
            await asyncio.sleep(_RETRY_SECS)

    def _apply(self, batch: WatchPart) -> None:
        if self._has_ended:
            return
        if not self.is_running:  # The first listing is a linearizable read.
            self._connected_until = time.monotonic() + _CONNECTED_SECS
        if batch.reset or batch.changes:
            values = {} if batch.reset else dict(self.values)
            for key, value, _ in batch.changes:
                if value is None:
                    values.pop(key, None)
                else:
                    values[key] = value
            if not (batch.reset and self.is_running and values == self.values):
                self.values = values
                self._replaced.set()
        self.revision = batch.revision

    async def _confirm_contact(self) -> None:
        key = f"{self.prefix}-"[:KEY_BYTES_MAX]  # Any key that the grant covers will do.
        while True:
            await asyncio.sleep(_CONFIRM_SECS)
            sent = time.monotonic()
            with contextlib.suppress(ZLayerError):  # The watch reports the errors that last.
                await self._core.read_value(key, stale=False)
                if self.is_running:
                    self._connected_until = max(self._connected_until, sent + _CONNECTED_SECS)


def _end_inherited_copies() -> None:
    """Keep a forked child from serving values that nothing updates."""
    for copy in list(_running):
        message = f"the mirror of {copy.prefix!r} belongs to the parent: open one after the fork"
        copy._make_unavailable(ForkedProcess(message))


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_end_inherited_copies)
