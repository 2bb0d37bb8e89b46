"""Keeps the values with `bound=True` of a live process, which an outage makes the servers delete.

A value that was written without a TTL, condition or fence is written again if its key is absent.
Any other loss is reported by the next write of that key.
"""

import asyncio
import contextlib
import json
import threading
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from zlayer_native.errors import (
    PASSING,
    BindingEnded,
    CoreStopped,
    NoLeader,
    Overloaded,
    Refused,
    RevisionMismatch,
    WorkerRemoved,
)
from zlayer_native.model.coordination import Values
from zlayer_native.model.generated.coordination import Binding
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted

#: Seconds between checks of the lease, and between attempts to write a value again.
_CHECK_SECS = 1.0
#: The errors after which a write has certainly changed nothing.
_NOT_WRITTEN = (Refused, NoLeader, Overloaded)


_log = get_logger("zlayer_native.bound_values")


@dataclass(frozen=True, eq=False)
class Lease:
    """One unbroken period in which the servers know that this process lives.

    Attributes:
        binding: what values are bound to.
        has_lapsed: whether the period has ended by this process's clock; for any thread.
    """

    binding: Binding
    has_lapsed: Callable[[], bool]

    @property
    def can_resume(self) -> bool:
        """Whether the servers may keep the values after a lapse. A lock that lapsed is given up."""
        return "node" in self.binding


@dataclass
class BoundValue:
    """A value that this process has written with `bound=True`.

    Attributes:
        content: the value.
        lease: what it is bound to.
        may_rewrite: its write had no TTL, condition or fence.
        revision: revision of that write; None if its outcome is unknown.
        is_lost: it is gone, or about to be deleted, and the program has not been told.
        writes_in_flight: number of the program's writes of its key that have not returned.
    """

    content: bytes
    lease: Lease
    may_rewrite: bool
    revision: int | None = None
    is_lost: bool = False
    writes_in_flight: int = 0


class BoundValues:
    """The bound values of one client, worker or cluster, whose threads and loops share it."""

    def __init__(self) -> None:
        self._values: dict[str, BoundValue] = {}
        # Reentrant, because a signal handler may write too.
        self._lock = threading.RLock()

    def clear(self) -> None:
        """Forget all values."""
        with self._lock:
            self._values.clear()

    def keys_with_prefix(self, prefix: str) -> list[str]:
        """Return the keys of the bound values that begin with `prefix`."""
        return [key for key in self._values.copy() if key.startswith(prefix)]

    async def put(
        self, core: Values, key: str, value: BoundValue, write: Callable[[], Awaitable[int]]
    ) -> int:
        """Carry out the write of a bound value, and remember it. Raises as `overwrite`."""

        async def write_and_record() -> int:
            value.revision = await write()
            return value.revision

        return await self._replace(core, [key], write_and_record, {key: value})

    def overwrite[T](
        self, core: Values, keys: Iterable[str], write: Callable[[], Awaitable[T]]
    ) -> Awaitable[T]:
        """Carry out any other write, after which its keys are not bound to this process.

        Raises:
            BindingEnded: the bound value of one of the keys was lost; nothing was written.
        """
        return self._replace(core, keys, write, {}) if self._values else write()

    async def _replace[T](
        self,
        core: Values,
        keys: Iterable[str],
        write: Callable[[], Awaitable[T]],
        successors: dict[str, BoundValue],
    ) -> T:
        with self._lock:
            replaced = {key: self._values[key] for key in keys if key in self._values}
            for value in replaced.values():
                value.writes_in_flight += 1
        is_replaced = False
        try:
            await self._report_losses(core, replaced)
            is_replaced = True  # Also if the outcome stays unknown.
            return await write()
        except _NOT_WRITTEN:
            is_replaced = False
            raise
        finally:
            with self._lock:
                for value in replaced.values():
                    value.writes_in_flight -= 1
                if is_replaced:
                    self._forget(replaced)
                    self._values.update(successors)

    async def _report_losses(self, core: Values, values: dict[str, BoundValue]) -> None:
        lost = {
            key: value
            for key, value in values.items()
            if value.is_lost
            or (value.lease.has_lapsed() and await _own_revision(core, key, value) is None)
        }
        if lost:
            self._forget(lost)
            others = f", and so were {len(lost) - 1} more" if len(lost) > 1 else ""
            raise BindingEnded(
                f"the value of {min(lost)} with bound=True was lost while this process had no"
                f" contact with the servers{others}; nothing was written: read the key, and write"
                " again if that is still right",
                code="binding_ended",
            )

    def _forget(self, values: dict[str, BoundValue]) -> None:
        with self._lock:
            for key, value in values.items():
                if self._values.get(key) is value:
                    del self._values[key]

    @restarted("keeping bound values")
    async def keep(self, core: Values, current_lease: Callable[[], Awaitable[Lease]]) -> None:
        """Bind the values to the current lease whenever theirs has lapsed, until cancelled."""
        while True:
            await asyncio.sleep(_CHECK_SECS)
            try:
                with contextlib.suppress(*PASSING):
                    await self.recover(core, current_lease)
            except WorkerRemoved:
                return  # Every call of the program raises this too.

    async def recover(self, core: Values, current_lease: Callable[[], Awaitable[Lease]]) -> None:
        """Make one attempt for each value whose lease has lapsed."""
        values = {key: value for key, value in self._values.copy().items() if not value.is_lost}
        leases = {value.lease for value in values.values()}
        if not (lapsed := {lease for lease in leases if lease.has_lapsed()}):
            return
        lease = await current_lease()
        for key, value in values.items():
            if value.lease in lapsed and not lease.has_lapsed():
                try:
                    await self._rebind(core, key, value, lease)
                except RevisionMismatch, BindingEnded:
                    continue  # The key has just changed, or the node is not back yet.
                except Refused as error:
                    _mark_lost(key, value, str(error))

    async def _rebind(self, core: Values, key: str, value: BoundValue, lease: Lease) -> None:
        revision = await _own_revision(core, key, value)
        if not self._is_current(key, value):
            return
        if revision is None:
            reason = "another process has written the key"
            _mark_lost(
                key, value, reason if value.may_rewrite else "it had a TTL, condition or fence"
            )
        elif revision and lease.can_resume:
            # Unlike a read, this is ordered after an end of the lease that is already proposed.
            await core.transact([], [(key, revision)])
            value.lease, value.revision = lease, revision
        else:
            await self._write_again(core, key, value, lease, revision)

    async def _write_again(
        self, core: Values, key: str, value: BoundValue, lease: Lease, if_revision: int
    ) -> None:
        before, value.revision = value.revision, None
        write = (key, value.content, json.dumps(lease.binding))
        try:
            revision = await core.transact([write], [(key, if_revision)])
        except (*_NOT_WRITTEN, CoreStopped):
            value.revision = before
            raise
        with self._lock:
            if self._is_current(key, value):
                value.lease, value.revision = lease, revision
                _log.info("wrote a bound value again after an outage", key=key)
                return
        # The program has written the key meanwhile, and its deletion may have come first.
        await core.delete_value(key, revision)

    def _is_current(self, key: str, value: BoundValue) -> bool:
        return self._values.get(key) is value and not value.writes_in_flight


async def _own_revision(core: Values, key: str, value: BoundValue) -> int | None:
    """Return the revision at which a value can be kept after a lapse, or None if it is lost.

    The revision is 0 if the key is absent.
    """
    if not (value.may_rewrite or value.lease.can_resume):
        return None
    known = value.revision
    stored = await core.read_value(key, stale=False)
    if stored is None:
        return 0 if value.may_rewrite else None
    # The value may have been written again during the read.
    revisions = (known, value.revision)
    is_own = stored.revision in revisions or (None in revisions and stored.value == value.content)
    return stored.revision if is_own else None


def _mark_lost(key: str, value: BoundValue, reason: str) -> None:
    value.is_lost, value.content = True, b""
    _log.warning(
        "a bound value was lost in an outage; the next write of its key raises BindingEnded",
        key=key,
        why=reason,
    )
