"""The locks that a write depends on."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from zlayer_native.errors import LockNotHeld
from zlayer_native.library.locks.hold import Hold, entered_holds
from zlayer_native.model.coordination import Caller
from zlayer_native.model.values import LockCondition


@dataclass(frozen=True, slots=True)
class Fence:
    """The locks that must be held for a write. It can be passed to another task or thread.

    Attributes:
        holds: those that the writer was inside of, the outermost first. One that is released
            normally stops counting, and one that is lost refuses every write.
        required: a lock that the writer has named. It also refuses writes after its release.
    """

    holds: tuple[Hold, ...] = ()
    required: LockCondition | None = None

    @classmethod
    def of_context(cls, caller: Caller, required: LockCondition | None = None) -> Fence:
        """Return the fence of the running code's writes through `caller`."""
        holds = (hold for hold in entered_holds() if hold.caller is caller)
        return cls(tuple(hold for hold in holds if hold.loss or not hold.is_released), required)

    def __bool__(self) -> bool:
        return bool(self.holds or self.required)

    def check(self) -> None:
        """Raise `LockNotHeld` if this process knows that one of the locks is lost."""
        for hold in self.holds:
            if hold.is_lost:
                raise LockNotHeld(
                    f"lock {hold.name} is no longer held with fence {hold.fence} ({hold.loss}):"
                    " leave its block or release it, acquire it again, and read again; or pass"
                    " if_held=False if this write does not depend on the lock",
                    fence=hold.fence,
                )

    def protect[T](self, write: Callable[[Sequence[LockCondition]], Awaitable[T]]) -> Awaitable[T]:
        """Call `write` with the locks that the servers must check, the innermost first.

        Raises:
            LockNotHeld: one of the locks has ended; nothing was written.
        """
        if self.holds:
            return self._protect_holds(write)
        return write(() if self.required is None else (self.required,))

    async def _protect_holds[T](
        self, write: Callable[[Sequence[LockCondition]], Awaitable[T]]
    ) -> T:
        while True:
            holds = {hold.fence: hold for hold in reversed(self.holds) if not hold.is_released}
            self.check()  # After the selection, so that a lock can't be lost and released between.
            named = [self.required] if self.required else []
            locks = named + [(hold.name, fence) for fence, hold in holds.items()]
            try:
                return await write([*dict.fromkeys(locks)])
            except LockNotHeld as refusal:
                hold = holds.get(refusal.fence or 0)
                if hold is None:
                    raise
                hold.lose("the cluster released it")
                if hold.is_lost:
                    raise
                # A normal release has overtaken the write, which then no longer needs that lock.


#: The fence of a write that depends on no lock.
NO_FENCE = Fence()
