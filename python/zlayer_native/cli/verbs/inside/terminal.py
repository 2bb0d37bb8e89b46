"""Gives a command in a replica this process's input and output, and maybe its terminal."""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import signal
import termios
import tty
from collections.abc import AsyncGenerator, AsyncIterable, Iterator

from zlayer_native.api_client.client import Api
from zlayer_native.cli.following import backend_of, complete
from zlayer_native.cli.verbs.inside.screen_modes import ScreenModes
from zlayer_native.errors import Refused
from zlayer_native.inside import targets
from zlayer_native.inside.commands import Command, Input
from zlayer_native.streams.descriptors import ready
from zlayer_native.streams.frames import CHUNK_BYTES, Head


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
    backend = backend_of(api)
    request: Head = {"argv": argv}
    if has_terminal:
        request["terminal"] = {"size": _size(), "term": os.environ.get("TERM", "xterm")}

    async def run() -> int:
        found = await targets.find(backend, target) if isinstance(target, str) else target
        with await found.open(backend, kind) as stream, contextlib.ExitStack() as stack:
            inputs, modes = _inputs(has_input, has_terminal), None
            if has_terminal and has_input and os.isatty(0):
                stack.enter_context(_raw_terminal())
                inputs = _until_escape(inputs)
            if has_terminal and os.isatty(1):
                modes = ScreenModes()
                stack.callback(_reset, modes)
            command = Command(stream, request, inputs)
            async with contextlib.aclosing(command.output()) as output:
                async for fd, data in output:
                    if modes is not None:
                        modes.note(data)
                    _write(fd, memoryview(data))
        return command.code

    return complete(run())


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


async def _until_escape(inputs: AsyncIterable[Input]) -> AsyncGenerator[Input]:
    """End the session at `~.` at the start of a line, as ssh does. There, `~~` is one `~`."""
    is_at_start, held = True, b""
    async for item in inputs:
        if isinstance(item, tuple):
            yield item
            continue
        keys = b""
        for key in map(bytes, zip(item)):
            if held and key == b".":
                raise Refused("the session was ended with ~.", code="failed")
            if is_at_start and key == b"~":
                held = key
            else:
                keys, held = keys + (held if held == key else held + key), b""
            is_at_start = key in b"\r\n"
        if keys:
            yield keys


async def _inputs(has_input: bool, has_terminal: bool) -> AsyncGenerator[Input]:
    loop = asyncio.get_running_loop()
    resized: asyncio.Future[None] = loop.create_future()

    def note_resize() -> None:
        if not resized.done():
            resized.set_result(None)

    if has_terminal:
        loop.add_signal_handler(signal.SIGWINCH, note_resize)
    while has_input or has_terminal:
        try:
            await (ready(0, unless=resized) if has_input else resized)
        except PermissionError:  # A file, which is always ready.
            await asyncio.sleep(0)
        if resized.done():
            resized = loop.create_future()
            yield _size()
        elif data := _read():
            yield data
        else:
            return


def _read() -> bytes:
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
