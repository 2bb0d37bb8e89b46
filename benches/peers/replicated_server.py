"""An embedded server with a replicated object and a load; answers each JSON line with one.

Usage: replicated_server.py CONFIG_FILE

The object and the load are those of pysyncobj_server.py.
"""

import asyncio
import itertools
import json
import statistics
import sys
import time
from typing import Any

import psutil

import zlayer_native as zl
from zlayer_native.bench.stats import quantile

NAME = "bench/store"
KEYS = 100


class Store(zl.Replicated):
    """Replicated values by key."""

    values: dict[str, str] = {}  # noqa: RUF012 (pydantic copies defaults)

    @zl.command
    def put(self, key: str, value: str) -> None:
        self.values[key] = value


class RequestHandler:
    def __init__(self, cluster: zl.Cluster, store: Store) -> None:
        self.cluster = cluster
        self.store = store
        self.numbers = itertools.count()

    async def status(self) -> dict[str, Any]:
        await self.store.sync()
        return {"is_leader": self.cluster.is_leader(), "values": self.store.values}

    async def load(
        self, in_flight: int, value_bytes: int, seconds: float = 86_400, count: int = sys.maxsize
    ) -> dict[str, Any]:
        """Keep a number of puts in flight, for `seconds` or until `count` are done."""
        times: list[float] = []
        numbers = itertools.islice(self.numbers, count)
        start = time.perf_counter()

        async def lane() -> None:
            while (began := time.perf_counter()) < start + seconds:
                if (number := next(numbers, None)) is None:
                    return
                await self.store.put(f"key-{number % KEYS}", str(number).zfill(value_bytes))
                times.append((time.perf_counter() - began) * 1000)

        await asyncio.gather(*(lane() for _ in range(in_flight)))
        return {
            "in_flight": in_flight,
            "commits_per_second": len(times) / (time.perf_counter() - start),
            "p50_ms": quantile(times, 0.5),
            "p99_ms": quantile(times, 0.99),
        }

    async def footprint(self) -> dict[str, Any]:
        """Return the object's stored bytes, this process's memory, and the time to open a copy."""
        stored = await self.cluster.values.snapshot(f"{NAME}/")
        times = []
        for _ in range(3):
            began = time.perf_counter()
            async with self.cluster.replicated(NAME, Store):
                times.append((time.perf_counter() - began) * 1000)
        return {
            "stored_bytes": sum(len(item.key) + len(item.value) for item in stored.items),
            "resident_bytes": psutil.Process().memory_info().rss,
            "python_blocks": sys.getallocatedblocks(),
            "open_ms": statistics.median(times),
        }


async def main(config: str) -> None:
    async with zl.Cluster.open(config) as cluster:
        await cluster.wait_ready(timeout=60)
        async with cluster.replicated(NAME, Store) as store:
            handler = RequestHandler(cluster, store)
            while line := await asyncio.to_thread(sys.stdin.readline):
                question = json.loads(line)
                answer = await getattr(handler, question.pop("do"))(**question)
                print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
