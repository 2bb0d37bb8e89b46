"""What a worker reports of the named volumes on its disk."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection
from pathlib import Path

from zlayer_native.model.generated.session import DiskVolume
from zlayer_native.replicas.storage import volume_store
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

#: Seconds after which the next step reads the disk again: an administrator may have changed it.
_FRESH_SECS = 10.0

_log = get_logger("zlayer_native.replicas.volume_disk")


class VolumeDisk:
    """The copies of named volumes below the guard's `folder`. `wake` asks for the runner's step.

    Attributes:
        copies: as they were last read.
        receiving: the partial copies that streams are writing.
    """

    def __init__(self, folder: Path, wake: Callable[[], None]) -> None:
        self._folder, self._wake = folder, wake
        self.copies: list[DiskVolume] = []
        self.receiving: set[Path] = set()
        self._fresh_until = 0.0
        self._sweeper: asyncio.Task[None] | None = None

    def note_change(self) -> None:
        """Have the disk read and reported again."""
        self._fresh_until = 0.0
        self._wake()

    async def refresh(self, starting: Collection[tuple[str, int]]) -> None:
        """Read the disk if it may have changed, as it does for the slots that are `starting`."""
        if not starting and time.monotonic() < self._fresh_until:
            return
        self._fresh_until = time.monotonic() + _FRESH_SECS
        copies, rubbish = await asyncio.to_thread(self._read)
        # A report may be cut, and these slots wait for it.
        self.copies = sorted(copies, key=lambda one: (one["service"], one["slot"]) not in starting)
        if rubbish and (self._sweeper is None or self._sweeper.done()):
            self._sweeper = spawn(self._sweep(rubbish), "zlayer-volume-sweep")

    def _read(self) -> tuple[list[DiskVolume], list[Path]]:
        return volume_store.scan(self._folder), volume_store.rubbish(self._folder, self.receiving)

    async def _sweep(self, rubbish: list[Path]) -> None:
        try:
            await asyncio.to_thread(volume_store.sweep, rubbish)
        except OSError as error:
            _log.warning("what is left of a volume can't be deleted", why=str(error))
