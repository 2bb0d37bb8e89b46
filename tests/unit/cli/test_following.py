"""A verb that is interrupted cleans up and ends, at whichever line the signal finds it."""

import asyncio
import itertools
import signal
import sys
import threading

import pytest

from tests.patience import PATIENCE
from zlayer_native.cli.following import complete, each
from zlayer_native.cli.verbs.inside.signals import Signals


class Work:
    """Waits for another task, and needs the event loop to clean up. Sends a signal at a line."""

    def __init__(self, number, line):
        self.number, self.lines_left, self.is_clean = number, line, False

    def trace(self, _frame, event, _argument):
        if event == "line":
            self.lines_left -= 1
            if self.lines_left == 0:
                signal.raise_signal(self.number)
        return self.trace

    async def run(self):
        other, before = asyncio.create_task(asyncio.sleep(0)), sys.gettrace()
        sys.settrace(self.trace)
        try:
            await asyncio.shield(other)
        finally:
            sys.settrace(before)
            try:
                await asyncio.sleep(0)
            finally:
                await asyncio.wait([other])
                self.is_clean = True

    async def steps(self):
        yield await self.run()


@pytest.mark.parametrize(
    "drive", [lambda work: complete(work.run()), lambda work: list(each(work.steps()))]
)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_at_any_line_of_the_event_loop_ends_the_work_in_order(drive, number):
    for line in itertools.count(1):
        work, signals, code = Work(number, line), Signals(), 0
        try:
            with signals.handled():
                signals.release()
                drive(work)
        except SystemExit as ended:
            code = ended.code
        if work.lines_left > 0:
            break
        assert (code, work.is_clean) == (128 + number, True), line
    assert line > 50


def test_a_second_ctrl_c_does_not_wait_for_work_that_blocks():
    reached = []

    async def blocks():
        for count in (1, 2):
            signal.raise_signal(signal.SIGINT)
            reached.append(count)

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            complete(blocks())
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    finally:
        signal.signal(signal.SIGINT, before)
    assert reached == [1]


def test_a_signal_that_does_not_interrupt_the_wait_still_wakes_the_loop():
    """One that goes to another thread stands for one that comes just before the wait."""
    is_late = []

    def signal_this_thread():
        main = threading.main_thread().ident
        while sys._current_frames()[main].f_code.co_name != "select":
            threading.Event().wait(0.01)
        signal.pthread_kill(threading.get_ident(), signal.SIGTERM)

    async def waits():
        thread.start()
        began = asyncio.get_running_loop().time()
        try:
            await asyncio.sleep(PATIENCE)
        finally:
            is_late.append(asyncio.get_running_loop().time() - began >= PATIENCE)

    thread, signals = threading.Thread(target=signal_this_thread), Signals()
    signals.release()
    with pytest.raises(SystemExit), signals.handled():
        complete(waits())
    thread.join()
    assert is_late == [False]
    assert signal.set_wakeup_fd(-1) == -1
