"""The event loop of `zlayer_native.blocking` where threads are no threads of the system."""

import asyncio
import concurrent.futures
import contextlib
import threading

import pytest

from zlayer_native.errors import ZLayerError
from zlayer_native.library.blocking.loop import EventLoopThread


class _GreenThread(threading.Thread):
    """What gevent makes of a second thread with a loop: asyncio sees the first one's loop run."""

    def run(self) -> None:
        async def beside_another_loop() -> None:
            super(_GreenThread, self).run()

        asyncio.run(beside_another_loop())


def test_green_threads_refuse_a_second_loop_by_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(threading, "Thread", _GreenThread)
    second = EventLoopThread("")
    with pytest.raises(ZLayerError, match=r"gevent.*share one client"):
        second.start()
    second.end()


def test_a_call_that_races_with_shutdown_does_not_hang() -> None:
    """Whether it comes before the loop ends, while it ends, or after."""
    for _ in range(50):
        loop = EventLoopThread("")
        loop.start()
        began = threading.Barrier(3)

        def call(loop: EventLoopThread = loop, began: threading.Barrier = began) -> None:
            began.wait()
            with contextlib.suppress(ZLayerError, concurrent.futures.CancelledError):
                while True:
                    loop.run(asyncio.sleep(0))

        callers = [threading.Thread(target=call, daemon=True) for _ in range(2)]
        for caller in callers:
            caller.start()
        began.wait()
        loop.end()
        for caller in callers:
            caller.join(30)
            assert not caller.is_alive()
