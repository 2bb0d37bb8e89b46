"""Signals that ask a verb to end, as exceptions."""

import contextlib
import os
import signal
import time
from collections.abc import Iterator

from zlayer_native.system.processes.stop_signals import STOP_SIGNALS

#: A second signal within this many seconds is a duplicate, as `timeout` and wrappers send.
_ECHO_SECS = 0.5
#: SIGPIPE on Linux and macOS. Windows has no such signal.
_SIGPIPE = 13


class Signalled(KeyboardInterrupt):
    """This process was asked to end."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.number = number


class Signals:
    """Raises `Signalled` for SIGINT, SIGTERM and SIGHUP, unless they are ignored as under nohup.

    The first signal is held back until `release`: a job that is being created can't be cancelled.
    """

    def __init__(self) -> None:
        self._is_holding = True
        self._first: tuple[int, float] | None = None

    @contextlib.contextmanager
    def handled(self) -> Iterator[None]:
        """Install the signal handlers for the duration of the block.

        If `Signalled` propagates out of the block, or a pipe breaks, the process exits with 128
        plus the signal's number.
        """
        before = {
            number: signal.signal(number, self._handle_signal)
            for number in STOP_SIGNALS
            if signal.getsignal(number) is not signal.SIG_IGN
        }
        try:
            yield
        except Signalled as signalled:
            raise SystemExit(128 + signalled.number) from None
        except BrokenPipeError:
            for descriptor in (1, 2):  # What is still buffered has nowhere to go.
                os.dup2(os.open(os.devnull, os.O_WRONLY), descriptor)
            raise SystemExit(128 + _SIGPIPE) from None
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)

    def release(self) -> None:
        """Stop deferring signals, and raise `Signalled` if one has already arrived."""
        self._is_holding = False
        if self._first is not None:
            raise Signalled(self._first[0])

    def _handle_signal(self, number: int, _: object) -> None:
        if self._first is None:
            self._first = (number, time.monotonic())
            if self._is_holding:
                return
        elif time.monotonic() - self._first[1] < _ECHO_SECS:
            return
        raise Signalled(number)
