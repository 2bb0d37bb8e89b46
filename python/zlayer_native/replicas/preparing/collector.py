"""Cleans the cache in the background: soon after a change, and hourly."""

import asyncio
import contextlib
from collections.abc import Set as AbstractSet

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.preparing.cache import Cache
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted, spawn

#: Seconds from a change until the cache is cleaned, so that a start has the disk to itself.
_DELAY_SECS = 5.0
#: Seconds between cleanings when nothing changes: the first value applies while the cache is too
#: large, the second otherwise.
_OVER_SECS, _INTERVAL_SECS = 30.0, 3600.0

_log = get_logger(__name__)


class Collector:
    """Deletes what a cache no longer needs, and syncs its new entries."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache
        #: None until the runner has reported which replicas exist.
        self._fences: frozenset[int] | None = None
        self._due = asyncio.Event()
        self._is_over_limit = False
        self._working = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Record which replicas exist."""
        if fences != self._fences:
            self._fences = frozenset(fences)
            self.wake()
        if self._task is None:
            self._task = spawn(self._run(), "zlayer-cache")

    def add(self, fence: int) -> None:
        """Record a new replica, ahead of the runner's next `keep_only`."""
        if self._fences is not None:
            self._fences |= {fence}

    def wake(self) -> None:
        """Clean soon."""
        self._due.set()

    async def make_room(self) -> None:
        """Delete everything that is not in use, now."""
        await self._clean(is_disk_full=True)

    async def close(self) -> None:
        """Stop cleaning."""
        if (task := self._task) is not None:
            self._task = None
            task.cancel()
            await asyncio.wait({task})

    @restarted("cleaning the cache")
    async def _run(self) -> None:
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_OVER_SECS if self._is_over_limit else _INTERVAL_SECS):
                    await self._due.wait()
            await asyncio.sleep(_DELAY_SECS)
            self._due.clear()
            await self._clean(is_disk_full=False)

    async def _clean(self, *, is_disk_full: bool) -> None:
        cache = self._cache
        async with self._working:
            if self._fences is None:
                return
            try:
                cache.make_folders()
                await self._collect(is_disk_full=is_disk_full)
                # Measure uv's cache only now: it shares files with the entries, so its own size is
                # known only after the unused entries are deleted.
                if folders := cache.unmeasured():
                    sizes = await run_step("measure", {"folders": folders})
                    cache.uv_bytes.update(zip(folders, sizes, strict=True))
                    await self._collect(is_disk_full=is_disk_full)
                    self._is_over_limit |= bool(cache.unmeasured())
            except (Failure, OSError, ZLayerError) as error:
                _log.warning("the cache of artifacts can't be cleaned", why=str(error))

    async def _collect(self, *, is_disk_full: bool) -> None:
        cache = self._cache
        self._is_over_limit = cache.collect(self._fences or frozenset(), is_disk_full=is_disk_full)
        unsynced = {} if is_disk_full else cache.unsynced()
        if unsynced or any(cache.trash.iterdir()):
            await run_step("sweep", {"trash": cache.trash, "must_sync": bool(unsynced)})
            cache.mark_synced(unsynced)
