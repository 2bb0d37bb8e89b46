"""The kind `usage`: CPU and memory of all replicas, from one pass over the processes."""

from __future__ import annotations

import asyncio
import os
import time
import weakref
from collections.abc import Mapping
from typing import NamedTuple

from zlayer_native.model.streams.stream import Stream
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.streams.call import Call

#: Seconds between the two samples of a rate: at least, and at most.
_SPAN_MIN, _SPAN_MAX = 0.5, 30.0
#: Places in /proc/PID/stat, after the name.
_PARENT, _SESSION, _TIMES, _RESIDENT = 1, 3, slice(11, 15), 21


class _Process(NamedTuple):
    #: Its CPU clock just before the rest was read, nanoseconds.
    clock: int
    #: Until when the rest holds, unless it runs. It can lose pages or its parent while it sleeps.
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


#: The last sample of each driver: a caller that asks again and again costs one pass each time.
_last: weakref.WeakKeyDictionary[object, _Sample] = weakref.WeakKeyDictionary()


async def serve(stream: Stream, call: Call) -> None:
    """Send the cores and the bytes in use, by fence."""
    pids, before = call.processes.main_pids(), _last.get(call.driver)
    is_usable = before and time.monotonic() - before.at < _SPAN_MAX
    if not (before and is_usable and before.used.keys() >= set(pids.values())):
        before = await Bulkhead("").look_up("the list of processes", sample, pids, before)
    await asyncio.sleep(before.at + _SPAN_MIN - time.monotonic())
    now = _last[call.driver] = await Bulkhead("").look_up(
        "the list of processes", sample, pids, before
    )
    ticks, page = os.sysconf("SC_CLK_TCK") * (now.at - before.at), os.sysconf("SC_PAGE_SIZE")
    usage = {
        fence: (round(max(used[0] - before.used[pid][0], 0) / ticks, 3), used[1] * page)
        for fence, pid in pids.items()
        if (used := now.used[pid])[1]
    }
    await stream.send({"usage": usage})


def sample(pids: Mapping[int, int], before: _Sample | None = None) -> _Sample:
    """Add up the processes that are in the session of a main process, or descend from those."""
    processes = _processes(before.processes if before else {})
    used = {pid: [0, 0] for pid in pids.values()}
    for process in processes.values():
        ancestor: _Process | None = process
        for _ in range(64):  # Ids that were reused during the pass could form a circle.
            if not ancestor:
                break
            if (own := used.get(ancestor.session)) is not None:
                own[0] += process.ticks
                own[1] += process.pages
                break
            ancestor = processes.get(ancestor.parent)
    return _Sample(time.monotonic(), used, processes)


def _processes(known: Mapping[int, _Process]) -> dict[int, _Process]:
    """Read only those that have run: a look at a CPU clock costs a fraction of a read."""
    found, now = {}, time.monotonic()
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):  # noqa: PTH208 - the quickest
        try:
            clock = time.clock_gettime_ns(~pid << 3 | 2)  # As from clock_getcpuclockid(3).
            if (old := known.get(pid)) and old.clock == clock and now < old.until:
                found[pid] = old
                continue
            descriptor = os.open(f"/proc/{pid}/stat", os.O_RDONLY)
            try:
                name, _, rest = os.read(descriptor, 1024).rpartition(b")")
            finally:
                os.close(descriptor)
            fields = rest.split(None, _RESIDENT + 1)
            if name.endswith((b"(zlayer-launcher", b"(zlayer-init")):
                fields[_RESIDENT] = b"0"  # Nearly all their pages are shared with the guard.
            family = int(fields[_PARENT]), int(fields[_SESSION])
            ticks, pages = sum(map(int, fields[_TIMES])), int(fields[_RESIDENT])
            found[pid] = _Process(clock, now + _SPAN_MAX, *family, ticks, pages)
        except (OSError, IndexError):  # It has ended.
            continue
    return found
