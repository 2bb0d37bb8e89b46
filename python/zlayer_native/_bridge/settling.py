"""Patience with a cluster that has just formed: it can't do everything in its first second.

Its servers announce what they speak, and raise the feature level after that.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeVar

from zlayer_native.errors import FeatureLevelTooLow

_T = TypeVar("_T")

#: Seconds until a refusal is final. Chosen: the servers look at the level twice a second.
_SETTLING_SECS = 3.0
#: Seconds between two tries. A try that is refused for its level does not enter the log.
_RETRY_SECS = 0.1


async def once_settled(send: Callable[[], Awaitable[_T]]) -> _T:
    """Return what `send` returns; call it again while the feature level may still be raised.

    Raises:
        FeatureLevelTooLow: the level stays too low: a server is older, or an operator holds it.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + _SETTLING_SECS
    while True:
        try:
            return await send()
        except FeatureLevelTooLow:
            if loop.time() >= deadline:
                raise
        await asyncio.sleep(_RETRY_SECS)
