"""`--watch`: prints a response again whenever it changes."""

import contextlib
import functools
import io
import shutil
import sys
from collections.abc import Callable
from time import sleep

from zlayer_native.cli import output
from zlayer_native.cli.output import Format
from zlayer_native.client.following.read_backend import TransientErrors
from zlayer_native.client.http.client import Api

#: Poll interval in seconds. A lost connection makes a node Suspect within a second.
_PERIOD_SECS = 1.0
_UP, _CLEAR_LINE, _CLEAR_BELOW = "\x1b[{lines}A", "\x1b[K", "\x1b[J"


def show[Found](
    api: Api,
    watch: bool,
    output_format: Format,
    fetch: Callable[[], Found],
    draw: Callable[[Found], None],
) -> None:
    """Print what a server answers; with `watch` again and again, until Ctrl-C.

    A server that goes away meanwhile is asked until it answers again.

    Args:
        api: the API.
        watch: whether to keep polling.
        output_format: the wanted format; while watching, each document is one of a stream.
        fetch: asks the server; returns the document.
        draw: prints it in the wanted format.

    Raises:
        ApiError: the first call failed, or a later error is permanent.
    """
    if not watch:
        draw(fetch())
        return
    trouble = TransientErrors(output.note)
    screen = _Screen()
    document: Found | None = fetch()
    while True:
        if document is None:
            screen.leave()  # A warning was printed below the last frame.
        elif output.is_document(output_format):
            screen.show(functools.partial(output.line, output_format, document))
        else:
            screen.show(functools.partial(draw, document))
        sleep(_PERIOD_SECS)
        document = trouble.attempt(fetch)


class _Screen:
    """Prints frames. On a terminal, each frame replaces the previous one."""

    def __init__(self) -> None:
        self._in_place = output.on_terminal()
        self._last = ("", "")
        self._lines = 0

    def show(self, draw: Callable[[], None]) -> None:
        """Print what `draw` prints, if it differs from the last time."""
        frame = _Frame(self._in_place)
        # When frames replace each other, remarks are part of the frame and are replaced with it.
        remarks = frame if self._in_place else io.StringIO()
        with contextlib.redirect_stdout(frame), contextlib.redirect_stderr(remarks):
            draw()
        now = (frame.getvalue(), remarks.getvalue())
        if now != self._last:
            self._last = now
            self._print(*now)

    def leave(self) -> None:
        """Keep the last frame on the screen, and print the next one below it."""
        self._lines = 0

    def _print(self, frame: str, remarks: str) -> None:
        if not self._in_place:
            print(frame, end="", flush=True)
            print(remarks, end="", file=sys.stderr, flush=True)
            return
        lines = frame.splitlines()
        room = shutil.get_terminal_size().lines - 1
        if len(lines) > room:
            lines[room - 1 :] = [f"and {len(lines) - room + 1} more lines"]
        up = _UP.format(lines=self._lines) if self._lines else ""
        drawn = "".join(f"{line}{_CLEAR_LINE}\n" for line in lines)
        sys.stdout.write(f"{up}{drawn}{_CLEAR_BELOW}")
        sys.stdout.flush()
        self._lines = len(lines)


class _Frame(io.StringIO):
    """Captures output, while reporting whether the real output is a terminal."""

    def __init__(self, is_terminal: bool) -> None:
        super().__init__()
        self._is_terminal = is_terminal

    def isatty(self) -> bool:
        return self._is_terminal
