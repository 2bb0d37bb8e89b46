"""Concurrent writes share log entries, but each keeps its own outcome and revision."""

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

import zlayer_native as zl
from tests.cluster.support.servers import OneServer, Servers, servers

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: More than one call and one entry hold.
COUNT = 300


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with servers(tmp_path_factory.mktemp("writes")) as found:
        yield found


def client_of(running: Servers, server: OneServer, folder: Path) -> zl.Client:
    token = running.token("--role", "client", "--allow", "kv:rw:app/", "--allow", "lock:")
    return zl.Client(servers=[server.workers], token_file=token, data_dir=folder)


@pytest.mark.parametrize("at", ["leader", "follower"])
async def test_each_batched_write_has_its_own_outcome_revision_and_watch_event(
    running: Servers, tmp_path: Path, at: str
) -> None:
    server, prefix = getattr(running, at)(), f"app/{at}/"
    async with client_of(running, server, tmp_path) as client:
        values = client.values
        entries = server.status()["log"]["last_index"]
        *outcomes, denied, stale, wrong = await asyncio.gather(
            *(values.put(f"{prefix}{n}", n.to_bytes(2), if_revision=0) for n in range(COUNT)),
            values.put("other", b""),
            values.put(f"{prefix}stale", b"", if_revision=1),
            values.put(f"{prefix}with\ttab", b""),
            return_exceptions=True,
        )
        refusals = [type(denied), type(stale), type(wrong)]
        assert refusals == [zl.NotGranted, zl.RevisionMismatch, zl.InvalidRequest]
        assert all(type(one) is int for one in outcomes), outcomes
        assert len(set(outcomes)) == COUNT
        changes = (
            zl.ValueChange(f"{prefix}{n}", n.to_bytes(2), revision)
            for n, revision in enumerate(outcomes)
        )
        written = sorted(changes, key=lambda change: change.revision)

        # From the middle of an entry on.
        async with contextlib.aclosing(values.watch(prefix, after=written[9].revision)) as watch:
            assert [await anext(watch) for _ in written[10:]] == written[10:]
        assert server.status()["log"]["last_index"] - entries < COUNT / 2

        # Fences and revisions are still of one sequence, also for one that waits its turn.
        async def next_fence() -> int:
            async with client.lock(at, ttl=60) as held:
                return held.fence

        first, second = sorted(await asyncio.gather(next_fence(), next_fence()))
        assert written[-1].revision < first < second < await values.put(f"{prefix}last", b"")

        bound = [f"{prefix}bound/{n}" for n in range(5)]
        async with client.lock(at, ttl=60) as lock:
            await asyncio.gather(*(values.put(key, b"", bound=lock) for key in bound))
            assert [one.key async for one in values.items(f"{prefix}bound/")] == bound
        assert [one async for one in values.items(f"{prefix}bound/")] == []


async def test_no_write_is_lost_or_applied_twice_when_the_leader_is_killed(
    running: Servers, tmp_path: Path
) -> None:
    leader, follower = running.leader(), running.follower()
    acknowledged: dict[str, int] = {}
    not_done: set[str] = set()
    async with client_of(running, follower, tmp_path) as client:

        async def write(writer: int) -> None:
            number = 0
            while len(acknowledged) < 2 * COUNT:
                key, number = f"app/kill/{writer}-{number}", number + 1
                try:
                    # A repeat of one that was done would raise `RevisionMismatch`.
                    acknowledged[key] = await client.values.put(key, key, if_revision=0)
                except zl.OutcomeUnknown:
                    continue
                except zl.NoLeader:
                    not_done.add(key)
                    continue
                if len(acknowledged) == COUNT:
                    leader.kill()

        await asyncio.gather(*(write(writer) for writer in range(32)))
        stored = {one.key: one.revision async for one in client.values.items("app/kill/")}
    assert acknowledged.items() <= stored.items()
    assert not not_done & stored.keys()
    assert len(set(stored.values())) == len(stored)

    # It reads its log again, and gives out the same revisions.
    running.restart(leader)
    running.settle()
    key, revision = acknowledged.popitem()
    assert leader.get(f"/api/v1/values/{key}")["revision"] == revision
