"""Measures operations for `python_clients.py`. As a program, it measures etcd-client-py.

That client needs an older Python, so this file imports nothing of the project. Each line of the
program's input is `[operation, in_flight, seconds]` as JSON, and is answered with the rate.
"""

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

VALUE = bytes(100)
PREFIX = "bench/list/"
LISTED = [f"{PREFIX}{number:05}" for number in range(5_000)]
LISTING = "list 5,000 keys"

#: Takes the number of the task that calls it, which chooses the key or the lock.
Operation = Callable[[int], Awaitable[object]]


def common_etcd_operations(client: Any) -> dict[str, Operation]:
    async def listing(_: int) -> None:
        assert len(list(await client.get_prefix(PREFIX.encode()))) == len(LISTED)

    return {
        "put": lambda task: client.put(f"bench/key{task}".encode(), VALUE),
        "get": lambda _: client.get(b"bench/key0"),
        LISTING: listing,
    }


async def rate(operation: Operation, in_flight: int, seconds: float) -> float:
    """Return the operations per second of `in_flight` tasks that each repeat `operation`."""
    count, began = 0, time.perf_counter()

    async def repeat(task: int) -> None:
        nonlocal count
        while time.perf_counter() < began + seconds:
            await operation(task)
            count += 1

    await asyncio.gather(*map(repeat, range(in_flight)))
    return count / (time.perf_counter() - began)


async def serve(etcd_address: str) -> None:
    import etcd_client  # Only target/etcd-client has it.

    async with etcd_client.Client([f"http://{etcd_address}"]).connect() as client:
        operations = common_etcd_operations(client)
        for line in sys.stdin:
            name, in_flight, seconds = json.loads(line)
            print(await rate(operations[name], in_flight, seconds), flush=True)


if __name__ == "__main__":
    asyncio.run(serve(sys.argv[1]))
