"""What idle watches cost other calls, and what the size of a mirror costs its changes.

Each round measures every figure beside its baseline, on one server; the result has the medians and
ranges of the ratios. The targets are 1.2 for a call beside 2,000 idle watches, and 1.5 for a
mirror's change at 90,000 keys over 500.
"""

import argparse
import asyncio
import contextlib
import statistics
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import zlayer_native as zl
from benches.peers.provenance import require_optimised_core
from benches.peers.turns import shown, spread
from zlayer_native.pytest_plugin import TemporaryCluster

IDLE_WATCHES = 2_000
MIRROR_KEYS = {"small/": 500, "large/": 90_000}
#: Number of calls for each figure of a round.
CALLS = 200
#: Seconds for which the processor time of idle mirrors is measured.
IDLE_SECS = 3.0


async def median_secs(
    call: Callable[[], Awaitable[object]], clock: Callable[[], float] = time.perf_counter
) -> float:
    """Return the median time of a call."""
    times = []
    for _ in range(CALLS):
        before = clock()
        await call()
        times.append(clock() - before)
    return statistics.median(times)


async def time_calls(values: zl.KV) -> dict[str, float]:
    """Return the time of a read, of a write, and of a write until a watch has reported it."""
    async with contextlib.aclosing(values.watch_batches("busy/")) as batches:
        await anext(batches)

        async def put_and_watch() -> None:
            await values.put("busy/key", "value")
            while not (await anext(batches)).changes:
                pass

        return {
            "get": await median_secs(lambda: values.get("plain")),
            "put": await median_secs(lambda: values.put("plain", "value")),
            "watched put": await median_secs(put_and_watch),
        }


@contextlib.asynccontextmanager
async def idle_mirrors(values: zl.KV) -> AsyncIterator[None]:
    """Keep mirrors of prefixes that never change open during the block."""
    mirrors = [values.mirror(f"idle/{number}/") for number in range(IDLE_WATCHES)]
    try:
        await asyncio.gather(*(mirror.__aenter__() for mirror in mirrors))
        yield
    finally:
        await asyncio.gather(*(mirror.close() for mirror in mirrors))


async def time_change(values: zl.KV, prefix: str) -> float:
    """Return this process's processor time for one change of a mirror."""
    async with values.mirror(prefix) as mirror:

        async def change() -> None:
            await values.put(f"{prefix}0", "changed")
            await mirror.changed()

        return await median_secs(change, time.process_time)


async def measure_round(values: zl.KV, other: zl.KV) -> dict[str, float]:
    """Return the figures of one round by name."""
    figures = {}
    for owner, watching in (("its own", values), ("another client's", other)):
        alone = await time_calls(values)
        async with idle_mirrors(watching):
            beside = await time_calls(values)
        for call, secs in beside.items():
            figures[f"{call} beside {owner} idle watches, over alone"] = secs / alone[call]
    async with idle_mirrors(values):
        before = time.process_time()
        await asyncio.sleep(IDLE_SECS)
        figures["idle mirrors, % of a core"] = (time.process_time() - before) / IDLE_SECS * 100
    small, large = [await time_change(values, prefix) for prefix in MIRROR_KEYS]
    return figures | {"a mirror's change at 90,000 keys, over 500": large / small}


async def measure(cluster: TemporaryCluster, rounds: int) -> list[dict[str, float]]:
    """Return the figures of each round."""
    async with cluster.async_client() as client, cluster.async_client() as other:
        for prefix, count in MIRROR_KEYS.items():
            await client.values.put_many({f"{prefix}{key}": bytes(100) for key in range(count)})
        return [await measure_round(client.values, other.values) for _ in range(rounds)]


def main() -> None:
    """Print the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--unoptimised", action="store_true", help="accept a development build")
    arguments = parser.parse_args()
    if not arguments.unoptimised:
        require_optimised_core()
    with TemporaryCluster() as cluster:
        rounds = asyncio.run(measure(cluster, arguments.rounds))
    for name in rounds[0]:
        print(f"{name:60} {shown(spread(figures[name] for figures in rounds))}")


if __name__ == "__main__":
    main()
