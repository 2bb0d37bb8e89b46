"""This process's terminal and standard streams on Linux and macOS."""

import asyncio
import contextlib
import os
import select
import signal
import termios
import tty
from collections.abc import Callable, Iterator

from zlayer_native.model.streams.frames import CHUNK_BYTES


def is_terminal(descriptor: int) -> bool:
    """Whether a standard stream is a terminal."""
    return os.isatty(descriptor)


def size() -> tuple[int, int]:
    """Return the rows and columns of the window."""
    for descriptor in (0, 1, 2):
        with contextlib.suppress(termios.error):
            if all(size := termios.tcgetwinsize(descriptor)):
                return size
    return 24, 80


@contextlib.contextmanager
def raw() -> Iterator[None]:
    """Put the terminal in raw mode, so that every key is passed on, even Ctrl-C and Ctrl-Z."""
    before = termios.tcgetattr(0)
    try:
        tty.setraw(0, termios.TCSADRAIN)
        yield
    finally:
        with contextlib.suppress(termios.error):  # The terminal has hung up.
            termios.tcsetattr(0, termios.TCSADRAIN, before)


@contextlib.contextmanager
def on_resize(callback: Callable[[], object]) -> Iterator[None]:
    """Have the event loop call back whenever the window gets another size."""
    loop = asyncio.get_running_loop()
    before = signal.signal(signal.SIGWINCH, lambda *_: loop.call_soon_threadsafe(callback))
    try:
        yield
    finally:
        signal.signal(signal.SIGWINCH, before)


async def read_input() -> bytes:
    """Wait for standard input; return nothing at its end.

    It is not read before it has data: what is typed after the command's end belongs to the shell.
    """
    loop = asyncio.get_running_loop()
    is_readable = asyncio.Event()
    try:
        loop.add_reader(0, is_readable.set)
    except OSError:  # A file can't be waited for, and never blocks.
        await asyncio.sleep(0)
    else:
        try:
            await is_readable.wait()
        finally:
            loop.remove_reader(0)
    try:
        return os.read(0, CHUNK_BYTES)
    except OSError:
        return b""


def write(descriptor: int, data: memoryview) -> None:
    """Write all of the data to standard output or standard error."""
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        # Another program has made the descriptor non-blocking.
        except BlockingIOError:
            select.select([], [descriptor], [])
