"""Runs blocking calls of the core from coroutines."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import ParamSpec, TypeVar

_P = ParamSpec("_P")
_T = TypeVar("_T")


async def in_thread(function: Callable[_P, _T], *args: _P.args, **kwargs: _P.kwargs) -> _T:
    """Call a blocking function in another thread or, at interpreter shutdown, in this one.

    No new thread can start during shutdown, and an event loop that still runs has nothing else to
    do.
    """
    if threading.main_thread().is_alive():
        return await asyncio.to_thread(function, *args, **kwargs)
    return function(*args, **kwargs)
