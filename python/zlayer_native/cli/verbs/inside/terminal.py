"""Gives a command in a replica this process's input and output, and maybe its terminal."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import termios
import tty
from collections.abc import Iterator
from typing import cast

from zlayer_native.cli.verbs.inside.screen_modes import ScreenModes
from zlayer_native.client.http.blocking_backend import BlockingBackend, result_of
from zlayer_native.client.http.blocking_socket import BlockingSocket
from zlayer_native.client.http.client import Api
from zlayer_native.client.inside import targets
from zlayer_native.errors import Refused
from zlayer_native.model.streams.frames import CHUNK_BYTES, Head, pack
from zlayer_native.model.streams.stream import check_request, opened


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
    backend = BlockingBackend(api)
    request: Head = {"argv": argv}
    if has_terminal:
        request["terminal"] = {"size": _size(), "term": os.environ.get("TERM", "xterm")}
    check_request(request)
    found = result_of(targets.find(backend, target)) if isinstance(target, str) else target
    socket = cast("BlockingSocket", result_of(found.open(backend, kind)))
    with socket, contextlib.ExitStack() as stack:
        sources, escape, modes = {0} if has_input else set(), None, None
        if has_terminal:
            sources.add(stack.enter_context(_resizes()))
        if has_terminal and has_input and os.isatty(0):
            stack.enter_context(_raw_terminal())
            escape = _Escape()
        if has_terminal and os.isatty(1):
            stack.callback(_reset, modes := ScreenModes())
        socket.put(pack(request))
        if not sources:
            socket.put(pack({"eof": True}))
        while "exit" not in (frame := _next_frame(socket, sources, escape))[0]:
            if modes is not None:
                modes.note(frame[1])
            _write(frame[0]["fd"], memoryview(frame[1]))
        return int(frame[0]["exit"])


def _next_frame(
    socket: BlockingSocket, sources: set[int], escape: _Escape | None
) -> tuple[Head, bytes]:
    """Pass input and window sizes on until a frame arrives that is not empty."""
    while True:
        for head, data in map(opened, socket.arrived()):
            if head:
                return head, data
        for source in socket.exchange(*(sources if socket.has_room else ())):
            if not (data := _read(source)):
                sources.remove(source)
                socket.put(pack({"eof": True}))
            elif source != 0:
                socket.put(pack({"size": _size()}))
            else:
                socket.put(pack({"fd": 0}, escape.keys(data) if escape else data))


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
def _resizes() -> Iterator[int]:
    """Provide a descriptor that can be read when the window has another size."""
    counter = os.eventfd(0)
    before = signal.signal(signal.SIGWINCH, lambda *_: os.eventfd_write(counter, 1))
    try:
        yield counter
    finally:
        signal.signal(signal.SIGWINCH, before)
        os.close(counter)


def _read(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, CHUNK_BYTES)
    except OSError:
        return b""


def _write(descriptor: int, data: memoryview) -> None:
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:  # Another program has left it so.
            select.select([], [descriptor], [])
