"""CPU time of one small change to a dictionary or list, in a large replicated object.

The time is that of the whole process, with its embedded server, and is the median of many calls.
Each item takes about 100 bytes as JSON, unless `--item-bytes` says otherwise.
"""

import argparse
import asyncio
import statistics
import sys
import tempfile
import time
from pathlib import Path

from pydantic import BaseModel

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))

import zlayer_native as zl  # noqa: E402
from benches.peers.provenance import commit, require_optimised_core, write_result  # noqa: E402

CALLS = 21


class Job(BaseModel):
    number: int
    title: str
    is_done: bool = False


class Texts(zl.Replicated):
    """Replaces a value of a dictionary of texts."""

    items: dict[str, str] = {}  # noqa: RUF012 (pydantic copies defaults)

    @zl.command
    def fill(self, count: int, size: int) -> None:
        self.items = {f"{number:010}": str(number).zfill(size - 16) for number in range(count)}

    @zl.command
    def change(self, number: int) -> None:
        self.items[f"{number:010}"] = "changed"


class Queue(zl.Replicated):
    """Takes the first text of a list, and appends one."""

    items: list[str] = []  # noqa: RUF012

    @zl.command
    def fill(self, count: int, size: int) -> None:
        self.items = [str(number).zfill(size - 3) for number in range(count)]

    @zl.command
    def change(self, number: int) -> None:
        self.items.append(self.items.pop(0))


class Jobs(zl.Replicated):
    """Sets a field of one model in a list."""

    items: list[Job] = []  # noqa: RUF012

    @zl.command
    def fill(self, count: int, size: int) -> None:
        self.items = [Job(number=n, title=str(n).zfill(size - 45)) for n in range(count)]

    @zl.command
    def change(self, number: int) -> None:
        self.items[number].is_done = True


KINDS = {"dict of texts": Texts, "list of texts": Queue, "list of models": Jobs}


async def measure(
    cluster: zl.Cluster, kind: type[Texts | Queue | Jobs], count: int, size: int
) -> float:
    """Return the median milliseconds of a change."""
    times = []
    async with cluster.replicated("bench", kind) as state:
        await state.fill(count, size)
        for call in range(CALLS):
            began = time.process_time()
            await state.change(count * call // CALLS)
            times.append((time.process_time() - began) * 1000)
    await cluster.values.delete_prefix("bench/")
    return statistics.median(times)


async def measure_all(args: argparse.Namespace, folder: str) -> dict[str, dict[int, float]]:
    figures: dict[str, dict[int, float]] = {name: {} for name in KINDS}
    async with zl.Cluster.open({"data_dir": folder}) as cluster:
        await cluster.wait_ready(timeout=60)
        for name, kind in KINDS.items():
            for mib in args.mib:
                count = (mib << 20) // args.item_bytes
                figures[name][mib] = await measure(cluster, kind, count, args.item_bytes)
                print(f"{name}, {mib} MiB: {figures[name][mib]:.1f} ms", flush=True)
    return figures


def main() -> None:
    """Measure, print the figures, and write the result file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, nargs="+", default=[1, 20], help="sizes of the state")
    parser.add_argument("--item-bytes", type=int, default=100)
    parser.add_argument("--trial", action="store_true", help="accept any core; keep no result")
    args = parser.parse_args()
    if not args.trial:
        require_optimised_core()
    with tempfile.TemporaryDirectory() as folder:
        figures = asyncio.run(measure_all(args, folder))
    if not args.trial:
        what = "milliseconds of CPU time for a small change of a replicated object, by its MiB"
        write_result("replicated-change", what, {"commit": commit(), "cpu_ms": figures})


if __name__ == "__main__":
    main()
