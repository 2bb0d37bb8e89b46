"""Background tasks whose failures are always noticed.

asyncio only reports a failed task when its result is requested, if ever. Background tasks are
therefore started here: their errors are logged when they happen, and those that should run forever
are restarted.
"""

import asyncio
import contextlib
import functools
import os
import signal
import sys
from asyncio.subprocess import Process
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from os import PathLike
from typing import Any

from zlayer_native.errors import CoreStopped
from zlayer_native.system.backoff import backoff
from zlayer_native.system.forks import postponing_forks
from zlayer_native.system.log import get_logger

#: Initial and maximum seconds before a failed task is restarted.
_RESTART_FIRST_SECS, _RESTART_MAX_SECS = 1.0, 60.0


_log = get_logger("zlayer_native.supervision")


def spawn[T](work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
    """Start a task whose error is logged when it ends; the caller keeps, awaits or cancels it.

    Args:
        work: the coroutine.
        name: what it does, for the log.
    """
    task = asyncio.get_running_loop().create_task(work, name=name)
    task.add_done_callback(_log_failure)
    return task


def start[T](work: Coroutine[Any, Any, T], name: str | None = None) -> asyncio.Task[T]:
    """Start a task that the caller will await; its error is left to the caller."""
    task = asyncio.get_running_loop().create_task(work, name=name)
    task.add_done_callback(_mark_error_retrieved)
    return task


def restarted[**P](
    what: str, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
) -> Callable[[Callable[P, Coroutine[Any, Any, None]]], Callable[P, Coroutine[Any, Any, None]]]:
    """Decorate a background coroutine function to start again after an unexpected error.

    Each error is logged. It ends when the function returns, is cancelled or the core has stopped.

    Args:
        what: what it does, for the log.
        sleep: waits before a restart, for tests.
    """

    def decorate(
        function: Callable[P, Coroutine[Any, Any, None]],
    ) -> Callable[P, Coroutine[Any, Any, None]]:
        @functools.wraps(function)
        async def run(*args: P.args, **kwargs: P.kwargs) -> None:
            for wait in backoff(_RESTART_FIRST_SECS, _RESTART_MAX_SECS):
                try:
                    return await function(*args, **kwargs)
                except CoreStopped:
                    return  # The core's owner handles that.
                except Exception as error:
                    _log.error(
                        "a background task has failed; restarting it",
                        exc_info=error,
                        task=what,
                        seconds=wait,
                    )
                    task = asyncio.current_task()
                    if task is not None and task.cancelling():
                        raise asyncio.CancelledError from error  # It failed while being cancelled.
                await sleep(wait)

        return run

    return decorate


@contextlib.asynccontextmanager
async def background_tasks(*coroutines: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Run coroutines during the block, log their errors, and cancel them when it exits."""
    tasks = [spawn(work, getattr(work, "__qualname__", "background task")) for work in coroutines]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def _log_failure(task: asyncio.Task[Any]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        _log.error("a background task has failed", exc_info=error, task=task.get_name())


def _mark_error_retrieved(task: asyncio.Task[Any]) -> None:
    """Mark a task's error as retrieved, so that asyncio doesn't log it if the caller is gone."""
    if not task.cancelled():
        task.exception()


async def first_of[T](*coroutines: Coroutine[Any, Any, T]) -> T:
    """Run coroutines until one ends; cancel the others, and return or raise as that one did."""
    tasks = [start(work) for work in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    return next(task for task in tasks if task in done).result()


async def all_of(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run coroutines until all have ended. The first error cancels the others, and is raised."""
    tasks = [start(work) for work in coroutines]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def start_process(*command: str | PathLike[str], **options: Any) -> Process:
    """Like `asyncio.create_subprocess_exec`, but does not hang at the end of `asyncio.run`.

    `asyncio.run` cancels asyncio's own task that connects the pipes, and the start then waits
    forever unless it is cancelled a second time.
    """
    # The first step blocks the loop until a pipe closes, which a forked child would keep open.
    with postponing_forks():
        creating = asyncio.create_subprocess_exec(*command, **options)
        starting = asyncio.Task(creating, loop=asyncio.get_running_loop(), eager_start=True)
    starting.add_done_callback(_mark_error_retrieved)
    try:
        return await asyncio.shield(starting)
    except asyncio.CancelledError:
        if not starting.done():
            # Let the start finish first: asyncio leaks pipes that it connects after a cancellation.
            _cancel_until_done(starting)
            await asyncio.wait([starting])
        if not starting.cancelled() and starting.exception() is None:
            try:
                if options.get("start_new_session"):  # It may have started children already.
                    await kill_group(starting.result())
            finally:
                await end_process(starting.result())
        raise


def _cancel_until_done(task: asyncio.Task[Any]) -> None:
    """Cancel a task every half second. A timer does it, as the caller may be cancelled again."""

    def cancel() -> None:
        if task.cancel():
            _cancel_until_done(task)

    task.get_loop().call_later(0.5, cancel)


#: On Windows, every signal but those of the console ends a process at once.
_SIGKILL = getattr(signal, "SIGKILL", signal.SIGTERM)


async def kill_group(leader: Process) -> None:
    """Kill the process group of a session's leader, and wait at most a second for its end."""
    if sys.platform != "win32":
        with contextlib.suppress(ProcessLookupError):
            os.killpg(leader.pid, signal.SIGKILL)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                await leader.communicate()  # Its pipes close when the last process has ended.


async def end_process(child: Process) -> None:
    """Kill a process unless it has ended, and close its pipes.

    Pipes that outlive their event loop print an error when they are collected. A process that is
    stuck in the kernel, such as in a GPU driver, is awaited for at most a second.
    """
    try:
        if child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(child.pid, _SIGKILL)  # `kill` could reap it ahead of asyncio.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await child.wait()
    finally:
        child._transport.close()  # type: ignore[attr-defined]
