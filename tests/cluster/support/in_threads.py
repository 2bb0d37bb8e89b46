"""A `blocking.Client` behind the interface of `zl.Client`, so that a test can run with either."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from types import SimpleNamespace
from typing import Any

import zlayer_native as zl
from zlayer_native import blocking
from zlayer_native.system.threads import in_thread


def _awaitable(function: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *args, **kwargs: in_thread(lambda: function(*args, **kwargs))


@contextlib.asynccontextmanager
async def _entered(manager: contextlib.AbstractContextManager) -> AsyncIterator[Any]:
    entered = await in_thread(manager.__enter__)
    try:
        yield entered
    finally:
        await _awaitable(manager.__exit__)(None, None, None)


@contextlib.asynccontextmanager
async def blocking_client(**options: Any) -> AsyncIterator[Any]:
    """Yields the single calls and the locks of a blocking client. Each call gets its own thread."""

    @contextlib.asynccontextmanager
    async def lock(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        async def ended() -> None:
            while not held.lost.is_set():  # noqa: ASYNC110 - a waiting thread can't be cancelled
                await asyncio.sleep(0.01)

        async with _entered(client.lock(*args, **kwargs)) as held:
            yield SimpleNamespace(fence=held.fence, ended=ended)

    async with _entered(blocking.Client(**options)) as client:
        names = ("get", "put", "delete", "snapshot")
        calls = {name: _awaitable(getattr(client.values, name)) for name in names}
        yield SimpleNamespace(values=SimpleNamespace(**calls), lock=lock)


#: Both kinds of client, by name.
CLIENTS = {"asyncio": zl.Client, "blocking": blocking_client}
