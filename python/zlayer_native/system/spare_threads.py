"""Reusable threads that never delay another call or the program's exit."""

import contextlib
import errno
import os
import queue
import threading
from collections.abc import Callable

#: Number of idle threads to keep. They are still available if the system refuses new ones.
_IDLE_MAX = 4

#: Does the work, and returns a callback that announces its completion. Neither may raise.
Work = Callable[[], Callable[[], None]]

_idle: list[tuple[threading.Thread, queue.SimpleQueue[Work | None]]] = []
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_idle.clear)


def submit(work: Work) -> None:
    """Start work immediately, in an idle thread or a new one.

    Raises:
        OSError: the system refuses a new thread.
    """
    try:
        _, inbox = _idle.pop()
    except IndexError:
        inbox = queue.SimpleQueue()
        try:
            threading.Thread(target=_serve, args=[inbox], name="zlayer-files", daemon=True).start()
        except RuntimeError:
            reason = "can't start a thread: the daemon has reached its limit of processes"
            raise OSError(errno.EAGAIN, reason) from None
    inbox.put(work)


def end_idle() -> None:
    """End the threads that have no work."""
    with contextlib.suppress(IndexError):
        while True:
            thread, inbox = _idle.pop()
            inbox.put(None)
            thread.join()


def _serve(inbox: queue.SimpleQueue[Work | None]) -> None:
    stays = True
    while stays and (work := inbox.get()) is not None:
        announce = work()
        # Become idle before announcing, so that the caller's next call can reuse this thread.
        if stays := len(_idle) < _IDLE_MAX:
            _idle.append((threading.current_thread(), inbox))
        announce()
        del work, announce
