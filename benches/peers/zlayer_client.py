"""Drives our servers by `zlayer_native.Client`, for `clients.py`.

The Go program `etcd/client` is its twin, but for `fill`. Both take the same words, go on at a line
of input, and answer with lines of JSON:

    zlayer_client.py fill SERVERS COUNT VALUE_BYTES
    zlayer_client.py commits SERVERS IN_FLIGHT VALUE_BYTES SECONDS
    zlayer_client.py hold SERVERS NAME TTL
    zlayer_client.py queue SERVERS NAME TTL COUNT
    zlayer_client.py storm SERVERS NAME TTL COUNT

The client's identity is below the working directory; the first start redeems the token there. A
storm has one of its own, as an identity has at most 256 connections to a server.
"""

import asyncio
import contextlib
import json
import os
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any

import zlayer_native as zl

LEARNED_SERVERS = Path("client/client/identity/servers.json")
KEYS = 100
WARM_UP_SECS = 1.0
#: As many calls as a connection carries at once.
FILL_IN_FLIGHT = 128


def say(answer: Any) -> None:
    print(json.dumps(answer), flush=True)


async def heard() -> None:
    """Return after the next line of input, or at its end."""
    await asyncio.to_thread(sys.stdin.readline)


async def commits(client: zl.Client, in_flight: int, value_bytes: int, secs: float) -> None:
    """Keep `in_flight` puts going for a while after a warm-up, and say how long each took."""
    value = b"x" * value_bytes
    await put(client, in_flight, value, WARM_UP_SECS)
    say("ready")
    await heard()
    began = time.perf_counter()
    took = await put(client, in_flight, value, secs)
    say(time.perf_counter() - began)
    await heard()
    say(took)


async def put(client: zl.Client, in_flight: int, value: bytes, secs: float) -> list[int]:
    """Return the microseconds of each put."""
    took: list[int] = []
    ends = time.perf_counter_ns() + int(secs * 1e9)

    async def one_by_one(number: int) -> None:
        while (began := time.perf_counter_ns()) < ends:
            await client.values.put(f"bench/{number % KEYS}", value)
            took.append((time.perf_counter_ns() - began) // 1000)
            number += 1

    await asyncio.gather(*map(one_by_one, range(in_flight)))
    return took


async def fill(client: zl.Client, count: int, value_bytes: int) -> None:
    """Put values under keys of their own, of which `commits` uses the first ones, and say so."""
    numbers = iter(range(count))

    async def one_by_one() -> None:
        for number in numbers:
            while True:
                # A put that may have been committed can be repeated.
                with contextlib.suppress(zl.NoLeader, zl.OutcomeUnknown, zl.Overloaded):
                    await client.values.put(f"bench/{number}", b"x" * value_bytes)
                    break

    await asyncio.gather(*(one_by_one() for _ in range(FILL_IN_FLIGHT)))
    say("filled")


async def hold(client: zl.Client, name: str, ttl: int) -> None:
    """Acquire a lock, whatever becomes of a server, and keep it until a line of input comes."""
    lock = client.lock(name, ttl=ttl)
    while True:
        asked_ns = time.monotonic_ns()
        with contextlib.suppress(zl.NoLeader):
            await lock.acquire()
            break
    say([lock.fence, asked_ns, time.monotonic_ns()])
    await heard()
    await lock.release()


async def queue(client: zl.Client, name: str, ttl: int, count: int) -> None:
    """Let one waiter more ask for the lock at each line of input; each releases it at once.

    Says when the first one has it, and in the end what came of all.
    """
    order: list[int] = []
    fences: list[int] = []
    hand_over_ms: list[float] = []
    released = 0

    async def take(at: int) -> None:
        nonlocal released
        async with client.lock(name, ttl=ttl) as lock:
            now = time.perf_counter_ns()
            if released:
                hand_over_ms.append((now - released) / 1e6)
            else:
                say("first")
            order.append(at)
            fences.append(lock.fence)
            released = time.perf_counter_ns()

    say("ready")
    async with asyncio.TaskGroup() as waiting:
        for at in range(count):
            await heard()
            waiting.create_task(take(at))
    say({"order": order, "fences": fences, "hand_over_ms": hand_over_ms})


async def storm(servers: str, name: str, ttl: int, count: int) -> None:
    """Let many clients, each with a connection, ask for a lock again and again.

    A line of input lets them begin, another one end once each has had the lock. Then it says when
    who asked for, had and released it.
    """
    holds: list[tuple[int, ...]] = []
    failed: Counter[str] = Counter()
    is_over = asyncio.Event()

    async def ask(client: zl.Client) -> None:
        while not is_over.is_set():
            asked_ns = time.monotonic_ns()
            try:
                async with client.lock(name, ttl=ttl) as lock:
                    held_ns = time.monotonic_ns()
                    # Nobody else may have it before this; the release begins right after.
                    holds.append((lock.fence, asked_ns, held_ns, time.monotonic_ns()))
            except (zl.LockLost, zl.NoLeader, zl.Overloaded) as error:
                failed[type(error).__name__] += 1

    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(open_client(servers, f"storm-{os.getpid()}"))
            for _ in range(count)
        ]
        say("ready")
        await heard()
        async with asyncio.TaskGroup() as asking:
            for client in clients:
                asking.create_task(ask(client))
            await heard()
            is_over.set()
    say({"holds": holds, "failed": failed})


def open_client(servers: str, folder: str) -> zl.Client:
    return zl.Client(servers=servers.split(","), token_file="token", data_dir=folder)


async def main(what: str, servers: str, *words: str) -> None:
    if what == "storm":
        name, ttl, count = words
        return await storm(servers, name, int(ttl), int(count))
    # A client begins at any server that an earlier start has learned of; its twin at those named.
    await asyncio.to_thread(LEARNED_SERVERS.unlink, missing_ok=True)
    async with open_client(servers, "client") as client:
        match what, words:
            case "commits", (in_flight, value_bytes, secs):
                await commits(client, int(in_flight), int(value_bytes), float(secs))
            case "fill", (count, value_bytes):
                await fill(client, int(count), int(value_bytes))
            case "hold", (name, ttl):
                await hold(client, name, int(ttl))
            case "queue", (name, ttl, count):
                await queue(client, name, int(ttl), int(count))
            case _:
                raise SystemExit(__doc__)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
