"""Gives a command in a replica this process's input and output, and maybe its terminal."""

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncGenerator

from zlayer_native.cli.following import backend_of, each
from zlayer_native.cli.verbs.inside.screen_modes import ScreenModes
from zlayer_native.client.http.client import Api
from zlayer_native.client.inside import targets
from zlayer_native.client.inside.commands import Command, exec_request
from zlayer_native.errors import Refused
from zlayer_native.model.streams.stream import Stream, check_request
from zlayer_native.system.supervision import start

if sys.platform == "win32":
    from zlayer_native.cli.verbs.inside import windows_terminal as local
else:
    from zlayer_native.cli.verbs.inside import posix_terminal as local


def converse(
    api: Api,
    target: targets.Target | str,
    kind: str,
    argv: list[str],
    *,
    has_input: bool,
    has_terminal: bool,
    user: str | None = None,
) -> int:
    """Run a command to its end, and return its exit code."""
    request = exec_request(argv, user)
    check_request(request)
    is_raw = has_terminal and has_input and local.is_terminal(0)
    code = -1

    async def inputs() -> AsyncGenerator[bytes]:
        escape = _Escape()
        while has_input and (data := await local.read_input()):
            yield escape.keys(data) if is_raw else data
        # Never signal the end of input: the remote terminal would turn it into a Ctrl-D.
        if has_terminal and not has_input:
            await asyncio.Event().wait()

    async def session() -> AsyncGenerator[tuple[int, bytes]]:
        nonlocal code
        backend = backend_of(api)
        is_resized = asyncio.Event()
        resolved = await targets.find(backend, target) if isinstance(target, str) else target
        with await resolved.open(backend, kind) as stream, contextlib.ExitStack() as stack:
            # The terminal becomes raw only after this empty chunk, so earlier errors print
            # normally.
            yield 1, b""
            if has_terminal:
                stack.enter_context(local.on_resize(is_resized.set))
                request["terminal"] = {
                    "size": local.size(),
                    "term": os.environ.get("TERM", "xterm"),
                }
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
            stack.enter_context(local.raw())
        if has_terminal and local.is_terminal(1):
            stack.callback(_reset, modes := ScreenModes())
        for descriptor, data in output:
            if modes is not None:
                modes.note(data)
            local.write(descriptor, memoryview(data))
    return code


async def _send_sizes(stream: Stream, is_resized: asyncio.Event) -> None:
    while await is_resized.wait():
        is_resized.clear()
        await stream.send({"size": local.size()})


def _reset(modes: ScreenModes) -> None:
    with contextlib.suppress(OSError):  # The terminal has hung up.
        local.write(1, memoryview(modes.reset()))


class _Escape:
    """Ends the session at `~.` at the start of a line, as ssh does. There, `~~` is one `~`."""

    def __init__(self) -> None:
        self._is_at_start, self._held = True, b""

    def keys(self, typed: bytes) -> bytes:
        """Return the typed bytes that should be sent to the remote command."""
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
