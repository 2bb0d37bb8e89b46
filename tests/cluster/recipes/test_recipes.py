"""Semaphores, shared locks, `once` and work queues: the same promises on every kind of caller."""

import asyncio
import contextlib
import inspect
import secrets
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest
import pytest_asyncio

import zlayer_native as zl
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]
on_every_caller = pytest.mark.asyncio(loop_scope="module")

#: All that the tests' names need: `pool/…` for locks, and `work/…` for queues and `once`.
GRANTS = ["lock:pool/", "kv:rw:work/"]


@pytest.fixture(scope="module")
def daemon():
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


@pytest.fixture(scope="module")
def client(daemon):
    with daemon.client(grants=GRANTS) as started:
        yield started


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=[
        *(
            f"{kind}, {api}"
            for kind in ("serving", "guest", "client")
            for api in ("asyncio", "blocking")
        ),
        "worker, blocking",
    ],
)
async def caller(request, daemon, tmp_path_factory):
    kind, api = request.param.split(", ")
    module, folder = zl if api == "asyncio" else blocking, tmp_path_factory.mktemp("data")
    async with contextlib.AsyncExitStack() as exits:
        if kind == "guest":
            exits.enter_context(blocking.Cluster.open(data_dir=folder))
        if kind == "client":
            opening = module.Client(**daemon.client_options(grants=GRANTS))
        elif kind == "worker":
            opening = zl.Worker(**daemon.worker_options(grants=GRANTS))
        else:
            opening = module.Cluster.open(data_dir=folder)
        if api == "asyncio":
            yield await exits.enter_async_context(opening)
        else:
            yield exits.enter_context(opening)


@pytest.fixture
def pool():
    return f"pool/{secrets.token_hex(4)}"


@pytest.fixture
def work():
    return f"work/{secrets.token_hex(4)} é"


async def result(call):
    return await call if inspect.isawaitable(call) else call


@contextlib.asynccontextmanager
async def inside(block):
    if hasattr(block, "__enter__"):
        with block as entered:
            yield entered
    else:
        async with block as entered:
            yield entered


class Holder:
    """A thread or task that enters a block, and stays there until `leave`."""

    def __init__(self, block):
        self.entered = asyncio.get_running_loop().create_future()
        self._leaving, self._thread_leaving = asyncio.Event(), threading.Event()
        is_blocking = hasattr(block, "__enter__")
        work = asyncio.to_thread(self._block, block) if is_blocking else self._await(block)
        self._task = asyncio.ensure_future(work)

    def _block(self, block):
        with block as entered:
            self.entered.get_loop().call_soon_threadsafe(self.entered.set_result, entered)
            self._thread_leaving.wait(PATIENCE)

    async def _await(self, block):
        async with block as entered:
            self.entered.set_result(entered)
            await self._leaving.wait()

    async def leave(self):
        self._leaving.set()
        self._thread_leaving.set()
        await self._task


async def requests_for(caller, name):
    lock = await result(caller.lock_holder(name))
    return lock.holders + lock.waiters if lock else 0


async def queue_up(caller, name, blocks):
    """Start a holder for each block, each after the one before has reached the servers."""
    holders = []
    for block in blocks:
        holders.append(Holder(block))
        async with asyncio.timeout(PATIENCE):
            while await requests_for(caller, name) < len(holders):  # noqa: ASYNC110 - no event
                await asyncio.sleep(0.01)
    return holders


async def admitted(caller, name):
    return (await result(caller.lock_holder(name))).holders


@on_every_caller
async def test_a_semaphore_admits_its_permits_and_then_its_waiters_in_order(caller, pool):
    semaphore = caller.semaphore(pool, 2)
    first, second, third, fourth = await queue_up(caller, pool, [semaphore] * 4)
    await asyncio.gather(first.entered, second.entered)
    assert await admitted(caller, pool) == 2
    assert not await result(caller.semaphore(pool, 2).acquire(blocking=False))
    await second.leave()
    await third.entered
    assert not fourth.entered.done()
    for holder in (first, third, fourth):
        await holder.leave()
    assert not await result(semaphore.locked())


@on_every_caller
async def test_readers_share_a_lock_and_wait_behind_a_writer(caller, pool):
    locks = [caller.lock(pool, shared=shared) for shared in (True, True, False, True)]
    *readers, writer, late_reader = await queue_up(caller, pool, locks)
    assert await admitted(caller, pool) == 2
    for reader in readers:
        assert not writer.entered.done()
        await reader.leave()
    await writer.entered
    assert await admitted(caller, pool) == 1
    assert not late_reader.entered.done()
    await writer.leave()
    await late_reader.leave()


@on_every_caller
async def test_asking_again_for_a_permit_raises_whoever_else_holds_one(caller, pool):
    async with inside(caller.semaphore(pool, 3)):
        other = Holder(caller.semaphore(pool, 3))
        await other.entered
        with pytest.raises(zl.NestedLock):
            await result(caller.semaphore(pool, 3).acquire())
        await other.leave()


@on_every_caller
async def test_once_is_true_for_one_call_of_each_period(caller, work):
    async def once(at):
        return await result(caller.once(work, every="1h", at=at))

    noon = datetime(2020, 1, 1, 12, tzinfo=UTC)
    times = [noon, noon.replace(minute=59), noon.replace(hour=13), noon.timestamp(), 0, 3599.9]
    assert [await once(at) for at in times] == [True, False, True, False, True, False]
    for is_first in (True, False):
        assert await result(caller.once(f"{work}/now", every="36500d")) is is_first


@on_every_caller
async def test_a_queue_delivers_in_order_and_deletes_what_is_done(caller, work):
    queue = caller.work_queue(work)
    ids = [await result(queue.put(value)) for value in (b"\xff", "é", b"")]
    assert await result(queue.count()) == 3
    async with inside(queue.claim()) as first, inside(queue.claim()) as second:
        assert (first.id, first.value, first.attempts) == (ids[0], b"\xff", 1)
        assert (second.id, second.value) == (ids[1], "é".encode())
    async with inside(queue.claim(wait=0)) as third:
        assert third.value == b""
    for wait in (0, "10ms"):
        with pytest.raises(zl.QueueEmpty, match=work):
            async with inside(queue.claim(wait=wait)):
                pass
    assert await result(caller.values.count(f"{work}/")) == 0


@on_every_caller
async def test_a_failing_item_is_set_aside_and_can_be_put_back_or_discarded(caller, work):
    queue = caller.work_queue(work, attempts=2)
    ids = [await result(queue.put(value)) for value in "ab"]
    attempts = []
    for _ in range(4):
        with contextlib.suppress(KeyError):
            async with inside(queue.claim(wait=0)) as item:
                attempts.append((item.value, item.attempts))
                raise KeyError
    assert attempts == [(b"a", 1), (b"a", 2), (b"b", 1), (b"b", 2)]
    a, b = await result(queue.set_aside())
    assert (a, b) == (zl.QueueItem(ids[0], b"a", 2), zl.QueueItem(ids[1], b"b", 2))
    assert [await result(queue.put_back(a)) for _ in range(2)] == [True, False]
    assert [await result(queue.discard(item)) for item in (a, b)] == [False, True]
    async with inside(queue.claim(wait=0)) as item:
        assert (item.id, item.attempts) == (ids[0], 1)


@on_every_caller
async def test_waiting_consumers_get_items_in_the_order_of_their_arrival(caller, work):
    queue = caller.work_queue(work)
    await result(queue.put("a"))
    consumers = await queue_up(caller, f"claims of {work}/", [queue.claim() for _ in range(3)])
    for value in "bc":
        await result(queue.put(value))
    items = [await consumer.entered for consumer in consumers]
    assert [(item.value, item.attempts) for item in items] == [(b"a", 1), (b"b", 1), (b"c", 1)]
    for consumer in consumers:
        await consumer.leave()


def test_one_of_many_simultaneous_callers_wins_a_period(client, work):
    with ThreadPoolExecutor(8) as threads:
        wins = threads.map(lambda at: client.once(work, every=8, at=at), range(40))
        assert sum(wins) == 5


def test_a_lost_permit_refuses_only_its_own_holders_writes(daemon, client, pool, work):
    with (
        ThreadPoolExecutor(1) as thread,
        contextlib.suppress(zl.LockLost),
        client.semaphore(pool, 2),
    ):
        other = client.semaphore(pool, 2)
        thread.submit(other.acquire).result()
        daemon.revoke_lock(pool)
        with pytest.raises(zl.LockNotHeld):
            client.values.put(work, "late")
        thread.submit(client.values.put, work, "other", if_held=other).result()
        other.release()
    assert client.values.get(work).value == b"other"


@pytest.mark.parametrize("writes", [False, True])
def test_a_lost_claim_neither_writes_nor_completes_its_item(daemon, client, work, writes):
    queue = client.work_queue(work)
    queue.put("a")

    def lose_the_claim():
        daemon.revoke_lock(f"claims of {work}/")
        if writes:
            client.values.put(work, "late")

    with pytest.raises(zl.LockLost), queue.claim():
        lose_the_claim()
    with queue.claim(wait=0) as item:
        assert item.attempts == 2
    assert client.values.get(work) is None


@pytest.mark.timing
def test_a_claim_outlasts_its_ttl_until_its_process_dies(tmp_path):
    program = """if True:
        import sys
        from zlayer_native import blocking
        with blocking.Cluster.open(data_dir=sys.argv[1]).work_queue("mail").claim(ttl=6):
            input()
    """
    with blocking.Cluster.open(data_dir=tmp_path) as cluster:
        queue = cluster.work_queue("mail")
        command = [sys.executable, "-c", program, tmp_path]
        with subprocess.Popen(command, stdin=subprocess.PIPE) as consumer:
            queue.put("a")
            eventually(lambda: queue.count() == 0, within=PATIENCE, what="the item is claimed")
            with pytest.raises(zl.QueueEmpty), queue.claim(wait=7):
                pass
            consumer.kill()
        with queue.claim(wait=PATIENCE) as item:
            assert (item.value, item.attempts) == (b"a", 2)


def test_a_forked_child_uses_its_parents_queue_and_semaphore(tmp_path):
    program = """if True:
        import os
        from zlayer_native import blocking
        cluster = blocking.Cluster.open(data_dir="data")
        queue, semaphore = cluster.work_queue("mail"), cluster.semaphore("db", 2)
        if os.fork() == 0:
            with semaphore:
                queue.put("from the child")
            os._exit(0)
        os.wait()
        with queue.claim(wait=0) as item:
            print(item.value.decode())
    """
    printed = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True)
    assert printed == "from the child\n"


def test_each_recipe_names_the_grant_that_it_lacks(client):
    with pytest.raises(zl.NotGranted, match="lock:work/a"), client.semaphore("work/a", 2):
        pass
    with pytest.raises(zl.NotGranted, match="kv:rw:pool/a/"), client.work_queue("pool/a").claim():
        pass
    with pytest.raises(zl.NotGranted, match="kv:rw:pool/a/"):
        client.work_queue("pool/a").put("a")


@pytest.mark.parametrize(
    ("call", "error", "parameter"),
    [
        (lambda client: client.semaphore("a", 0), zl.InvalidRequest, "permits"),
        (lambda client: client.semaphore("a", 2.5), TypeError, "permits"),
        (lambda client: client.lock("a", shared="no"), TypeError, "shared"),
        (lambda client: client.work_queue(""), zl.InvalidRequest, "name"),
        (lambda client: client.work_queue("é" * 101), zl.InvalidRequest, "name"),
        (lambda client: client.work_queue("a", attempts=0), zl.InvalidRequest, "attempts"),
        (lambda client: client.work_queue("a").put(bytes(1 << 20)), zl.InvalidRequest, "value"),
        (lambda client: client.work_queue("a").put_back(7), TypeError, "item"),
        (lambda client: client.once("a", every=0), ValueError, "every"),
        (lambda client: client.once("a", every=1, at=datetime.min), ValueError, "at"),
        (lambda client: client.once("a", every=1, at="noon"), TypeError, "at"),
    ],
)
def test_a_wrong_argument_is_named(client, call, error, parameter):
    with pytest.raises(error, match=f"^{parameter}: "):
        call(client)
