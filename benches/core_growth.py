"""Time and memory of `RaftLog` and `LeaseTable` with 100,000 and with a million entries.

Each size runs in a new process. Growth in proportion gives a ratio of 10. The log is written to the
temporary folder; choose the disk with `TMPDIR`.
"""

import contextlib
import multiprocessing
import os
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import zlayer_native as zl

SIZES = (100_000, 1_000_000)
BATCH = [(1, bytes(100))] * 1_000


def resident_mib() -> float:
    """Return this process's resident memory."""
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGESIZE") / (1 << 20)


def measure(size: int) -> dict[str, float]:
    """Return the figures for one size."""
    figures: dict[str, float] = {}

    @contextlib.contextmanager
    def timed(name: str) -> Iterator[None]:
        started = time.perf_counter()
        yield
        figures[f"{name}, ms"] = (time.perf_counter() - started) * 1000

    table, before = zl.LeaseTable(), resident_mib()
    with timed("leases: grant_many"):
        handles = table.grant_many(size, now_ms=0, window_ms=20_000)
    figures["leases: memory, MiB"] = resident_mib() - before
    with timed("leases: renew_many"):
        table.renew_many(handles, now_ms=10_000, window_ms=20_000)
    with timed("leases: expire_many"):
        table.expire_many(now_ms=30_000, max=size)

    with tempfile.TemporaryDirectory() as folder:
        with zl.RaftLog(Path(folder, "log")) as log:
            before = resident_mib()
            with timed("log: append_many"):
                for _ in range(size // len(BATCH)):
                    log.append_many(BATCH)
            figures["log: memory, MiB"] = resident_mib() - before
            with timed("log: backup"):
                log.backup(Path(folder, "backup"))
        with timed("log: open"):
            log = zl.RaftLog(Path(folder, "log"))
        with log:
            with timed("log: read in pages"):
                index = 1
                while page := log.read(index, max_bytes=1 << 20):
                    index += len(page)
            with timed("log: purge_through"):
                log.purge_through(size)
    return figures


def main() -> None:
    """Print a table of the figures."""
    with multiprocessing.get_context("spawn").Pool(1, maxtasksperchild=1) as pool:
        small, large = pool.map(measure, SIZES, chunksize=1)
    print(f"{'':26}{SIZES[0]:>12,}{SIZES[1]:>12,}{'ratio':>8}")
    for name, figure in small.items():
        print(f"{name:26}{figure:12.1f}{large[name]:12.1f}{large[name] / figure:8.1f}")


if __name__ == "__main__":
    main()
