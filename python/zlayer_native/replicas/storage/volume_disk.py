"""Scans the named volumes on a worker's disk, for its reports."""

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Callable, Collection
from pathlib import Path

from zlayer_native.model.generated.session import DiskVolume
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead, Overdue
from zlayer_native.replicas.storage import volume_store
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

#: Seconds after which the next step reads the disk again: an administrator may have changed it.
_FRESH_SECS = 10.0
#: Seconds after which another thread takes over the remaining slots: a volume may be a dead mount.
_SLOT_SECS = 2.0

_log = get_logger("zlayer_native.replicas.volume_disk")


class VolumeDisk:
    """The copies of named volumes below the guard's `folder`. `wake` triggers a runner step.

    Attributes:
        copies: the result of the last scan.
        is_known: whether there has been a scan.
        receiving: the partial copies that streams are writing.
    """

    def __init__(self, folder: Path, wake: Callable[[], None]) -> None:
        self._folder, self._wake = folder, wake
        self.copies: list[DiskVolume] = []
        self.receiving: set[Path] = set()
        self.is_known = False
        #: `_slot_copies` has the volume copies found in each slot's folder, and `_reading` the slot
        #: folders that a thread is reading.
        self._slot_copies: dict[Path, list[DiskVolume]] = {}
        self._reading: set[Path] = set()
        self._fresh_until = 0.0
        self._sweeper: asyncio.Task[None] | None = None

    def note_change(self) -> None:
        """Have the disk read and reported again."""
        self._fresh_until = 0.0
        self._wake()

    @property
    def is_stale(self) -> bool:
        """Whether the disk may have changed since it was read."""
        return not self.is_known or time.monotonic() >= self._fresh_until

    async def refresh(self, starting: Collection[tuple[str, int]]) -> None:
        """Scan the disk. An unresponsive slot keeps the copies from its last scan."""
        self._fresh_until = time.monotonic() + _FRESH_SECS
        slots = await Bulkhead("").call("listing volumes", volume_store.slot_folders, self._folder)
        unread = deque(slot for slot in slots if slot not in self._reading)
        rubbish: list[Path] = []
        while unread:
            # Each hanging slot blocks one thread. Name the bulkhead after their number, so that
            # they don't use up the thread limit for the other slots.
            bulkhead = Bulkhead(f"beside {len(self._reading)} slots")
            with contextlib.suppress(Overdue):
                await bulkhead.call("reading volumes", self._read, unread, rubbish, secs=_SLOT_SECS)
        if not self.is_known and self._reading:
            # A slot that is still being read may have been started just before the deadline, so
            # give it time.
            await asyncio.sleep(_SLOT_SECS)
        for slot in {*self._slot_copies} - {*slots}:
            del self._slot_copies[slot]
        copies = [copy for slot in slots for copy in self._slot_copies.get(slot, ())]
        self.is_known = True
        # List the volumes of starting replicas first: those replicas wait for the report, which may
        # be truncated.
        self.copies = sorted(
            copies, key=lambda copy: (copy["service"], copy["slot"]) not in starting
        )
        if rubbish and (self._sweeper is None or self._sweeper.done()):
            self._sweeper = spawn(self._sweep(rubbish), "zlayer-volume-sweep")

    def _read(self, unread: deque[Path], rubbish: list[Path]) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self._reading.add(slot := unread.popleft())
                try:
                    self._slot_copies[slot] = volume_store.scan(self._folder, [slot])
                    rubbish += volume_store.rubbish(self._folder, self.receiving, [slot])
                finally:
                    self._reading.discard(slot)

    async def _sweep(self, rubbish: list[Path]) -> None:
        try:
            await Bulkhead("").call("deleting volumes", volume_store.sweep, rubbish, secs=BULK_SECS)
        except OSError as error:
            _log.warning("what is left of a volume can't be deleted", why=str(error))
