"""Every call on values through every interface, with small and large inputs.

All interfaces talk to one server. The table has the median time of a blocking `Client`'s call, and
the other interfaces' times over that. A command's time includes the start of its process.
"""

import argparse
import asyncio
import os
import statistics
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from benches.peers.provenance import require_optimised_core
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

#: The least number of calls, and the least time, for each median.
CALLS_MIN = 3
SECONDS = 0.1
#: Numbers of keys, and the bytes of each value.
INPUTS = ((7, 37), (3_000, 37), (7, 90_000))


class Call(NamedTuple):
    """A method of `KV` with its arguments, and the arguments of `zlayerd kv` that do the same."""

    method: str
    arguments: tuple[object, ...]
    command: tuple[str, ...] | None = None


def calls_on(prefix: str, stored: dict[str, str]) -> list[Call]:
    """Return the calls on these values. None of them changes the number of keys."""
    key, value = next(iter(stored.items()))
    few = dict([*stored.items()][:5])
    return [
        Call("get", (key,), ("get", key)),
        Call("get_many", ([*stored],), ("get-many", *stored)),
        Call("items", (prefix,), ("ls", prefix)),
        Call("count", (prefix,), ("count", prefix)),
        Call("put", (key, value), ("put", key, value)),
        Call("put_many", (stored,)),
        Call("transact", (few,)),
        Call("increment", ("counter",), ("increment", "counter")),
        Call("expire", (key, 3600), ("expire", key, "1h")),
    ]


def median_seconds(run: Callable[[], object]) -> float:
    """Return the median time of a call."""
    times: list[float] = []
    while len(times) < CALLS_MIN or sum(times) < SECONDS:
        before = time.perf_counter()
        run()
        times.append(time.perf_counter() - before)
    return statistics.median(times)


def time_blocking(values: blocking.KV, call: Call) -> float:
    """Time a call without asyncio."""

    def run() -> object:
        result = getattr(values, call.method)(*call.arguments)
        return [*result] if isinstance(result, Iterator) else result

    return median_seconds(run)


def time_asyncio(runner: asyncio.Runner, values: Any, call: Call) -> float:
    """Time a call with asyncio. Ten calls share the cost of entering the loop."""

    async def run_ten() -> None:
        for _ in range(10):
            result = getattr(values, call.method)(*call.arguments)
            _ = (
                [item async for item in result]
                if isinstance(result, AsyncIterator)
                else await result
            )

    return median_seconds(lambda: runner.get_loop().run_until_complete(run_ten())) / 10


def time_command(env: dict[str, str], call: Call) -> float | None:
    """Time `zlayerd kv`, if it has the call."""
    if call.command is None:
        return None
    command = [Path(sys.executable).with_name("zlayerd"), "kv", *call.command]
    return median_seconds(lambda: subprocess.run(command, env=env, check=True, capture_output=True))


def main() -> None:
    """Print the table."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    require_optimised_core()
    with (
        TemporaryCluster() as cluster,
        cluster.client() as client,
        blocking.connect(
            cluster.env["ZLAYER_ADDR"], token_file=cluster.env["ZLAYER_TOKEN_FILE"]
        ) as remote,
        asyncio.Runner() as runner,
    ):
        async_client = runner.run(cluster.async_client().__aenter__())
        env = os.environ | cluster.env
        print(f"{'':32} {'blocking, ms':>12} {'asyncio':>10} {'connect()':>10} {'zlayerd kv':>10}")
        for keys, size in INPUTS:
            prefix = f"{keys}x{size}/"
            stored = {f"{prefix}{number}": "x" * size for number in range(keys)}
            client.values.put_many(stored)
            for call in calls_on(prefix, stored):
                base = time_blocking(client.values, call)
                others = (
                    time_asyncio(runner, async_client.values, call),
                    time_blocking(remote.values, call),
                    time_command(env, call),
                )
                cells = (f"{other / base:10.1f}" if other else f"{'-':>10}" for other in others)
                print(f"{prefix:12}{call.method:20} {base * 1000:12.3f}", *cells)
        runner.run(async_client.close())


if __name__ == "__main__":
    main()
