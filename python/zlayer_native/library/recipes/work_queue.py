"""Work queues for asyncio."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from zlayer_native._public import public
from zlayer_native.library.locks.lock import Lock
from zlayer_native.library.recipes.stored_queue import ClaimedItem, QueueItem, StoredQueue
from zlayer_native.library.values.kv import KV, IfHeld
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.system.process_bound import ProcessBound


@public
class WorkQueue(ProcessBound):
    """A durable queue that delivers its items in order, and each at least once.

    Inside the block of a lock, its writes are fenced as those of values are.

    Attributes:
        name: name of the queue.
    """

    def __init__(self, values: KV, queue: StoredQueue) -> None:
        self.name = queue.name
        self._values = values
        self._queue = queue

    def _describe(self) -> str:
        return repr(self.name)

    async def put(
        self, value: bytes | str, *, if_held: IfHeld = None, timeout: Duration | None = None
    ) -> int:
        """Add an item, and return its id. The arguments and errors are those of `KV.put`."""
        return await self._queue.put(self._values, value, if_held, timeout)

    @contextlib.asynccontextmanager
    async def claim(
        self, ttl: Duration = 30, wait: Duration | None = None
    ) -> AsyncIterator[ClaimedItem[asyncio.Event]]:
        """Take the next item for a block. Consumers that wait get items in the order of arrival.

        `async with mail.claim(ttl=30, wait=60) as item: …  # item.value`

        A normal end of the block deletes the item. After an exception, or the death of this
        process, the item is delivered again or set aside. The claim is renewed as a lock is: it
        fences the block's writes, and its loss cancels the block.

        Args:
            ttl: how long the item stays claimed if this process dies; from 1 s to 1 h.
            wait: how long to wait for an item; None waits indefinitely.

        Raises:
            QueueEmpty: no item was ready within `wait`.
            LockLost: the claim was lost, so the item is delivered again.
            NoLeader: there is no leader. At the end of the block, the item is delivered again.
            OutcomeUnknown: at the end of the block; the item may be delivered again.
        """
        claim = self._queue.new_claim(self._values, ttl, wait)
        async with Lock(claim) as lock:
            item = await self._queue.claimed_item(self._values, lock.fence)
            yield ClaimedItem(self.name, item, lock)
            await self._queue.complete(self._values, claim)

    async def count(self) -> int:
        """Return the number of items that wait for a claim."""
        return await self._queue.count(self._values)

    async def set_aside(self, limit: int | None = None) -> list[QueueItem]:
        """Return the items that have used up their attempts, oldest first and at most `limit`."""
        return await self._queue.set_aside(self._values, limit)

    async def put_back(self, item: QueueItem) -> bool:
        """Give an item its place and all its attempts back; False if it is not set aside."""
        return await self._queue.put_back(self._values, item)

    async def discard(self, item: QueueItem) -> bool:
        """Delete an item that is set aside; return False if it is not."""
        return await self._queue.discard(self._values, item)
