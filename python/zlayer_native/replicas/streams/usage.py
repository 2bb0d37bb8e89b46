"""The stream kind `usage`: CPU and memory of all replicas, from one pass over the processes."""

import asyncio
import os
import time
import weakref
from collections.abc import Mapping
from typing import NamedTuple

from zlayer_native.model.streams.stream import Stream
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.machine.process_stat import (
    CPU_TICKS,
    PARENT,
    RESIDENT_PAGES,
    SESSION,
    read_stat,
)

#: Minimum and maximum seconds between the two samples of a rate.
_SPAN_MIN, _SPAN_MAX = 0.5, 30.0


class _Process(NamedTuple):
    #: The process's CPU clock in nanoseconds, read just before the other fields.
    clock: int
    #: The time at which to read the process again even if it hasn't run, since a sleeping process
    #: can lose pages or its parent.
    until: float
    parent: int
    session: int
    ticks: int
    pages: int


class _Sample(NamedTuple):
    at: float
    #: Clock ticks and resident pages, by the id of a replica's main process.
    used: dict[int, list[int]]
    processes: dict[int, _Process]


#: The last sample for each driver, so that a polling caller costs only one pass per request.
_last: weakref.WeakKeyDictionary[object, _Sample] = weakref.WeakKeyDictionary()


async def serve(stream: Stream, call: Call) -> None:
    """Send the cores and the bytes in use, by fence."""
    pids = call.processes.main_pids()
    before = _last.get(call.driver)
    is_usable = before and time.monotonic() - before.at < _SPAN_MAX
    if not (before and is_usable and before.used.keys() >= set(pids.values())):
        before = await Bulkhead("").look_up("the list of processes", sample, pids, before)
    await asyncio.sleep(before.at + _SPAN_MIN - time.monotonic())
    now = _last[call.driver] = await Bulkhead("").look_up(
        "the list of processes", sample, pids, before
    )
    elapsed_ticks = os.sysconf("SC_CLK_TCK") * (now.at - before.at)
    page_bytes = os.sysconf("SC_PAGE_SIZE")
    usage = {
        fence: (
            round(max(used[0] - before.used[pid][0], 0) / elapsed_ticks, 3),
            used[1] * page_bytes,
        )
        for fence, pid in pids.items()
        if (used := now.used[pid])[1]
    }
    await stream.send({"usage": usage})


def sample(pids: Mapping[int, int], before: _Sample | None = None) -> _Sample:
    """Sum the usage of the processes in each main process's session, and of their descendants."""
    processes = _processes(before.processes if before else {})
    used = {pid: [0, 0] for pid in pids.values()}
    for process in processes.values():
        ancestor: _Process | None = process
        for _ in range(64):  # Bounded: pids that were reused during the pass could form a cycle.
            if not ancestor:
                break
            if (total := used.get(ancestor.session)) is not None:
                total[0] += process.ticks
                total[1] += process.pages
                break
            ancestor = processes.get(ancestor.parent)
    return _Sample(time.monotonic(), used, processes)


def _processes(known: Mapping[int, _Process]) -> dict[int, _Process]:
    """Return all processes, rereading only those that have run: a CPU clock is cheap to check."""
    processes = {}
    now = time.monotonic()
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):  # noqa: PTH208 - the fastest way
        try:
            # The id that clock_getcpuclockid(3) returns.
            clock = time.clock_gettime_ns(~pid << 3 | 2)
            if (old := known.get(pid)) and old.clock == clock and now < old.until:
                processes[pid] = old
                continue
            name, fields = read_stat(pid)
            if name in (b"zlayer-launcher", b"zlayer-init"):
                fields[RESIDENT_PAGES] = b"0"  # Nearly all their pages are shared with the guard.
            family = int(fields[PARENT]), int(fields[SESSION])
            ticks, pages = sum(map(int, fields[CPU_TICKS])), int(fields[RESIDENT_PAGES])
            processes[pid] = _Process(clock, now + _SPAN_MAX, *family, ticks, pages)
        except OSError, IndexError:  # It has ended.
            continue
    return processes
