"""The least that a call can take on this machine: a bare round trip, and a sync."""

import socket
import subprocess
import sys
import time
from pathlib import Path

from zlayer_native.bench.stats import fdatasync_us

_MESSAGE = bytes(100)
_ECHO = """
import socket, sys
with socket.socket(fileno=int(sys.argv[1])) as peer:
    while request := peer.recv(4096):
        peer.send(request)
"""


def time_floors(folder: Path, seconds: float) -> dict[str, float]:
    """Return the microseconds of a round trip between two Python processes, and of a sync."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        over_tcp = socket.create_connection(listener.getsockname()), listener.accept()[0]
    return {
        "round trip over a Unix socket": _round_trip_us(*socket.socketpair(), seconds),
        "round trip over TCP": _round_trip_us(*over_tcp, seconds),
        "sync": fdatasync_us(folder, 200)["p50"],
    }


def _round_trip_us(own_end: socket.socket, other_end: socket.socket, seconds: float) -> float:
    command = [sys.executable, "-c", _ECHO, str(other_end.fileno())]
    with other_end, subprocess.Popen(command, pass_fds=[other_end.fileno()]), own_end:
        own_end.send(_MESSAGE)
        own_end.recv(4096)  # The other process has started.
        began, count = time.perf_counter(), 0
        while (elapsed := time.perf_counter() - began) < seconds:
            own_end.send(_MESSAGE)
            own_end.recv(4096)
            count += 1
    return elapsed / count * 1e6
