"""Restores the terminal modes that an interrupted remote program has left changed."""

import re

_SWITCH = re.compile(rb"\x1b\[\?([0-9;]{1,40})([hl])")
#: The usual state of each mode: cursor keys, the alternate screen, reports of the mouse and the
#: focus, and marked pastes are off; wrapping and the cursor are on.
_USUAL = dict.fromkeys(b"1 47 1047 1049 1000 1002 1003 1004 1006 2004".split(), b"l")
_USUAL |= {b"7": b"h", b"25": b"h"}


class ScreenModes:
    """Tracks which modes differ from their defaults."""

    def __init__(self) -> None:
        self._changed: set[bytes] = set()
        self._last = b""

    def note(self, output: bytes) -> None:
        """Scan output to the terminal for mode changes. A sequence may be split between calls."""
        output = self._last + output
        for numbers, state in _SWITCH.findall(output):
            for mode in _USUAL.keys() & numbers.split(b";"):
                (self._changed.discard if state == _USUAL[mode] else self._changed.add)(mode)
        self._last = output[-44:]

    def reset(self) -> bytes:
        """Return the escape sequences that reset the changed modes, the colours and the keypad."""
        undone = b"".join(b"\x1b[?" + mode + _USUAL[mode] for mode in sorted(self._changed))
        return undone and undone + b"\x1b[m\x1b>"
