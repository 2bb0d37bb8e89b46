"""The cluster's time on a client, whose own clock may be wrong.

Ages and `--since` are computed with it. Each response of a server bounds this machine's clock
offset, which is the same for every cluster.
"""

import time

#: The response header with the cluster's time, in Unix milliseconds.
TIME_HEADER = "zlayer-time"

#: Seconds by which the cluster is ahead of this machine.
_ahead = 0.0


def now() -> float:
    """Return the cluster's time in Unix seconds; this machine's until a server has given it."""
    return time.time() + _ahead


def correct(header: str, asked: float) -> None:
    """Update the offset from a response's header. `asked` is the request's local send time."""
    global _ahead
    if header.isascii() and header.isdecimal() and len(header) < 16:
        server_time = int(header) / 1000
        # The server read its clock at some time between the request and now.
        _ahead = min(max(_ahead, server_time - time.time()), server_time + 0.001 - asked)
