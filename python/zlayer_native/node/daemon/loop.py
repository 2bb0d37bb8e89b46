"""A daemon's event loop, using uvloop if available, and its signal handlers."""

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable

from zlayer_native._bridge.session import feed_watchdogs
from zlayer_native.system.log import get_logger
from zlayer_native.system.processes import exits
from zlayer_native.system.supervision import background_tasks

_log = get_logger("zlayer.daemon")


def run[Result](
    work: Callable[[asyncio.Event], Awaitable[Result]],
    reload: Callable[[], object] = lambda: None,
    *,
    keep: Callable[[], None] | None = None,
    is_busy: bool = True,
) -> Result:
    """Run `work` until it returns. If the loop stops running, this node is reported as stalled.

    Args:
        work: gets an event that the first SIGTERM or SIGINT sets; a second signal ends the process
            at once. SIGINT stays ignored where it was ignored at the start: a shell does that for
            its background jobs, so that Ctrl-C ends only what runs in the foreground.
        reload: called on SIGHUP, which never ends the process; what it raises is logged.
        keep: called on SIGUSR2, which then stops the process as SIGTERM does; None installs no
            handler for that signal.
        is_busy: whether to use uvloop. Otherwise asyncio's own loop is used, which needs less
            memory.
    """

    async def main() -> Result:
        stopping = asyncio.Event()
        loop = asyncio.get_running_loop()

        def on_stop() -> None:
            if stopping.is_set():
                os._exit(exits.INTERRUPTED)
            stopping.set()

        def on_keep() -> None:
            if keep is not None and not stopping.is_set():
                keep()
                stopping.set()

        def on_hangup() -> None:
            try:
                reload()
            except Exception as error:
                _log.error("the reload failed", exc_info=error)

        loop.add_signal_handler(signal.SIGTERM, on_stop)
        if signal.getsignal(signal.SIGINT) is not signal.SIG_IGN:
            loop.add_signal_handler(signal.SIGINT, on_stop)
        loop.add_signal_handler(signal.SIGHUP, on_hangup)
        if keep is not None:
            loop.add_signal_handler(signal.SIGUSR2, on_keep)
        async with background_tasks(feed_watchdogs()):
            return await work(stopping)

    with asyncio.Runner(loop_factory=_loop_factory() if is_busy else None) as runner:
        return runner.run(main())


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    try:
        import uvloop
    except ImportError:  # Not on every platform.
        return None
    return uvloop.new_event_loop
