"""Blocking calls off the event loop, which never delay a cancellation or the program's exit."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import Future


async def in_thread[T](work: Callable[[], T], discard: Callable[[T], object] | None = None) -> T:
    """Like `asyncio.to_thread`, but nothing waits for the thread after a cancellation.

    Args:
        work: the blocking call.
        discard: gets the result if the caller has been cancelled, for example to close it.
    """
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(work())
        except BaseException as error:
            result.set_exception(error)

    def abandon(done: Future[T]) -> None:
        if discard is not None and done.exception() is None:
            discard(done.result())

    result.set_running_or_notify_cancel()
    threading.Thread(target=run, name="zlayer-request", daemon=True).start()
    try:
        return await asyncio.wrap_future(result)
    except asyncio.CancelledError:
        result.add_done_callback(abandon)
        raise
