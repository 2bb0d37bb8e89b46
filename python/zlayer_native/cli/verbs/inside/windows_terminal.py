"""This process's console and standard streams on Windows; the twin of `posix_terminal`."""

import asyncio
import contextlib
import os
import threading
from collections.abc import Callable, Iterator

from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.system.windows import console
from zlayer_native.system.windows.waiting import SLICE_SECS

is_terminal, raw = console.is_console, console.raw_terminal


def size() -> tuple[int, int]:
    """Return the rows and columns of the window."""
    for descriptor in (1, 2):
        with contextlib.suppress(OSError, ValueError):
            if all(size := os.get_terminal_size(descriptor)):
                return size.lines, size.columns
    return 24, 80


@contextlib.contextmanager
def on_resize(callback: Callable[[], object]) -> Iterator[None]:
    """Have the event loop call back whenever the window gets another size. No signal says so."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def compare(before: tuple[int, int]) -> None:
        nonlocal timer
        if (now := size()) != before:
            callback()
        timer = loop.call_later(SLICE_SECS, compare, now)

    timer = loop.call_later(SLICE_SECS, compare, size())
    try:
        yield
    finally:
        timer.cancel()


async def read_input() -> bytes:
    """Wait for standard input; return nothing at its end. An event loop can't wait for it."""
    loop = asyncio.get_running_loop()
    arrived = asyncio.Queue[bytes]()

    def read() -> None:
        try:
            data = console.read_input(CHUNK_BYTES)
        except OSError:
            data = b""
        with contextlib.suppress(RuntimeError):  # The session has ended.
            loop.call_soon_threadsafe(arrived.put_nowait, data)

    # Use a daemon thread. At exit, Python would wait for a thread of the loop's pool, which would
    # block until a key is pressed.
    threading.Thread(target=read, daemon=True).start()
    return await arrived.get()


def write(descriptor: int, data: memoryview) -> None:
    """Write all of the data to standard output or standard error."""
    with console.utf8_output() if os.isatty(descriptor) else contextlib.nullcontext():
        while data:
            data = data[os.write(descriptor, data) :]
