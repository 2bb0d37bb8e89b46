"""Work queues without asyncio."""

import contextlib
import threading
from collections.abc import Iterator

from zlayer_native._public import public_blocking
from zlayer_native.library.blocking.locks import Lock
from zlayer_native.library.blocking.value_calls import run_on
from zlayer_native.library.blocking.values import KV
from zlayer_native.library.recipes.stored_queue import ClaimedItem, QueueItem, StoredQueue
from zlayer_native.library.values.kv import IfHeld
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class WorkQueue(ProcessBound):
    """The same as `zlayer_native.WorkQueue`, without asyncio; usable from any thread.

    Attributes:
        name: name of the queue.
    """

    def __init__(self, values: KV, queue: StoredQueue) -> None:
        self.name = queue.name
        self._values = values
        self._queue = queue

    def _describe(self) -> str:
        return repr(self.name)

    def put(
        self, value: bytes | str, *, if_held: IfHeld = None, timeout: Duration | None = None
    ) -> int:
        """Add an item, and return its id. The arguments and errors are those of `KV.put`."""
        return run_on(self._values, self._queue.put, value, if_held, timeout)

    @contextlib.contextmanager
    def claim(
        self, ttl: Duration = 30, wait: Duration | None = None
    ) -> Iterator[ClaimedItem[threading.Event]]:
        """Take the next item for a block; see `zlayer_native.WorkQueue.claim`.

        `with mail.claim(ttl=30, wait=60) as item: …  # item.value, item.lost`
        """
        claim = self._queue.new_claim(self._values._inner, ttl, wait)
        with Lock(claim, self._values._loop) as lock:
            item = run_on(self._values, self._queue.claimed_item, lock.fence)
            yield ClaimedItem(self.name, item, lock)
            if not lock._loop.is_inherited:
                run_on(self._values, self._queue.complete, claim)

    def count(self) -> int:
        """Return the number of items that wait for a claim."""
        return run_on(self._values, self._queue.count)

    def set_aside(self, limit: int | None = None) -> list[QueueItem]:
        """Return the items that have used up their attempts, oldest first and at most `limit`."""
        return run_on(self._values, self._queue.set_aside, limit)

    def put_back(self, item: QueueItem) -> bool:
        """Give an item its place and all its attempts back; False if it is not set aside."""
        return run_on(self._values, self._queue.put_back, item)

    def discard(self, item: QueueItem) -> bool:
        """Delete an item that is set aside; return False if it is not."""
        return run_on(self._values, self._queue.discard, item)
