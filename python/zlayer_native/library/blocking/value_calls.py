"""Chooses where a blocking read or write of values runs: in its own thread, or on the loop."""

import inspect
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, Protocol

from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.values.bound_values import Lease
from zlayer_native.library.values.kv import KV
from zlayer_native.library.values.lifetime import Lifetime
from zlayer_native.model.values import KeyValue


class Run(Protocol):
    """Runs a coroutine to its end."""

    def __call__[T](self, work: Coroutine[Any, Any, T], /) -> T: ...  # noqa: D102


class DirectReads(Protocol):
    """Reads with one write and one read of a socket, and without retries or errors.

    A method returns `NotImplemented` unless it succeeds at once. The ordinary call then follows.
    """

    def get(self, key: object, stale: object) -> KeyValue | None: ...  # noqa: D102
    def get_many(self, keys: object, stale: object) -> dict[str, KeyValue]: ...  # noqa: D102


class BlockingStore(Protocol):
    """A blocking `KV`, which keeps the results of `value_calls`."""

    _calls: KV
    _run: Run


def run_on[**Arguments, T](
    values: BlockingStore,
    call: Callable[Concatenate[KV, Arguments], Coroutine[Any, Any, T]],
    *args: Arguments.args,
    **kwargs: Arguments.kwargs,
) -> T:
    """Run a coroutine function that only reads and writes values, as one blocking call."""
    return values._run(call(values._calls, *args, **kwargs))


class _PlainKV(KV):
    """A `KV` without the wrappers that shorten tracebacks, which the blocking `KV` has too."""


for _name, _method in inspect.getmembers_static(KV, inspect.iscoroutinefunction):
    setattr(_PlainKV, _name, inspect.unwrap(_method))


class _LifetimeOnLoop:
    """Gets a lease on the loop, where the lock that stands for this process lives."""

    def __init__(self, lifetime: Lifetime, loop: EventLoopThread) -> None:
        self.bound_values = lifetime.bound_values
        self._lifetime = lifetime
        self._loop = loop

    async def lease(self, timeout: float | None = None) -> Lease:
        return self._loop.run(self._lifetime.lease(timeout))


def value_calls(values: KV, loop: EventLoopThread) -> tuple[KV, Run]:
    """Return the store on which a blocking caller makes its calls, and the function that runs them.

    The calls wait in the core, which saves two hand-overs between threads. They run on the loop if
    there is no core, as with `connect()`, or if a wait in the core would stop all green threads.
    """
    core = values._core if isinstance(values, KV) else None  # Mode `static` has no values.
    in_calling_thread: Callable[[], Any] | None = getattr(core, "in_calling_thread", None)
    if in_calling_thread is None or loop.is_green:
        return values, loop.run
    lifetime = _LifetimeOnLoop(values._lifetime, loop)
    return _PlainKV(in_calling_thread(), lifetime), loop.run_in_caller


def direct_reads(calls: KV, loop: EventLoopThread) -> DirectReads | None:
    """Return the shortcut for reads of a store from `value_calls`, if the store has a socket."""
    if isinstance(calls, _PlainKV) and (begin := getattr(calls._core, "direct_reads", None)):
        reads: DirectReads = begin(loop.thread_id)
        return reads
    return None
