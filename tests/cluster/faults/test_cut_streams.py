"""Interrupted streams: each reader ends with the correct state, or is notified of the gap.

One server; every reader has a proxy of its own, which ends its connections after seeded numbers of
bytes: in a listing, inside a transaction, inside a line. While the readers are away, the cluster
changes, forgets its changes, restarts, or is put back from a copy of its data folder.
"""

import asyncio
import base64
import contextlib
import random
import shutil
from collections.abc import Coroutine
from pathlib import Path
from typing import Any

import pytest

import zlayer_native as zl
from tests.cluster.support import stream_readers as readers
from tests.cluster.support.cutting_proxy import CuttingProxy
from tests.cluster.support.servers import servers
from tests.cluster.support.stream_readers import Seen
from tests.harness import Cluster, cluster
from tests.patience import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

GRANTS = ("kv:rw:", "nodes:read", "events:read", "services:read")
OVER_HTTP = (
    readers.values_by_http,
    readers.values_by_plain_ids,
    readers.values_by_command,
    readers.events_by_http,
    readers.events_by_command,
    readers.services_by_http,
)
OVER_GRPC = (readers.values_by_client, readers.gaps_by_client, readers.services_by_client)
#: Changes of values that a server keeps.
CHANGES_KEPT = 10_000


class World:
    """A server that is changed at random, and its readers."""

    def __init__(self, running: Cluster, writer: zl.Client, seed: int) -> None:
        self.running, self.writer, self.random = running, writer, random.Random(seed)
        self.proxies: list[CuttingProxy] = []
        self.readers: dict[str, tuple[Seen, asyncio.Task[None]]] = {}
        self.restores = 0

    def read(self, name: str, seen: Seen, reading: Coroutine[Any, Any, None]) -> None:
        self.readers[name] = (seen, asyncio.create_task(reading))

    def hold(self) -> None:
        for proxy in self.proxies:
            proxy.hold()

    def release(self) -> None:
        for proxy in self.proxies:
            proxy.release(round(2 ** self.random.uniform(9, 18.5)) for _ in range(3))

    async def change(self, times: int) -> None:
        """Write transactions; make as many events, by making and removing services."""
        for _ in range(times):
            keys = self.random.sample(range(60), self.random.randint(1, 12))
            await self.writer.values.transact({f"a/{key}": self._value() for key in keys})
            path = f"/api/v1/services/s{self.random.randrange(6)}"
            declared = {"replicas": 0, "exec": [f"/bin/{self.random.random()}"]}
            if self.random.random() < 0.6 or self.running.client.delete(path).status_code == 404:
                self.running.client.put(path, json=declared).raise_for_status()

    def _value(self) -> bytes | None:
        size = self.random.choice([None, None, 0, 10, 3_000, 15_000])
        return None if size is None else self.random.randbytes(size)

    async def enrol_worker(self) -> None:
        async with zl.Worker(
            servers=[f"127.0.0.1:{self.running.worker_port}"],
            token_file=self.running.token(),
            data_dir=self.running.root / "worker",
        ) as worker:
            assert await worker.wait_ready_async(PATIENCE)

    async def forget_changes(self) -> None:
        for _ in range(CHANGES_KEPT // 128 + 1):
            await self.writer.values.transact({f"b/{key}": b"" for key in range(128)})

    async def restart(self, *, save: Path | None = None, restore: Path | None = None) -> None:
        assert self.running.server is not None
        await asyncio.to_thread(self.running.server.terminate)
        if save is not None:
            shutil.copytree(self.running.data / "control", save)
        if restore is not None:
            shutil.rmtree(self.running.data / "control")
            shutil.copytree(restore, self.running.data / "control")
            self.restores += 1
        await asyncio.to_thread(self.running.start_server)

    async def truth(self) -> dict[str, Seen]:
        services = self.running.get("/api/v1/services")["items"]
        return {
            "values": {one.key: one.value async for one in self.writer.values.items("a/")},
            "events": {event["revision"]: event["at_ms"] for event in self.running.events()},
            "services": {service["name"]: service["version"] for service in services},
            "gaps": {
                "gaps": self.restores,
                "nodes": {node.id for node in await self.writer.nodes()},
            },
        }

    async def agree(self, after: str) -> None:
        """Wait until every reader has the truth."""
        end = asyncio.get_running_loop().time() + PATIENCE
        while True:
            truth, wrong = await self.truth(), []
            for name, (seen, task) in self.readers.items():
                assert not task.done(), f"{name} ended after {after}: {task.result()}"
                if seen != truth[name.partition("_")[0]]:
                    wrong.append(name)
            if not wrong:
                return
            assert asyncio.get_running_loop().time() < end, f"wrong after {after}: {wrong}"
            await asyncio.sleep(0.2)


async def start(running: Cluster, stack: contextlib.AsyncExitStack, seed: int) -> World:
    """Start a writer and all readers; the latter wait at their proxies."""
    grants = [word for grant in GRANTS for word in ("--allow", grant)]
    token = running.token(args=["--role", "client", *grants])

    async def client(address: str) -> zl.Client:
        folder = running.root / "client"
        return await stack.enter_async_context(
            zl.Client(servers=[address], token_file=token, data_dir=folder)
        )

    world = World(running, await client(f"127.0.0.1:{running.worker_port}"), seed)
    await world.change(25)
    for reader in (*OVER_HTTP, *OVER_GRPC):
        seen: Seen = {}
        port = running.http_port if reader in OVER_HTTP else running.worker_port
        proxy = await stack.enter_async_context(CuttingProxy(f"127.0.0.1:{port}"))
        world.proxies.append(proxy)
        if reader in OVER_HTTP:
            reading = reader(seen, proxy.address, running.data / "admin.token")
        else:
            reading = reader(seen, await client(proxy.address))
        world.read(reader.__name__, seen, reading)
    return world


@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 12))]
)
async def test_a_reader_ends_with_the_correct_state_wherever_its_stream_is_cut(
    tmp_path: Path, seed: int
) -> None:
    with cluster(tmp_path) as running:
        async with contextlib.AsyncExitStack() as stack:
            world = await start(running, stack, seed)
            try:
                await story(world, tmp_path / "copy")
            finally:
                tasks = [task for _, task in world.readers.values()]
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)


async def story(world: World, copy: Path) -> None:
    world.release()
    await world.agree("cuts in the first listing")

    world.hold()
    await world.change(10)
    world.release()
    await world.change(5)
    await world.agree("cuts inside transactions")

    world.hold()
    await world.change(5)
    await world.forget_changes()
    world.release()
    await world.agree("changes that are no longer kept")

    world.hold()
    await world.restart(save=copy)
    # A reader reports a gap after the restore only if it has read events that the copy lacks.
    # `agree` waits until the reader of nodes has seen this worker, which the copy does not have.
    await world.enrol_worker()
    await world.change(5)
    world.release()
    await world.agree("a restart")

    # The restored cluster gets past the revisions that the readers have: only marks can tell.
    world.readers.pop("values_by_plain_ids")[1].cancel()
    world.hold()
    await world.restart(restore=copy)
    await world.change(20)
    world.release()
    await world.agree("a restore")


async def test_the_largest_value_is_written_listed_and_watched_through_every_interface(
    tmp_path: Path,
) -> None:
    largest = b"\xff" * 65_536  # Slashes in base64, which some writers of JSON escape.
    body = base64.b64encode(largest).replace(b"/", rb"\/")
    file = tmp_path / "value"
    file.write_bytes(largest)
    with cluster(tmp_path) as running:
        running.cli("kv", "put", "a/0", "-f", str(file))
        for key in range(1, 20):
            answer = running.client.put(
                f"/api/v1/values/a/{key}",
                content=b'{"value": "' + body + b'"}',
                headers={"content-type": "application/json"},
            )
            assert answer.status_code == 200, answer.text
        assert len(running.get("/api/v1/values")["items"]) == 15  # A page is bounded in bytes.
        assert len(running.cli("kv", "ls", "-o", "name").split()) == 20
        seen: Seen = {}
        token = running.data / "admin.token"
        watching = asyncio.create_task(
            readers.values_by_command(seen, f"127.0.0.1:{running.http_port}", token)
        )
        async with asyncio.timeout(PATIENCE):
            while len(seen) < 20 and not watching.done():  # noqa: ASYNC110
                await asyncio.sleep(0.05)
        watching.cancel()
        await asyncio.gather(watching, return_exceptions=True)
        assert seen == {f"a/{key}": largest for key in range(20)}
        # What a program may declare in its own process fits into a request, too.
        env = {f"V{number}": '"' * 4_090 for number in range(8)}
        service = {"replicas": 0, "exec": ["/bin/echo", "x" * 4_000], "env": env}
        assert running.client.put("/api/v1/services/large", json=service).status_code == 201


@pytest.mark.slow
async def test_a_follower_refuses_a_transaction_that_is_too_large(tmp_path: Path) -> None:
    with servers(tmp_path) as running:
        follower = running.follower()
        follower.kill()
        async with zl.Cluster.open(running.config(follower)) as embedded:
            await embedded.wait_ready(PATIENCE)
            with pytest.raises(zl.InvalidRequest, match="split it"):
                await embedded.values.transact({f"a/{key}": bytes(65_536) for key in range(128)})
