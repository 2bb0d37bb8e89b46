"""Clients and workers with every grant, and the long calls that they make."""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from pathlib import Path
from typing import Any

import zlayer_native as zl
from tests.cluster.support.servers import OneServer, Servers
from tests.patience import PATIENCE
from zlayer_native.enrollment.server_list import ServerList

GRANTS = ("kv:rw:", "lock:", "elect:", "nodes:read", "services:read")


def options(running: Servers, role: str, dialled: Sequence[OneServer] = ()) -> dict[str, Any]:
    """The arguments of a new `Client` or `Worker`; it is given all servers, or `dialled`."""
    allowed = [word for grant in GRANTS for word in ("--allow", grant)]
    folder = tempfile.mkdtemp(prefix=role, dir=running.root)
    return {
        "servers": [server.workers for server in dialled or running.up],
        "token_file": running.token("--role", role, *allowed),
        "data_dir": folder,
        "name": f"{role}-{len(list(running.root.iterdir()))}",
    }


@contextlib.asynccontextmanager
async def caller(
    running: Servers, role: str, dialled: Sequence[OneServer] = ()
) -> AsyncIterator[zl.ClusterAccess]:
    """A client or worker that is connected, and has learned of all servers."""
    arguments = options(running, role, dialled)
    learned = ServerList(Path(arguments["data_dir"], role, "identity"))

    async def knows_all_servers() -> bool:
        return len(learned.read()) == len(running.all)

    if role == "client":
        async with zl.Client(**arguments) as client:
            await client.values.get("connect")
            await until(knows_all_servers)
            yield client
    else:
        async with zl.Worker(**arguments) as worker:
            assert await worker.wait_ready_async(PATIENCE)
            await until(knows_all_servers)
            yield worker.client()


@contextlib.asynccontextmanager
async def in_background(calls: Iterable[Coroutine]) -> AsyncIterator[list[asyncio.Task]]:
    """Runs the calls until the block ends."""
    tasks = [asyncio.create_task(call) for call in calls]
    try:
        yield tasks
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def until(check: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(PATIENCE):
        while not await check():  # noqa: ASYNC110 - there is no event for it
            await asyncio.sleep(0.05)


async def until_waiting(access, name: str, count: int) -> None:
    """Waits until a lock's queue has this length."""

    async def has_them() -> bool:
        return (await access.lock_holder(name)).waiters == count

    await until(has_them)


async def opened_watches(access, prefix: str, count: int) -> list[AsyncIterator[zl.ValueChange]]:
    """Opens a watch of each key `PREFIX/NUMBER/`, and reads its first value."""
    await access.values.put_many({f"{prefix}/{number}/": "first" for number in range(count)})
    watches = [access.values.watch(f"{prefix}/{number}/") for number in range(count)]
    assert await next_values(watches) == [b"first"] * count
    return watches


async def next_values(watches: Iterable[AsyncIterator[zl.ValueChange]]) -> list[bytes | None]:
    async with asyncio.timeout(PATIENCE):
        return [change.value for change in await asyncio.gather(*map(anext, watches))]
