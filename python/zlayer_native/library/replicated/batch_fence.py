"""The fence of a commit, which may outlast the callers that it was begun for."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from zlayer_native.errors import LockNotHeld
from zlayer_native.library.replicated.calls import Call
from zlayer_native.library.values.fence import Fence
from zlayer_native.model.values import LockCondition


@dataclass(frozen=True)
class BatchFence(Fence):
    """The fence of calls that share a commit.

    A lock that is released normally stops fencing a write. But a caller that was cancelled, or has
    timed out, releases its lock while the commit goes on. Its call must not be sent without that
    lock, or it could overwrite the work of the next holder.
    """

    calls: Sequence[Call] = ()

    @classmethod
    def of_calls(cls, calls: Sequence[Call]) -> BatchFence:
        """Return the fence of calls that all have the same."""
        return cls(calls[0].fence.holds, calls[0].fence.required, calls)

    @property
    def is_withdrawn(self) -> bool:
        """Whether a caller has left, and one of the locks is released."""
        return any(hold.is_released for hold in self.holds) and any(
            call.finished.done() for call in self.calls
        )

    def protect[T](self, write: Callable[[Sequence[LockCondition]], Awaitable[T]]) -> Awaitable[T]:
        """As `Fence.protect`, and also raise `LockNotHeld` if `is_withdrawn`."""

        async def write_unless_withdrawn(locks: Sequence[LockCondition]) -> T:
            if self.is_withdrawn:
                raise LockNotHeld("another call of its commit was cancelled, and has left its lock")
            return await write(locks)

        return super().protect(write_unless_withdrawn)
