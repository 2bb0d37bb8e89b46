"""The cluster's time on a client, whose own clock may be wrong.

Ages and `--since` are reckoned with it. Each answer of a server bounds how far this machine's clock
is off, which does not depend on the cluster that was asked.
"""

from __future__ import annotations

import time

#: The header of an answer that has the cluster's time, in Unix milliseconds.
TIME_HEADER = "zlayer-time"

#: Seconds by which the cluster is ahead of this machine.
_ahead = 0.0


def now() -> float:
    """Return the cluster's time in Unix seconds; this machine's until a server has given it."""
    return time.time() + _ahead


def correct(header: str, asked: float) -> None:
    """Take in the header of an answer to a request that was sent at this machine's time `asked`."""
    global _ahead
    if header.isascii() and header.isdecimal() and len(header) < 16:
        given = int(header) / 1000
        # The server has read its clock at some time between the request and now.
        _ahead = min(max(_ahead, given - time.time()), given + 0.001 - asked)
