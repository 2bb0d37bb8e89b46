"""Gives a command in a replica this process's input and output, and maybe its terminal."""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import signal
import termios
import tty
from collections.abc import AsyncGenerator, Callable, Iterator

from zlayer_native.cli.following import backend_of, each
from zlayer_native.cli.verbs.inside.screen_modes import ScreenModes
from zlayer_native.client.http.client import Api
from zlayer_native.client.inside import targets
from zlayer_native.client.inside.commands import Command
from zlayer_native.errors import Refused
from zlayer_native.model.streams.frames import CHUNK_BYTES, Head
from zlayer_native.model.streams.stream import Stream, check_request
from zlayer_native.system.supervision import start


def converse(
    api: Api,
    target: targets.Target | str,
    kind: str,
    argv: list[str],
    *,
    has_input: bool,
    has_terminal: bool,
) -> int:
    """Run a command to its end, and return its exit code."""
    request: Head = {"argv": argv}
    check_request(request)
    is_raw, code = has_terminal and has_input and os.isatty(0), -1

    async def inputs() -> AsyncGenerator[bytes]:
        escape = _Escape()
        while has_input and (data := await _read_input()):
            yield escape.keys(data) if is_raw else data
        if has_terminal and not has_input:  # The end of input would be a Ctrl-D there.
            await asyncio.Event().wait()

    async def session() -> AsyncGenerator[tuple[int, bytes]]:
        nonlocal code
        backend, is_resized = backend_of(api), asyncio.Event()
        found = await targets.find(backend, target) if isinstance(target, str) else target
        with await found.open(backend, kind) as stream, contextlib.ExitStack() as stack:
            yield 1, b""  # Errors before this one are printed on a terminal that is not raw.
            if has_terminal:
                stack.enter_context(_on_resize(is_resized.set))
                request["terminal"] = {"size": _size(), "term": os.environ.get("TERM", "xterm")}
                stack.callback(start(_send_sizes(stream, is_resized)).cancel)
            command = Command(stream, request, inputs())
            async for written in command.output():
                yield written
            code = command.code

    # The output is written while the event loop stands still, so that a signal interrupts it.
    with contextlib.closing(each(session())) as output, contextlib.ExitStack() as stack:
        next(output)
        modes = None
        if is_raw:
            stack.enter_context(_raw_terminal())
        if has_terminal and os.isatty(1):
            stack.callback(_reset, modes := ScreenModes())
        for descriptor, data in output:
            if modes is not None:
                modes.note(data)
            _write(descriptor, memoryview(data))
    return code


async def _send_sizes(stream: Stream, is_resized: asyncio.Event) -> None:
    while await is_resized.wait():
        is_resized.clear()
        await stream.send({"size": _size()})


def _size() -> tuple[int, int]:
    for descriptor in (0, 1, 2):
        with contextlib.suppress(termios.error):
            if all(size := termios.tcgetwinsize(descriptor)):
                return size
    return 24, 80


@contextlib.contextmanager
def _raw_terminal() -> Iterator[None]:
    """Pass every key on, Ctrl-C and Ctrl-Z too."""
    before = termios.tcgetattr(0)
    try:
        tty.setraw(0, termios.TCSADRAIN)
        yield
    finally:
        with contextlib.suppress(termios.error):  # The terminal has hung up.
            termios.tcsetattr(0, termios.TCSADRAIN, before)


def _reset(modes: ScreenModes) -> None:
    with contextlib.suppress(OSError):  # The terminal has hung up.
        _write(1, memoryview(modes.reset()))


class _Escape:
    """Ends the session at `~.` at the start of a line, as ssh does. There, `~~` is one `~`."""

    def __init__(self) -> None:
        self._is_at_start, self._held = True, b""

    def keys(self, typed: bytes) -> bytes:
        """Return what is passed on."""
        keys = b""
        for key in map(bytes, zip(typed)):
            if (held := self._held) and key == b".":
                raise Refused("the session was ended with ~.", code="failed")
            if self._is_at_start and key == b"~":
                self._held = key
            else:
                keys, self._held = keys + (held if held == key else held + key), b""
            self._is_at_start = key in b"\r\n"
        return keys


@contextlib.contextmanager
def _on_resize(callback: Callable[[], object]) -> Iterator[None]:
    """Have the event loop call back whenever the window gets another size."""
    loop = asyncio.get_running_loop()
    before = signal.signal(signal.SIGWINCH, lambda *_: loop.call_soon_threadsafe(callback))
    try:
        yield
    finally:
        signal.signal(signal.SIGWINCH, before)


async def _read_input() -> bytes:
    """Wait for standard input; return nothing at its end.

    It is not read before it has data: what is typed after the command's end belongs to the shell.
    """
    loop, is_readable = asyncio.get_running_loop(), asyncio.Event()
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


def _write(descriptor: int, data: memoryview) -> None:
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:  # Another program has left it so.
            select.select([], [descriptor], [])
