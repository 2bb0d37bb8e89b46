"""Chooses where a blocking read or write of values runs: in its own thread, or on the loop."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

from zlayer_native.blocking.loop import EventLoopThread
from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.coordination.lifetime import Lifetime
from zlayer_native.model.generated.coordination import Binding

_T = TypeVar("_T")


class Run(Protocol):
    """Runs a coroutine to its end."""

    def __call__(self, work: Coroutine[Any, Any, _T], /) -> _T: ...  # noqa: D102


class _LifetimeOnLoop:
    """Gets a binding on the loop, where the lock that stands for this process lives."""

    def __init__(self, lifetime: Lifetime, loop: EventLoopThread) -> None:
        self._lifetime = lifetime
        self._loop = loop

    async def binding(self) -> Binding:
        return self._loop.run(self._lifetime.binding())


def value_calls(values: KV, loop: EventLoopThread) -> tuple[KV, Run]:
    """Return the store on which a blocking caller makes its calls, and the function that runs them.

    The calls wait in the core, which saves two hand-overs between threads. They run on the loop if
    there is no core, as with `connect()`, or if a wait in the core would stop all green threads.
    """
    core = values._core if isinstance(values, KV) else None  # Mode `static` has no values.
    in_calling_thread: Callable[[], Any] | None = getattr(core, "in_calling_thread", None)
    if in_calling_thread is None or loop.is_green:
        return values, loop.run
    return KV(in_calling_thread(), _LifetimeOnLoop(values._lifetime, loop)), loop.run_in_caller
