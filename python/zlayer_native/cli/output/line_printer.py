"""Prints interleaved lines from several writers, including unfinished ones like progress bars."""

import os
import sys
from collections.abc import Hashable
from typing import TextIO

from zlayer_native.model.text import text as formatting


class LinePrinter:
    """Prints lines from several writers, and shows a line before its newline has arrived.

    If another writer's line interrupts an unfinished line, the rest continues on a new line. After
    a carriage return, a terminal redraws the unfinished line, while a file or pipe gets a new line.

    Args:
        is_raw: write UTF-8 whatever the locale, and do not escape control characters.
    """

    def __init__(self, *, is_raw: bool = False) -> None:
        self._is_raw = is_raw
        #: Writers that have an unfinished line.
        self._begun: set[Hashable] = set()
        #: The writer and the stream of the line that the cursor is on.
        self._open: tuple[Hashable, TextIO] | None = None
        self._has_returned = False

    def lines(self, writer: Hashable, prefix: str, text: str, to: TextIO) -> None:
        """Print lines, each after `prefix`. The first completes the writer's unfinished line."""
        if writer in self._begun:
            first, line_end, text = text.partition("\n")
            self.unfinished(writer, prefix, first, to)
            self._begun.discard(writer)
            if not line_end:
                return self.close()
        self.close()
        prefix = self._shown(prefix)
        return self._write(to, prefix + self._shown(text).replace("\n", f"\n{prefix}") + "\n")

    def unfinished(self, writer: Hashable, prefix: str, text: str, to: TextIO) -> None:
        """Print the next part of a line that has no end yet."""
        self._begun.add(writer)
        redraws = to.isatty() and os.environ.get("TERM") != "dumb"
        for number, frame in enumerate(text.split("\r")):
            is_own = self._open == (writer, to)
            self._has_returned |= is_own and number > 0
            if not frame:
                continue
            if not is_own or (self._has_returned and not redraws):
                self.close()
            start = "\r" if self._has_returned else ""
            if self._open is None or self._has_returned:
                start += self._shown(prefix)
            self._write(to, start + self._shown(frame))
            self._open = (writer, to)
            self._has_returned = False

    def close(self) -> None:
        """End the open line, so that something else can be printed."""
        if self._open is not None:
            (_, to), self._open, self._has_returned = self._open, None, False
            self._write(to, "\n")

    def note(self, content: str) -> None:
        """Print a remark to standard error, on a line of its own."""
        if self._open is not None and (self._open[1] is sys.stderr or self._open[1].isatty()):
            self.close()
        formatting.note(content)

    def _shown(self, text: str) -> str:
        return text if self._is_raw else formatting.plain_lines(formatting.without_colours(text))

    def _write(self, to: TextIO, text: str) -> None:
        if self._is_raw:
            to.buffer.write(text.encode(errors="replace"))
        else:
            to.write(text)
        to.flush()
