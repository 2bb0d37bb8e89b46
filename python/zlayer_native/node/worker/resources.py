"""This machine's CPU, memory and disk usage, sampled periodically and sent with heartbeats."""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Protocol

import psutil

from zlayer_native.enrollment.profile import disk_bytes, usable_cores
from zlayer_native.system.machine import cgroup

#: Seconds until the second sample. Short, because CPU usage needs two samples.
_SECOND_SAMPLE_SECS = 1.0
#: Seconds between samples, equal to the shortest default TTL. A sample takes about 200 µs.
_PERIOD_SECS = 10.0
#: Minimum core-seconds between two samples to compute CPU usage; the kernel counts in hundredths.
_CORE_SECS_MIN = 0.2
#: Seconds to wait for a disk reading. A healthy disk responds in about 20 µs.
_QUICK_SECS = 0.005
#: Seconds to wait for the first disk reading, which has no earlier value to fall back on.
_FIRST_SECS = 1.0


@dataclass(frozen=True)
class ResourceUsage:
    """Resource usage of the machine, or of the cgroup that limits this process.

    `cpu_millicores` is the mean since the last sample, or 0.
    """

    cpu_millicores: int
    memory_bytes: int
    disk_bytes: int
    disk_free_bytes: int = 0


class ResourceSink(Protocol):
    """The receiver of the samples: a session."""

    def set_resources(
        self, cpu_millicores: int, memory_bytes: int, disk_bytes: int, disk_free_bytes: int
    ) -> None:
        """Set the usage that the next reports carry."""


class _BackgroundReading:
    """Reads values on a separate thread, so that a hung mount blocks the caller only briefly.

    At most one thread runs; while it hangs, the last values are returned. It is a daemon thread, so
    it does not prevent the program from exiting.
    """

    def __init__(self, read: Callable[[], tuple[int, int]]) -> None:
        self._read = read
        self._value = 0, 0
        self._thread: threading.Thread | None = None

    def value(self) -> tuple[int, int]:
        """Start a new reading, wait briefly, and return the latest values; initially zeros."""
        if self._thread is None or not self._thread.is_alive():
            secs = _FIRST_SECS if self._thread is None else _QUICK_SECS
            self._thread = threading.Thread(target=self._update, name="zlayer-disk", daemon=True)
            with contextlib.suppress(RuntimeError):  # A replica may have used up all threads.
                self._thread.start()
                self._thread.join(secs)
        return self._value

    def _update(self) -> None:
        self._value = self._read()


class ResourceSampler:
    """Samples the machine's counters.

    Args:
        data_dir: a folder on the disk whose usage is reported.
        cpu: returns cumulative busy and total core-seconds.
        memory: returns bytes in use.
        disk: returns bytes in use, and bytes that are free.
        cores: number of usable cores; None detects it.
    """

    def __init__(
        self,
        data_dir: Path,
        *,
        cpu: Callable[[], tuple[float, float]] | None = None,
        memory: Callable[[], int] | None = None,
        disk: Callable[[], tuple[int, int]] | None = None,
        cores: float | None = None,
    ) -> None:
        self._cpu = cpu or _cpu_reader()
        self._memory = memory or _memory_reader()
        self._disk = _BackgroundReading(disk or (lambda: disk_bytes(data_dir)[1:]))
        self._cores = cores or usable_cores()
        self._last = self._cpu()

    def sample(self) -> ResourceUsage:
        """Return the usage since the last sample, or since the sampler was created."""
        last, self._last = self._last, self._cpu()
        busy_s = self._last[0] - last[0]
        total_s = self._last[1] - last[1]
        # Counters may step back a little, as idle time does on Linux.
        share = min(1.0, max(0.0, busy_s / total_s)) if total_s >= _CORE_SECS_MIN else 0.0
        return ResourceUsage(round(share * self._cores * 1000), self._memory(), *self._disk.value())

    async def report(
        self, sink: ResourceSink, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    ) -> None:
        """Pass samples to `sink` periodically, until cancelled."""
        await sleep(_SECOND_SAMPLE_SECS)
        while True:
            with contextlib.suppress(OSError):  # Out of descriptors: keep the last sample.
                sink.set_resources(*astuple(self.sample()))
            await sleep(_PERIOD_SECS)


def _cpu_reader() -> Callable[[], tuple[float, float]]:
    """Return the reader of CPU usage: the machine's, or that of the cgroup which limits it."""
    limit = cgroup.cpu_limit()
    return limit.seconds if limit and limit.cores < (psutil.cpu_count() or 1) else _cpu_seconds


def _cpu_seconds() -> tuple[float, float]:
    times = psutil.cpu_times()
    # The kernel counts a guest's time in `user` and `nice` as well.
    total = sum(times) - getattr(times, "guest", 0.0) - getattr(times, "guest_nice", 0.0)
    return total - times.idle - getattr(times, "iowait", 0.0), total


def _memory_reader() -> Callable[[], int]:
    """Return the reader of memory usage: the machine's, or that of the cgroup which limits it."""
    limit = cgroup.memory_limit()
    is_limited = limit is not None and limit.limit_bytes < psutil.virtual_memory().total
    return limit.used_bytes if limit is not None and is_limited else _memory_bytes


def _memory_bytes() -> int:
    memory = psutil.virtual_memory()
    return int(memory.total - memory.available)
