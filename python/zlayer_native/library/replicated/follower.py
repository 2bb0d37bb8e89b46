"""Feeds a copy from a watch, and lets other tasks wait for its progress."""

import asyncio
import contextlib
import os
import sys
import weakref
from collections.abc import Callable

from zlayer_native.errors import Closed, ForkedProcess
from zlayer_native.library.replicated.layout import Keys
from zlayer_native.library.replicated.reader import Reader
from zlayer_native.library.replicated.view import View
from zlayer_native.library.values.kv import KV
from zlayer_native.library.values.value_types import ChangeBatch, ValueChange
from zlayer_native.system.log import get_logger
from zlayer_native.system.process_bound import check_process

_log = get_logger("zlayer_native.replicated")
_running: weakref.WeakSet[Follower] = weakref.WeakSet()


class Follower:
    """Keeps the stored keys of an object, and its view, up to date.

    Attributes:
        stored: the object's keys, except `turns`.
        turns: the keys of the callers that wait for their turn.
        version: what `stored` holds.
        listings: how often the watch has started over, as it does after a restore.
        progress: how often `stored` has changed.
        changes: how often the state has changed.
        error: why the copy no longer follows the object.
    """

    def __init__(self, values: KV, keys: Keys, reader: Reader, view: View) -> None:
        self._values = values
        self._keys = keys
        self._reader = reader
        self._view = view
        self._process = os.getpid()
        self._loop = asyncio.get_running_loop()
        self._waiters: list[asyncio.Future[None]] = []
        #: The revision that the watch has reached.
        self._seen = 0
        self.stored: dict[str, ValueChange] = {}
        self.turns: dict[str, ValueChange] = {}
        self.version = reader.absent
        self.listings = self.progress = self.changes = 0
        self.error: Exception | None = None

    async def run(self) -> None:
        """Follow the object until the client is closed, the copy stops, or this is cancelled."""
        batches = self._values.watch_batches(self._keys.prefix)
        _running.add(self)
        try:
            async with contextlib.aclosing(batches):  # type: ignore[type-var]  # It has `aclose`.
                async for batch in batches:
                    self._follow(batch)
                    self._wake()
        except Exception as error:
            _log.error("a replicated object has stopped", name=self._keys.name, why=str(error))
            self._stop(error)
        finally:
            _running.discard(self)
            closed = f"this program has closed {self._keys.name}, or its cluster or client"
            self._stop(self.error or Closed(closed))
            self._wake()

    def _follow(self, batch: ChangeBatch) -> None:
        has_changed = batch.is_listing
        if batch.is_listing:
            self.stored = {}
            self.turns = {}
            self.listings += 1
        for change in batch.changes:
            entries = self.turns if change.key.startswith(self._keys.turns) else self.stored
            has_changed |= entries is self.stored
            if change.value is None:
                entries.pop(change.key, None)
            else:
                entries[change.key] = change
        if has_changed:
            version = self._reader.read(self.stored, self.version)
            if version.piece != self.version.piece:
                try:
                    self._view.show(version.piece)
                except ValueError as error:
                    raise self._reader.mismatch(error) from None
                self.changes += 1
            self.version = version
            self.progress += 1
        self._seen = batch.revision

    def _stop(self, error: Exception) -> None:
        self.error = error
        self._view.stop(error)

    def _wake(self) -> None:
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    def check_running(self) -> None:
        """Raise the error that has stopped the copy, or `Closed`."""
        if self.error is not None:
            raise self.error.with_traceback(None)

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait until a condition on the copy holds; raises as `check_running`."""
        while not condition():
            self.check_running()
            check_process(self._process)
            waiter = self._loop.create_future()
            self._waiters.append(waiter)
            try:
                await waiter
            except asyncio.CancelledError:
                with contextlib.suppress(ValueError):
                    self._waiters.remove(waiter)
                raise

    async def until_progress(self, progress: int) -> None:
        """Wait until `progress` is another than the given one."""
        await self.until(lambda: self.progress != progress)

    async def reach(self, revision: int, listings: int) -> None:
        """Wait until the watch has passed a write, which was sent at the given `listings`."""
        await self.until(lambda: self._seen >= revision or self.listings != listings)
        if self._seen < revision:  # The write may have been lost in a recovery of the cluster.
            await self.sync()

    async def sync(self) -> None:
        """Wait until the copy has every commit that is stored now."""
        self.check_running()
        # Format 1 keeps its calls next to the head.
        log = await self._values.snapshot(self._keys.log)
        newest = max((entry.revision for entry in log.items), default=0)
        # A later revision of the head proves nothing: it may be from before a restore.
        await self.until(lambda: self._newest_in_log() == newest or self._seen >= log.revision)
        self.check_running()

    def _newest_in_log(self) -> int:
        entries = (entry for key, entry in self.stored.items() if key.startswith(self._keys.log))
        return max((entry.revision for entry in entries), default=0)


def _stop_inherited_copies() -> None:
    """Keep a forked child from reading a state that nothing updates."""
    for follower in list(_running):
        name = follower._keys.name
        follower._stop(
            ForkedProcess(f"this copy of {name} belongs to the parent: open one after the fork")
        )


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_stop_inherited_copies)
