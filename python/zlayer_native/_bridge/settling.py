"""Retries for a cluster that has just formed, and has not raised its feature level yet.

Its servers first announce the levels that they support, which takes about a second.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from time import monotonic
from typing import TypeVar

from zlayer_native.errors import FeatureLevelTooLow

_T = TypeVar("_T")

#: Seconds after which a request that needs a higher feature level fails for good. The servers check
#: twice a second whether they can raise the cluster's feature level.
_SETTLING_SECS = 3.0
#: Seconds between attempts. Retrying is safe: a request that is refused because the feature level
#: is too low never enters the control log.
_RETRY_SECS = 0.1


async def once_settled(
    send: Callable[[], Awaitable[_T]], sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
) -> _T:
    """Return what `send` returns; call it again while the feature level may still be raised.

    Raises:
        FeatureLevelTooLow: the level stays too low: a server is older, or an operator holds it.
    """
    deadline = monotonic() + _SETTLING_SECS
    while True:
        try:
            return await send()
        except FeatureLevelTooLow:
            if monotonic() >= deadline:
                raise
        await sleep(_RETRY_SECS)
