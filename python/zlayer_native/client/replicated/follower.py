"""Feeds a copy from a watch, and lets other tasks wait for its progress."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import weakref
from collections.abc import Callable

from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.replicated.model import Replicated, show_error, show_state
from zlayer_native.client.replicated.replay import Replay
from zlayer_native.errors import Closed, ForkedProcess
from zlayer_native.system.log import get_logger
from zlayer_native.system.process_bound import check_process

_log = get_logger("zlayer_native.replicated")
_running: weakref.WeakSet[Follower] = weakref.WeakSet()


class Follower:
    """Keeps `view`, the instance that the program reads, up to date."""

    def __init__(self, values: KV, replay: Replay, view: Replicated) -> None:
        self._values = values
        self._replay = replay
        self._view = view
        self._process = os.getpid()
        self._loop = asyncio.get_running_loop()
        self._waiters: list[asyncio.Future[None]] = []
        #: Why the copy no longer follows the object.
        self.error: Exception | None = None

    async def run(self) -> None:
        """Follow the object until the client is closed, the copy stops, or this is cancelled."""
        replay = self._replay
        batches = self._values.watch_batches(replay.keys.prefix)
        _running.add(self)
        try:
            async with contextlib.aclosing(batches):  # type: ignore[type-var]  # It has `aclose`.
                async for batch in batches:
                    replay.follow(batch)
                    show_state(self._view, replay.state)
                    self._wake()
        except Exception as error:
            _log.error("a replicated object has stopped", name=replay.keys.name, why=str(error))
            self._stop(error)
        finally:
            _running.discard(self)
            self.error = self.error or Closed(
                f"this program has closed {replay.keys.name}, or its cluster or client"
            )
            self._wake()

    def _stop(self, error: Exception) -> None:
        self.error = error
        show_error(self._view, error)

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

    async def reach(self, revision: int, loads: int) -> None:
        """Wait until the watch has passed a write, which was sent at the given `Replay.loads`.

        Another load also ends the wait: the write may have been lost in a recovery of the cluster.
        """
        replay = self._replay
        await self.until(lambda: replay.seen >= revision or replay.loads != loads)

    async def sync(self) -> None:
        """Wait until the copy has every command that is stored now."""
        self.check_running()
        replay = self._replay
        log = await self._values.snapshot(replay.keys.log)
        newest = max((entry.revision for entry in log.items), default=0)
        # A higher position proves nothing: it may be from before a restore of the cluster.
        await self.until(lambda: replay.position == newest or replay.seen >= log.revision)
        self.check_running()


def _stop_inherited_copies() -> None:
    """Keep a forked child from reading a state that nothing updates."""
    for follower in list(_running):
        name = follower._replay.keys.name
        follower._stop(
            ForkedProcess(f"this copy of {name} belongs to the parent: open one after the fork")
        )


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_stop_inherited_copies)
