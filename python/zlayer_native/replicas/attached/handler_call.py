"""One call of a handler: a coroutine on this event loop, or a function in a thread of its own."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import threading

from zlayer_native.replicas.attached.assignment import Assignment, Handler
from zlayer_native.system.supervision import start


class HandlerCall:
    """Calls a handler, from the construction on.

    Args:
        handler: the handler.
        assignment: what it is called with.
        name: name of the thread, for people.
    """

    def __init__(self, handler: Handler, assignment: Assignment, name: str) -> None:
        self._task: asyncio.Task[None] | None = None
        #: Done when the handler has ended; has its error, or None. Never cancelled.
        self.ended: asyncio.Future[BaseException | None]
        self.ended = asyncio.get_running_loop().create_future()
        if inspect.iscoroutinefunction(handler):
            self._task = start(handler(assignment), name)
            self._task.add_done_callback(self._note_task)
        else:
            # It does not keep a program alive that wants to end.
            thread = threading.Thread(
                target=self._work, args=(handler, assignment), name=name, daemon=True
            )
            thread.start()

    def cancel(self) -> bool:
        """End the call by force; return whether that can be done. A thread can't be ended."""
        return self._task is not None and self._task.cancel()

    def _note_task(self, task: asyncio.Task[None]) -> None:
        # One that was cancelled has done as it was told.
        self._note(None if task.cancelled() else task.exception())

    def _work(self, handler: Handler, assignment: Assignment) -> None:
        error: BaseException | None = None
        try:
            handler(assignment)
        except BaseException as raised:  # `sys.exit` ends the thread alone, too.
            error = raised
        with contextlib.suppress(RuntimeError):  # The loop has ended before.
            self.ended.get_loop().call_soon_threadsafe(self._note, error)

    def _note(self, error: BaseException | None) -> None:
        if not self.ended.done():
            self.ended.set_result(error)
