"""Watches and waiting locks never keep a client from writing, or from renewing its locks."""

import asyncio
import contextlib
from collections.abc import Iterator

import pytest

import zlayer_native as zl
from tests import clusters
from tests.cluster.support.callers import (
    caller,
    in_background,
    next_values,
    opened_watches,
    until_waiting,
)
from tests.cluster.support.servers import OneServer, Servers, servers
from tests.patience import PATIENCE

pytestmark = pytest.mark.cluster

#: As docs/reference/limits.md states them.
WATCHES_MAX, WAITING_MAX = 2_048, 4_096


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with servers(tmp_path_factory.mktemp("long-calls")) as found:
        yield found


@pytest.fixture
def leader(running: Servers) -> Iterator[OneServer]:
    """The leader, which is started again if the test kills it."""
    found = running.leader()
    yield found
    if not found.is_up:
        running.restart(found)
        running.wait_settled()


@pytest.mark.parametrize("role", ["client", "worker"])
async def test_a_thousand_watches_and_a_lock_survive_a_change_of_leader(running, leader, role):
    written = asyncio.Queue()

    async def keep_writing() -> None:
        while True:
            with contextlib.suppress(zl.OutcomeUnknown):  # It was in flight at the leader's death.
                written.put_nowait(await access.values.put(f"{role}/status", "ok"))
            await asyncio.sleep(0.02)

    async with caller(running, role, [leader]) as access, access.lock(role, ttl=20) as lock:
        watches = await opened_watches(access, role, 1_000)
        async with in_background([next_values(watches), keep_writing()]) as (reading, writing):
            await asyncio.wait_for(written.get(), PATIENCE)
            leader.kill()
            await asyncio.to_thread(running.leader)
            changed = await access.values.put_many(
                {f"{role}/{number}/": f"{number}" for number in range(1_000)}
            )
            assert await reading == [b"%d" % number for number in range(1_000)]
            while await asyncio.wait_for(written.get(), PATIENCE) < max(changed.values()):
                pass
            assert not writing.done()
        assert (await access.lock_holder(role)).fence == lock.fence


async def test_a_worker_renews_beside_every_kind_of_long_call_at_a_follower(running):
    async with caller(running, "worker", [running.follower()]) as access:
        nodes = [(await access.watch_nodes())[1] for _ in range(200)]
        calls = [
            *map(anext, nodes),
            *(anext(access.watch_services("absent")) for _ in range(200)),
            *(anext(access.watch_endpoints("absent")) for _ in range(200)),
            *(anext(access.values.watch("absent")) for _ in range(400)),
            *(access.lock("elect/kinds").acquire() for _ in range(500)),
            *(anext(access.elect("kinds")) for _ in range(500)),
        ]
        async with access.lock("elect/kinds", ttl=6) as lock, in_background(calls) as tasks:
            await until_waiting(access, "elect/kinds", 1_000)
            for _ in range(7):  # Longer than the lock's TTL.
                await access.values.put("kinds", "written")
                await asyncio.sleep(1)
            assert not lock.is_lost
            assert not any(task.done() for task in tasks[len(nodes) :])
            async with caller(running, "worker"), asyncio.timeout(PATIENCE):
                await asyncio.gather(*tasks[: len(nodes)])


async def test_only_the_watch_beyond_the_limit_is_refused(running):
    async with caller(running, "client") as access:
        watches = await opened_watches(access, "limit", WATCHES_MAX)
        for beyond in (access.values.watch("limit/"), access.watch_services()):
            with pytest.raises(zl.LimitReached, match=r"watches of one client \(2048\)"):
                await asyncio.wait_for(anext(beyond), PATIENCE)
        with pytest.raises(zl.ServiceNotFound):
            await access.endpoints("absent")
        assert len([item async for item in access.values.items("limit/")]) == WATCHES_MAX
        with pytest.raises(zl.LimitReached):
            await access.values.mirror("limit/").__aenter__()
        await watches.pop().aclose()
        assert await next_values([access.values.watch("limit/0/")]) == [b"first"]
        await access.values.put("limit/0/", "second")
        assert await next_values(watches[:1]) == [b"second"]


async def _check_the_limit_of_waiters(access) -> None:
    waiters = (access.lock("elect/full", ttl=300).acquire() for _ in range(WAITING_MAX))
    async with access.lock("elect/full", ttl=300), in_background(waiters):
        await asyncio.sleep(0)
        for beyond in (access.lock("other").acquire(), anext(access.elect("other"))):
            with pytest.raises(zl.LimitReached, match=r"waits for \(4096\)"):
                await asyncio.wait_for(beyond, PATIENCE)
        await access.values.put("full", "written", bound=True)
        await until_waiting(access, "elect/full", WAITING_MAX)
        async with access.lock("other", wait=0):
            await access.values.put("full", "written again")


async def test_only_the_waiter_beyond_the_limit_is_refused(running):
    async with caller(running, "client", [running.follower()]) as access:
        await _check_the_limit_of_waiters(access)
    async with caller(running, "client") as access:
        assert await access.election_leader("full") is None


async def test_an_embedded_follower_works_beside_its_long_calls(tmp_path):
    async with clusters.running("raft", tmp_path) as peers:
        follower = next(peer for peer in peers if not peer.is_leader())
        job = zl.Job(name="never", exec=["true"], place={"features": ["absent"]})
        run = await follower.jobs.apply(job)
        watches = await opened_watches(follower, "embedded", 1_000)
        # More waits than the connection to the leader has streams.
        waits = (follower.jobs.wait(run) for _ in range(1_100))
        async with follower.lock("embedded", ttl=6), in_background(waits) as tasks:
            for _ in range(7):  # Longer than the lock's TTL.
                await follower.values.put("status", "written")
                await asyncio.sleep(1)
            assert not any(task.done() for task in tasks)
            await follower.jobs.cancel("never")
            _, pending = await asyncio.wait(tasks, timeout=PATIENCE)
            assert not pending
        await follower.values.put_many({f"embedded/{n}/": "second" for n in range(1_000)})
        assert await next_values(watches) == [b"second"] * 1_000
        await _check_the_limit_of_waiters(follower)
