"""The state of a mirror: a local copy of the values with a prefix, which follows a watch."""

import asyncio
import contextlib
import os
import sys
import time
import weakref

from zlayer_native.errors import PASSING, Closed, ForkedProcess, ZLayerError
from zlayer_native.library.values.leader_contact import LeaderContact, leader_contact
from zlayer_native.library.values.mirrored_dict import MirroredDict
from zlayer_native.library.values.value_watch import whole_batches
from zlayer_native.model.coordination import Values
from zlayer_native.model.values import WatchPart
from zlayer_native.system.supervision import start

#: Seconds before a watch that could not begin is tried again.
_RETRY_SECS = 0.2

_running: weakref.WeakSet[LocalCopy] = weakref.WeakSet()


class LocalCopy:
    """Loads the values with a prefix, and applies their changes. Any thread may read them.

    Attributes:
        prefix: prefix of the keys.
        revision: revision up to which `values` has all changes.
    """

    def __init__(self, core: Values, prefix: str) -> None:
        self._core = core
        self.prefix = prefix
        #: The values, or the reason why the copy is not running.
        self._values: MirroredDict | Exception = ZLayerError(
            f"the mirror of {prefix!r} is not loaded: use it in a `with` block"
        )
        self.revision = 0
        self._contact: LeaderContact | None = None
        self._task: asyncio.Task[None] | None = None
        self._has_ended = False
        #: Set when the values change, and replaced once a waiter has seen that.
        self._changed = asyncio.Event()

    @property
    def values(self) -> MirroredDict:
        """The values. Raises the reason if the copy is not running."""
        values = self._values
        if isinstance(values, Exception):
            raise values.with_traceback(None)
        return values

    @property
    def is_connected(self) -> bool:
        """Whether the copy has recently been in contact with the leader."""
        return self.is_running and self._contact is not None and self._contact.is_connected

    @property
    def is_running(self) -> bool:
        """Whether the copy is loaded, and has not ended."""
        return isinstance(self._values, MirroredDict)

    async def load(self) -> None:
        """Start following the values, and wait until they are loaded."""
        if self._task is not None or self._has_ended:
            raise ZLayerError(f"the mirror of {self.prefix!r} was already used: create another one")
        _running.add(self)
        self._task = start(self._run(), f"mirror of {self.prefix}")
        try:
            await self._wait_until_changed()
        except BaseException:
            await self.close()
            raise

    async def wait_for_change(self, timeout: float | None) -> bool:
        """Wait for a change that no earlier call has reported; return False on timeout."""
        self._check_running()
        try:
            async with asyncio.timeout(timeout) as limit:
                await self._wait_until_changed()
        except TimeoutError:
            if not limit.expired():
                raise
            return False
        return True

    async def _wait_until_changed(self) -> None:
        changed = self._changed
        await changed.wait()
        self._check_running()
        if self._changed is changed:
            self._changed = asyncio.Event()

    def _check_running(self) -> None:
        if isinstance(self._values, Exception):
            raise self._values.with_traceback(None)

    async def close(self) -> None:
        """End the watch; look-ups and waits then raise `Closed`."""
        self._stop(self._closed())
        if self._task is not None:
            await asyncio.wait([self._task])

    def _stop(self, error: Exception) -> None:
        self._end(error)
        if self._task is not None:
            self._task.cancel()

    def _closed(self) -> Closed:
        return Closed(f"the mirror of {self.prefix!r} is closed", is_meanwhile=True)

    def _end(self, error: Exception) -> None:
        if not self._has_ended:
            self._make_unavailable(error)
            self._changed.set()

    def _make_unavailable(self, error: Exception) -> None:
        self._has_ended = True
        self._values = error
        _running.discard(self)

    async def _run(self) -> None:
        try:
            with leader_contact(self._core, self.prefix, self._stop) as contact:
                self._contact = contact
                await self._follow(contact)
        except Exception as error:
            self._end(error)
        finally:
            self._end(self._closed())

    async def _follow(self, contact: LeaderContact) -> None:
        while True:
            with contextlib.suppress(*PASSING):
                batches = whole_batches(self._core, self.prefix, after=0)
                async with contextlib.aclosing(batches):
                    async for batch in batches:
                        if not self.is_running:  # The first listing is a linearizable read.
                            contact.confirm(time.monotonic())
                        self._apply(batch)
            await asyncio.sleep(_RETRY_SECS)

    def _apply(self, batch: WatchPart) -> None:
        if self._has_ended:
            return
        if not batch.reset:
            if batch.changes:
                self.values.apply(batch.changes)
                self._changed.set()
        else:
            listed = {key: value for key, value, _ in batch.changes if value is not None}
            if not self.is_running:
                self._values = MirroredDict(listed)
                self._changed.set()
            elif self.values.replace(listed):
                self._changed.set()
        self.revision = batch.revision


def _end_inherited_copies() -> None:
    """Keep a forked child from serving values that nothing updates."""
    for copy in list(_running):
        message = f"the mirror of {copy.prefix!r} belongs to the parent: open one after the fork"
        copy._make_unavailable(ForkedProcess(message))


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_end_inherited_copies)
