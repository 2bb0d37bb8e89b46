"""What a work queue does, with and without asyncio. The core's `work_queues.rs` has its rules."""

import base64
import os
from dataclasses import dataclass
from typing import Any, cast

from zlayer_native._public import public
from zlayer_native.errors import LockHeld, LockLost, LockNotHeld, LockTimeout, QueueEmpty
from zlayer_native.library.locks.acquisitions import Acquisitions
from zlayer_native.library.locks.hold import Hold
from zlayer_native.library.locks.lock_base import LockBase
from zlayer_native.library.values.kv import KV, IfHeld
from zlayer_native.library.values.value_sizes import encoded
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.limits import ITEM_ATTEMPTS_MAX
from zlayer_native.model.scalars.arguments import Duration, checked_count, checked_name, wrong_type
lazy from zlayer_native.model.generated.coordination import ValueUpdate


@public
@dataclass(frozen=True)
class QueueItem:
    """An item of a work queue that was set aside.

    Attributes:
        id: the number that `put` returned.
        value: the bytes that were put.
        attempts: how often the item was claimed.
    """

    id: int
    value: bytes
    attempts: int


@public
class ClaimedItem[Event](LockBase):
    """An item of a work queue, in the block of its claim. It has the attributes of a held lock.

    Attributes:
        name: name of the queue.
        id: the number that `put` returned; the same in every attempt.
        value: the bytes that were put.
        attempts: how often the item has been claimed, including this time.
    """

    def __init__(self, name: str, item: QueueItem, lock: Any) -> None:
        self.name = name
        self.id, self.value, self.attempts = item.id, item.value, item.attempts
        self._lock = lock

    def _current(self) -> Hold | None:
        return cast("Hold | None", self._lock._current())

    @property
    def _cluster_id(self) -> str:
        return str(self._lock._cluster_id)

    @property
    def lost(self) -> Event:
        """Event that is set when the claim is lost, and another consumer may get the item."""
        return cast("Event", self._lock.lost)


class _Claim(Acquisitions):
    """One claim: an acquisition of the lock that all claims of a queue share."""

    queue_name: str

    def new_hold(self, *, blocks_thread: bool) -> Hold:
        return Hold(self, self.name, self.core.caller)  # A nested claim gets another item.

    def timed_out(self, error: LockHeld) -> LockTimeout:
        return QueueEmpty(f"work queue {self.queue_name}: no item was ready within {self.wait:g} s")


class StoredQueue:
    """The keys of a work queue. Each call takes the store that it is to run on."""

    def __init__(self, name: str, attempts: int) -> None:
        self.name = checked_name(name)
        self._prefix = f"{name}/"
        self._attempts = checked_count(attempts, "attempts", ITEM_ATTEMPTS_MAX)

    async def put(
        self, values: KV, value: bytes | str, if_held: IfHeld, timeout: Duration | None
    ) -> int:
        """Add an item, and return its id."""
        text = base64.b64encode(encoded(value)).decode()
        update: ValueUpdate = {"enqueue": {"queue": self._prefix, "value": text}}
        item_id, _, _ = await values._update(self._prefix, update, if_held, timeout)
        return item_id

    async def count(self, values: KV) -> int:
        """Return the number of items that wait for a claim."""
        return await values.count(f"{self._prefix}ready:")

    def new_claim(self, values: KV, ttl: Duration, wait: Duration | None) -> Acquisitions:
        """Return a lock whose holder has the next item."""
        core, name = cast("Coordination", values._core), f"claims of {self._prefix}"
        claim = _Claim(core, name, ttl, wait, {"claim": {"attempts": self._attempts}})
        claim.queue_name = self.name
        return claim

    async def claimed_item(self, values: KV, fence: int) -> QueueItem:
        """Return the item of a claim that is held."""
        if items := await _items(values, f"{self._prefix}taken:{fence:020}.", limit=1):
            return items[0]
        raise LockLost(f"work queue {self.name}: the claim has ended, or its item was deleted")

    async def complete(self, values: KV, claim: Acquisitions) -> None:
        """Delete a claim's item, and so release the claim. Does nothing if it is known as lost."""
        hold = claim.latest
        if hold is None or hold.process != os.getpid():
            return
        hold.let_go()
        if hold.loss is not None:
            return
        update: ValueUpdate = {"complete": {"queue": self._prefix, "fence": hold.fence}}
        try:
            await values._update(self._prefix, update, None, None)
        except LockNotHeld as refusal:
            if refusal.fence != hold.fence:
                raise
            raise LockLost(f"lock {hold.name}: the cluster released it") from None
        claim.forget(hold)

    async def set_aside(self, values: KV, limit: int | None) -> list[QueueItem]:
        """Return the items that have used up their attempts, oldest first."""
        return await _items(values, f"{self._prefix}aside:", limit)

    async def put_back(self, values: KV, item: QueueItem) -> bool:
        """Deliver an item again; return whether it was set aside."""
        update: ValueUpdate = {"put_back": {"queue": self._prefix, "id": _id_of(item)}}
        revision, _, _ = await values._update(self._prefix, update, None, None)
        return revision != 0

    async def discard(self, values: KV, item: QueueItem) -> bool:
        """Delete an item; return whether it was set aside."""
        return await values.delete_prefix(f"{self._prefix}aside:{_id_of(item):020}.") != 0


async def _items(values: KV, prefix: str, limit: int | None) -> list[QueueItem]:
    entries = await values._listing(prefix, limit=limit, after="", stale=False, timeout=None)
    return [
        QueueItem(entry.created_revision, entry.value, int(entry.key.rpartition(".")[2]))
        for entry in entries
    ]


def _id_of(item: QueueItem) -> int:
    if not isinstance(item, QueueItem):
        raise wrong_type("item", "an item that `set_aside` has returned", item)
    return item.id
