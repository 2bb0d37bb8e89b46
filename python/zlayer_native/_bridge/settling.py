"""Retries for a cluster that has just formed, and has not raised its feature level yet.

Its servers first announce the levels that they support, which takes about a second.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from time import monotonic

from zlayer_native.errors import FeatureLevelTooLow

#: Seconds from its first refusal until a request that needs a higher feature level fails for good.
#: The servers check twice a second whether they can raise the cluster's feature level.
_SETTLING_SECS = 3.0
#: Seconds between attempts. Retrying is safe: a request that is refused because the feature level
#: is too low never enters the control log.
_RETRY_SECS = 0.1


async def once_settled[T](
    send: Callable[[], Awaitable[T]], sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
) -> T:
    """Return what `send` returns; call it again while the feature level may still be raised.

    Raises:
        FeatureLevelTooLow: the level stays too low: a server is older, or an operator holds it.
    """
    deadline: float | None = None
    while True:
        try:
            return await send()
        except FeatureLevelTooLow:
            # The first attempt may have waited for the cluster's first leader.
            deadline = deadline or monotonic() + _SETTLING_SECS
            if monotonic() >= deadline:
                raise
        await sleep(_RETRY_SECS)


async def all_once_settled[Write](
    writes: Sequence[Write],
    send: Callable[[Sequence[Write]], Awaitable[list[int | BaseException]]],
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
) -> list[int]:
    """Like `once_settled`, for independent writes; return their revisions.

    `send` returns a revision or an error for each write. Only the refused writes are sent again,
    because repeating another one could undo a later write of its key.
    """
    revisions = [0] * len(writes)
    unsent = [*range(len(writes))]

    async def send_unsent() -> None:
        outcomes = await send([writes[index] for index in unsent])
        refusals = {}
        for index, outcome in zip(unsent, outcomes, strict=True):
            if isinstance(outcome, int):
                revisions[index] = outcome
            elif isinstance(outcome, FeatureLevelTooLow):
                refusals[index] = outcome
            else:
                raise outcome
        unsent[:] = refusals
        if refusals:
            raise refusals[unsent[0]]

    await once_settled(send_unsent, sleep)
    return revisions
