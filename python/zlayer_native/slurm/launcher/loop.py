"""An event loop. Importing asyncio would double the time and memory that each `srun` takes."""

from __future__ import annotations

import os
import select
import signal
import time
from collections.abc import Callable

#: Longest single wait: `poll` takes at most 24 days.
_WAIT_SECS_MAX = 3600.0


class Loop:
    """Calls functions for descriptors that are ready, for signals, and after delays."""

    def __init__(self) -> None:
        self._signals, wakeup = os.pipe()
        os.set_blocking(wakeup, False)
        signal.set_wakeup_fd(wakeup, warn_on_full_buffer=False)
        self.readers: dict[int, Callable[[], object]] = {self._signals: self._take_signals}
        self.writers: dict[int, Callable[[], object]] = {}
        self._handlers: dict[int, Callable[[int], object]] = {}
        self._timers: list[tuple[float, Callable[[], object]]] = []

    def on_signals(self, handler: Callable[[int], object], *numbers: int) -> None:
        """Handle these signals between other calls."""
        for number in numbers:
            self._handlers[number] = handler
            signal.signal(number, lambda *_: None)

    def after(self, seconds: float, call: Callable[[], object]) -> None:
        """Schedule a call after a delay."""
        self._timers.append((time.monotonic() + seconds, call))
        self._timers.sort(key=lambda timer: timer[0])

    def run_until(self, is_done: Callable[[], object], every: float = _WAIT_SECS_MAX) -> None:
        """Run until a condition holds. It is checked after each event, and `every` few seconds."""
        while not is_done():
            poll = select.poll()
            for descriptor in {**self.readers, **self.writers}:
                reads = descriptor in self.readers
                writes = descriptor in self.writers
                poll.register(descriptor, select.POLLIN * reads | select.POLLOUT * writes)
            wait = min(every, self._timers[0][0] - time.monotonic()) if self._timers else every
            for descriptor, events in poll.poll(max(0, wait) * 1000):
                if events & ~select.POLLOUT and descriptor in self.readers:
                    self.readers[descriptor]()
                if events & ~select.POLLIN and descriptor in self.writers:
                    self.writers[descriptor]()
            while self._timers and self._timers[0][0] <= time.monotonic():
                self._timers.pop(0)[1]()

    def forget(self, descriptor: int) -> None:
        """Stop watching a descriptor."""
        self.readers.pop(descriptor, None)
        self.writers.pop(descriptor, None)

    def _take_signals(self) -> None:
        for number in os.read(self._signals, 4096):
            if number in self._handlers:
                self._handlers[number](number)
