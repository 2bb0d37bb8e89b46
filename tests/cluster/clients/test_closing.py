"""When `close` returns, the servers have released everything that was held or waited for."""

import asyncio
import contextlib
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

import pytest

import zlayer_native as zl
from tests import clusters
from tests.cluster.support.callers import caller, in_background, options, until_waiting
from tests.cluster.support.servers import Servers, servers
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking

pytestmark = pytest.mark.cluster

#: So long that nothing is released by expiry.
TTL = 3600


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with servers(tmp_path_factory.mktemp("closing")) as found:
        yield found


async def _check_closing(opening, other, name: str) -> None:
    """Fills what `opening` yields with everything that it can hold, and checks with `other`."""

    async def hold() -> None:
        async with access.lock(f"{name}/body", ttl=TTL):
            is_in_body.set()
            await asyncio.Event().wait()

    async def campaign() -> None:
        async for _ in access.elect(name, ttl=TTL):
            pytest.fail("two lead")

    is_in_body = asyncio.Event()
    busy = f"elect/{name}"
    async with other.lock(busy, ttl=TTL), contextlib.AsyncExitStack() as exits:
        async with opening as access:
            lock = access.lock(f"{name}/held", ttl=TTL)
            await lock.acquire()
            terms = access.elect(f"{name}/led", ttl=TTL)
            await anext(terms)
            await access.values.put(f"{name}/of-process", "", bound=True)
            await access.values.put(f"{name}/of-lock", "", bound=lock)
            calls = [hold(), campaign(), campaign(), access.lock(busy, ttl=TTL).acquire()]
            holding, stopped, candidate, waiter = await exits.enter_async_context(
                in_background(calls)
            )
            await is_in_body.wait()
            await until_waiting(other, busy, 3)
            stopped.cancel()
            # Its request is in flight during the close.
            await exits.enter_async_context(in_background([access.lock(busy, ttl=TTL).acquire()]))
            await asyncio.sleep(0)
        assert (await other.lock_holder(busy)).waiters == 0
        for held in (f"{name}/held", f"{name}/body", f"elect/{name}/led"):
            assert await other.lock_holder(held) is None
        assert [item.key async for item in other.values.items(f"{name}/")] == []
        assert lock.is_lost
        await candidate
        with pytest.raises(zl.LockLost, match="closed"):
            await holding
        with pytest.raises(zl.Closed):
            await waiter


@pytest.mark.parametrize("role", ["client", "worker"])
async def test_a_caller_at_a_follower_leaves_nothing(running, role):
    async with caller(running, "client") as other:
        await _check_closing(caller(running, role, [running.follower()]), other, role)


@pytest.mark.parametrize("leads", [False, True])
async def test_an_embedded_server_leaves_nothing(tmp_path, leads):
    @contextlib.asynccontextmanager
    async def closing(peer):
        yield peer
        await peer.close()
        await other.wait_ready(PATIENCE)

    async with clusters.running("raft", tmp_path) as peers:
        closed = next(peer for peer in peers if peer.is_leader() == leads)
        other = next(peer for peer in peers if peer is not closed)
        await _check_closing(closing(closed), other, "embedded")


async def test_a_cancelled_waiter_leaves_the_queue(running):
    async with caller(running, "client") as access, access.lock("cancelled", ttl=TTL):
        async with in_background([access.lock("cancelled", ttl=TTL).acquire()]):
            await until_waiting(access, "cancelled", 1)
        await until_waiting(access, "cancelled", 0)


async def test_a_client_can_be_closed_inside_its_own_lock(running):
    async with caller(running, "client") as other, caller(running, "client") as client:
        with pytest.raises(zl.LockLost, match="closed"):
            async with client.lock("inside", ttl=TTL):
                await client.close()
        assert await other.lock_holder("inside") is None


@pytest.mark.parametrize("role", ["client", "worker"])
def test_a_blocking_caller_leaves_nothing_and_its_threads_end(running, role):
    name = f"blocking-{role}"
    opening = (blocking.Client if role == "client" else zl.Worker)(**options(running, role))
    with blocking.Client(**options(running, "client")) as other, other.lock(f"elect/{name}"):
        with opening as access:
            if role == "worker":
                assert access.wait_ready(PATIENCE)
            lock = access.lock(name, ttl=TTL).__enter__()
            access.values.put(name, "", bound=True)
            loops = [access.elect(name, ttl=TTL), access.values.watch(name)]
            next(loops[1])
            threads = [threading.Thread(target=list, args=(items,)) for items in loops]
            threads.append(threading.Thread(target=lock.lost.wait))
            for thread in threads:
                thread.start()
            eventually(lambda: other.election_leader(name).waiters, within=PATIENCE, what="queued")
        assert other.election_leader(name).waiters == 0
        assert other.lock_holder(name) is None
        assert other.values.get(name) is None
    for thread in threads:
        thread.join(PATIENCE)
        assert not thread.is_alive()


def test_a_program_that_forgets_to_close_its_blocking_client_leaves_nothing(running):
    arguments = {**options(running, "client")}
    arguments["token_file"] = str(arguments["token_file"])
    program = f"""
import threading, time
from zlayer_native import blocking
client = blocking.Client(**{arguments!r}).start()
client.values.put("forgotten", "", bound=True)
threading.Thread(target=list, args=(client.elect("forgotten", ttl={TTL}),), daemon=True).start()
while not client.election_leader("forgotten").waiters:
    time.sleep(0.01)
"""
    with blocking.Client(**options(running, "client")) as other, other.lock("elect/forgotten"):
        done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
        assert (done.returncode, done.stderr) == (0, "")
        assert other.election_leader("forgotten").waiters == 0
        assert other.values.get("forgotten") is None


@pytest.mark.timing
@pytest.mark.parametrize("role", ["client", "worker"])
async def test_a_caller_whose_server_is_silent_releases_through_another(running, role):
    silent = running.follower()
    async with caller(running, "client", running.others(silent)) as other:
        try:
            async with caller(running, role, [silent]) as access:
                await access.lock(f"silent-{role}", ttl=TTL).acquire()
                silent.pause()
            assert await other.lock_holder(f"silent-{role}") is None
        finally:
            silent.resume()


@pytest.mark.timing
@pytest.mark.parametrize("role", ["client", "worker"])
async def test_closing_takes_two_seconds_at_most_if_no_server_answers(running, role):
    try:
        async with caller(running, role) as access:
            await access.lock(f"unanswered-{role}", ttl=5).acquire()
            for server in running.all:
                server.pause()
            began = time.monotonic()
        assert time.monotonic() - began < 2
    finally:
        for server in running.all:
            server.resume()
    running.wait_settled()


@pytest.mark.timing
@pytest.mark.parametrize("leads", [False, True])
async def test_an_embedded_server_without_a_majority_closes_within_two_seconds(
    tmp_path, monkeypatch, leads
):
    monkeypatch.setattr(clusters, "patient", dict)  # The default election timeout.
    async with clusters.running("raft", tmp_path) as peers:
        last = next((peer for peer in peers if peer.is_leader() == leads), peers[0])
        await last.lock("unanswered").acquire()
        await asyncio.gather(*(peer.close() for peer in peers if peer is not last))
        began = time.monotonic()
        await last.close()
        assert time.monotonic() - began < 2
