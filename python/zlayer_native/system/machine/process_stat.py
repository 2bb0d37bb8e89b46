"""Reads `/proc/PID/stat` where psutil does not fit.

psutil's start times move with the wall clock, and it is too slow for a command's start, or for a
pass over all processes.
"""

import os

#: Indexes of the fields that `read_stat` returns.
PARENT, SESSION, CPU_TICKS, _STARTED, RESIDENT_PAGES = 1, 3, slice(11, 15), 19, 21


def read_stat(pid: int) -> tuple[bytes, list[bytes]]:
    """Return a process's name, and the fields after it. Raises `OSError` if it has ended."""
    descriptor = os.open(f"/proc/{pid}/stat", os.O_RDONLY)
    try:
        start, _, rest = os.read(descriptor, 1024).rpartition(b")")
    finally:
        os.close(descriptor)
    return start.partition(b"(")[2], rest.split(None, RESIDENT_PAGES + 1)


def parent_pid(pid: int) -> int:
    """Return the id of a process's parent; raises as `read_stat`."""
    return int(read_stat(pid)[1][PARENT])


def start_ticks(pid: int) -> int:
    """Return the clock ticks from the boot to a process's start; raises as `read_stat`."""
    return int(read_stat(pid)[1][_STARTED])
