"""The modes of a terminal's screen that a program which is cut off leaves behind."""

from __future__ import annotations

import re

_SWITCH = re.compile(rb"\x1b\[\?([0-9;]{1,40})([hl])")
#: The usual state of each mode: cursor keys, the alternate screen, reports of the mouse and the
#: focus, and marked pastes are off; wrapping and the cursor are on.
_USUAL = dict.fromkeys(b"1 47 1047 1049 1000 1002 1003 1004 1006 2004".split(), b"l")
_USUAL |= {b"7": b"h", b"25": b"h"}


class ScreenModes:
    """The modes that are not as usual."""

    def __init__(self) -> None:
        self._changed: set[bytes] = set()
        self._last = b""

    def note(self, output: bytes) -> None:
        """Take what is written to the terminal. A sequence may be split between two calls."""
        output = self._last + output
        for numbers, state in _SWITCH.findall(output):
            for mode in _USUAL.keys() & numbers.split(b";"):
                (self._changed.discard if state == _USUAL[mode] else self._changed.add)(mode)
        self._last = output[-44:]

    def reset(self) -> bytes:
        """Return what undoes them, and the colours and the keypad's mode that go with them."""
        undone = b"".join(b"\x1b[?" + mode + _USUAL[mode] for mode in sorted(self._changed))
        return undone and undone + b"\x1b[m\x1b>"
