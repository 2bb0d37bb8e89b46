"""One call of a handler: a coroutine on this event loop, or a function in a thread of its own."""

import asyncio
import contextlib
import inspect
import threading

from zlayer_native.replicas.attached.assignment import Assignment, Handler
from zlayer_native.system.supervision import start


class HandlerCall:
    """A running call of a handler. It starts on construction.

    Args:
        handler: the handler.
        assignment: the handler's argument.
        name: name of the thread or task.
    """

    def __init__(self, handler: Handler, assignment: Assignment, name: str) -> None:
        self._task: asyncio.Task[None] | None = None
        #: Done when the handler has ended; has its error, or None. Never cancelled.
        self.ended: asyncio.Future[BaseException | None]
        self.ended = asyncio.get_running_loop().create_future()
        if inspect.iscoroutinefunction(handler):
            self._task = start(handler(assignment), name)
            self._task.add_done_callback(self._on_task_done)
        else:
            # A daemon thread does not prevent the program from exiting.
            thread = threading.Thread(
                target=self._work, args=(handler, assignment), name=name, daemon=True
            )
            thread.start()

    def cancel(self) -> bool:
        """Cancel the call; return whether that is possible. A thread can't be cancelled."""
        return self._task is not None and self._task.cancel()

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        # Cancellation is not an error.
        self._finish(None if task.cancelled() else task.exception())

    def _work(self, handler: Handler, assignment: Assignment) -> None:
        error: BaseException | None = None
        try:
            handler(assignment)
        except BaseException as raised:  # Includes `sys.exit`, which only ends this thread.
            error = raised
        with contextlib.suppress(RuntimeError):  # The loop is already closed.
            self.ended.get_loop().call_soon_threadsafe(self._finish, error)

    def _finish(self, error: BaseException | None) -> None:
        if not self.ended.done():
            self.ended.set_result(error)
