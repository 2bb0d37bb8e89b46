"""Runs one test with asyncio and without it.

A test is a coroutine that makes its calls through an `Api`. Without asyncio that coroutine never
suspends, so it runs in a plain thread that has no event loop.
"""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import threading
from concurrent.futures import Future

from tests.patience import PATIENCE


async def done(result):
    """Returns the result of a call of either API."""
    return await result if inspect.isawaitable(result) else result


def on_both(test):
    """Turns a coroutine function into a test that its fixture `api` runs."""

    @functools.wraps(test)
    def run(api, **arguments):
        api.run(test(api, **arguments))

    return run


class WithAsyncio:
    """A `Cluster` or `Client` on an event loop; its concurrent users are tasks."""

    def __init__(self, exits: contextlib.ExitStack, opening) -> None:
        self._runner = exits.enter_context(asyncio.Runner())
        self.access = self.run(opening.__aenter__())
        exits.callback(lambda: self.run(opening.__aexit__(None, None, None)))

    def run(self, work):
        return self._runner.run(work, context=contextvars.Context())

    def block(self, lock):
        return lock

    async def each_term(self, terms, body) -> None:
        """Calls `body` with each term, and leaves the loop once it returns true."""
        async for term in terms:
            if await body(term):
                break

    async def next(self, terms):
        return await anext(terms)

    async def close(self, terms) -> None:
        await terms.aclose()

    def start(self, work, *, inherits: bool = True):
        """Runs a coroutine concurrently, in a copy of this context or in a new one."""
        return asyncio.create_task(work, context=None if inherits else contextvars.Context())

    async def result(self, started):
        return await asyncio.wait_for(started, PATIENCE)

    async def wait(self, event: threading.Event) -> None:
        assert await asyncio.to_thread(event.wait, PATIENCE)

    async def in_thread(self, function):
        return await asyncio.to_thread(function)

    def decorated(self, lock, function):
        return lock(function)


class Blocking:
    """The same for `blocking`; its concurrent users are threads."""

    def __init__(self, exits: contextlib.ExitStack, opening) -> None:
        self.access = exits.enter_context(opening)

    def run(self, work):
        return contextvars.Context().run(_to_end, work)

    @contextlib.asynccontextmanager
    async def block(self, lock):
        with lock as entered:
            yield entered

    async def each_term(self, terms, body) -> None:
        for term in terms:
            if await body(term):
                break

    async def next(self, terms):
        return next(terms)

    async def close(self, terms) -> None:
        terms.close()

    def start(self, work, *, inherits: bool = True):
        result = Future()

        def run() -> None:
            try:
                result.set_result(_to_end(work))
            except BaseException as error:
                result.set_exception(error)

        target = functools.partial(contextvars.copy_context().run, run) if inherits else run
        threading.Thread(target=target, daemon=True).start()
        return result

    async def result(self, started):
        return started.result(PATIENCE)

    async def wait(self, event: threading.Event) -> None:
        assert event.wait(PATIENCE)

    async def in_thread(self, function):
        return function()

    def decorated(self, lock, function):
        return lock(lambda *arguments: _to_end(function(*arguments)))


def _to_end(work):
    try:
        work.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("the test has suspended, without an event loop")
