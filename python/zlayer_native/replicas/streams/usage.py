"""The kind `usage`: CPU and memory of all replicas, from one pass over the processes."""

from __future__ import annotations

import asyncio
import os
import time
import weakref
from collections.abc import Mapping
from typing import NamedTuple

from zlayer_native.replicas.streams.call import Call
from zlayer_native.streams.stream import Stream

#: Seconds between the two samples of a rate: at least, and at most.
_SPAN_MIN, _SPAN_MAX = 0.5, 30.0
#: Places in /proc/PID/stat, after the name.
_PARENT, _SESSION, _TIMES, _RESIDENT = 1, 3, slice(11, 15), 21


class _Sample(NamedTuple):
    at: float
    #: Clock ticks and resident pages, by the id of a replica's main process.
    used: dict[int, list[int]]


#: The last sample of each driver: a caller that asks again and again costs one pass each time.
_last: weakref.WeakKeyDictionary[object, _Sample] = weakref.WeakKeyDictionary()


async def serve(stream: Stream, call: Call) -> None:
    """Send the cores and the bytes in use, by fence."""
    pids, before = call.processes.main_pids(), _last.get(call.driver)
    is_usable = before and time.monotonic() - before.at < _SPAN_MAX
    if not (before and is_usable and before.used.keys() >= set(pids.values())):
        before = await asyncio.to_thread(sample, pids)
    await asyncio.sleep(before.at + _SPAN_MIN - time.monotonic())
    now = _last[call.driver] = await asyncio.to_thread(sample, pids)
    ticks, page = os.sysconf("SC_CLK_TCK") * (now.at - before.at), os.sysconf("SC_PAGE_SIZE")
    usage = {
        fence: (round(max(used[0] - before.used[pid][0], 0) / ticks, 3), used[1] * page)
        for fence, pid in pids.items()
        if (used := now.used[pid])[1]
    }
    await stream.send({"usage": usage})


def sample(pids: Mapping[int, int]) -> _Sample:
    """Add up the processes that are in the session of a main process, or descend from those."""
    processes: dict[int, list[bytes]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208 - the quickest
        try:
            descriptor = os.open(f"/proc/{name}/stat", os.O_RDONLY)
            try:
                content = os.read(descriptor, 1024)
            finally:
                os.close(descriptor)
        except OSError:
            continue
        processes[int(name)] = content.rpartition(b")")[2].split(None, _RESIDENT + 1)
    used = {pid: [0, 0] for pid in pids.values()}
    for fields in processes.values():
        ancestor: list[bytes] | None = fields
        for _ in range(64):  # Ids that were reused during the pass could form a circle.
            if not ancestor:
                break
            if (own := used.get(int(ancestor[_SESSION]))) is not None:
                own[0] += sum(map(int, fields[_TIMES]))
                own[1] += int(fields[_RESIDENT])
                break
            ancestor = processes.get(int(ancestor[_PARENT]))
    return _Sample(time.monotonic(), used)
