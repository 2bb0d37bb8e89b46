"""Runs blocking calls of the core from coroutines."""

import asyncio
import functools
from collections.abc import Callable


async def in_thread[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call a blocking function in another thread or, at interpreter shutdown, in this one.

    No new thread can start during shutdown, and an event loop that still runs has nothing else to
    do.
    """
    call = functools.partial(function, *args, **kwargs)
    try:
        result = asyncio.get_running_loop().run_in_executor(None, call)
    except RuntimeError:
        return call()
    return await result
