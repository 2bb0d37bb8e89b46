"""Locks, terms and fenced writes: one suite for both APIs, on a `Cluster` and on a `Client`."""

import asyncio
import contextlib
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

import zlayer_native as zl
from tests.cluster.support.both_apis import Blocking, WithAsyncio, done, on_both
from tests.harness import eventually
from tests.patience import PATIENCE
from zlayer_native import blocking
from zlayer_native.pytest_plugin import TemporaryCluster

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

#: So long that no renewal tells the holder of a revocation: only the servers can refuse its writes.
TTL = 3600


@pytest.fixture(scope="module")
def cluster():
    with TemporaryCluster(timeout=PATIENCE) as running:
        yield running


@pytest.fixture(scope="module", params=["Cluster", "Client", "blocking.Cluster", "blocking.Client"])
def api(request, cluster, tmp_path_factory):
    package, kind = (blocking, Blocking) if "blocking" in request.param else (zl, WithAsyncio)
    with contextlib.ExitStack() as exits:
        if request.param.endswith("Client"):
            api = kind(exits, package.Client(**cluster.client_options()))
            api.revoke = lambda lock: api.in_thread(
                lambda name=lock.held["name"]: cluster.revoke_lock(name)
            )
        else:
            config = {
                "data_dir": str(tmp_path_factory.mktemp("locks")),
                "services": {"enabled": False},
            }
            api = kind(exits, package.Cluster.open(config))
            api.revoke = lambda lock: _revoke_in(api.access, lock)
        yield api


async def _revoke_in(cluster, lock) -> None:
    command = {"type": "release_locks", "items": [lock.held]}
    if isinstance(cluster, blocking.Cluster):
        cluster._loop.run(cluster._cluster.core.propose(command))
    else:
        await cluster.core.propose(command)


@pytest.fixture
def name(request):
    """A name for the locks and keys of one test."""
    return f"n{abs(hash(request.node.name))}"


async def stored(api, key):
    entry = await done(api.access.values.get(key))
    return None if entry is None else entry.value.decode()


async def put(api, key, value, **options):
    """Returns whether the write was accepted."""
    try:
        await done(api.access.values.put(key, value, **options))
    except zl.LockNotHeld:
        return False
    return True


async def put_after(api, event, key, value):
    await api.wait(event)
    return await put(api, key, value)


WRITES = {
    "put": lambda values, key, **options: values.put(key, "late", **options),
    "bound": lambda values, key, **options: values.put(key, "late", bound=True, **options),
    "put_many": lambda values, key, **options: values.put_many({key: "late"}, **options),
    "delete": lambda values, key, **options: values.delete(key, **options),
    "delete_prefix": lambda values, key, **options: values.delete_prefix(key, **options),
    "transact": lambda values, key, **options: values.transact({key: None}, **options),
}


@pytest.mark.parametrize("lost", ["outer", "inner"])
@pytest.mark.parametrize("write", WRITES)
@on_both
async def test_the_servers_refuse_each_write_once_any_of_its_locks_has_ended(
    api, name, write, lost
):
    values = api.access.values
    locks = {level: api.access.lock(f"{name}/{level}", ttl=TTL) for level in ("outer", "inner")}
    with pytest.raises(zl.LockLost, match=lost):  # noqa: PT012
        async with api.block(locks["outer"]), api.block(locks["inner"]):
            await done(WRITES[write](values, name))
            await done(values.put(name, "kept"))
            await api.revoke(locks[lost])
            with pytest.raises(zl.LockNotHeld) as refused:
                await done(WRITES[write](values, name))
            assert refused.value.fence == locks[lost].fence
            assert locks[lost].is_lost
            assert locks[lost].lost.is_set()
            assert await stored(api, name) == "kept"
            await done(WRITES[write](values, name, if_held=False))
            assert await stored(api, name) != "kept"
    assert await put(api, name, "after the block")


@on_both
async def test_put_many_under_a_lock_takes_more_than_one_transaction_holds(api, name):
    many = {f"{name}/{number:03}": bytes(60_000 if number < 20 else 1) for number in range(300)}
    async with api.block(api.access.lock(name)):
        revisions = await done(api.access.values.put_many(many))
    items = (await done(api.access.values.snapshot(f"{name}/"))).items
    assert {item.key: item.value for item in items} == many
    assert {item.key: item.revision for item in items} == revisions


@on_both
async def test_what_a_block_starts_is_unfenced_after_a_release_and_refused_after_a_loss(api, name):
    lock = api.access.lock(name, ttl=TTL)
    released, lost = threading.Event(), threading.Event()
    async with api.block(lock):
        of_released = api.start(put_after(api, released, name, "released"))
    with contextlib.suppress(zl.LockLost):
        async with api.block(lock):
            of_lost = api.start(put_after(api, lost, name, "lost"))
            await api.revoke(lock)
            assert not await api.result(api.start(put(api, name, "child")))
            assert await api.result(api.start(put(api, name, "other"), inherits=False))
            assert not await api.result(
                api.start(put(api, name, "named", if_held=lock), inherits=False)
            )
    async with api.block(lock):  # A later acquisition does not rescue the earlier one's writes.
        released.set()
        lost.set()
        assert (await api.result(of_released), await api.result(of_lost)) == (True, False)
    assert await stored(api, name) == "released"


@on_both
async def test_a_release_that_overtakes_a_write_does_not_fail_it(api, name):
    async def write_until(event):
        while await put(api, name, "1"):
            if event.is_set():
                return True
        return False

    for _ in range(10):
        stop = threading.Event()
        async with api.block(api.access.lock(name)):
            writers = [api.start(write_until(stop)) for _ in range(3)]
            await put(api, name, "1")
        stop.set()
        assert [await api.result(writer) for writer in writers] == [True] * 3


@on_both
async def test_acquire_fences_until_any_thread_or_task_releases(api, name):
    async def release():
        await done(lock.release())

    lock = api.access.lock(name, ttl=TTL)
    assert await done(lock.acquire()) is True
    await api.result(api.start(release(), inherits=False))
    assert not await done(lock.locked())
    assert await put(api, name, "released")
    assert not await put(api, name, "named", if_held=lock)
    await done(lock.acquire())
    await api.revoke(lock)
    assert not await put(api, name, "lost")
    with pytest.raises(zl.LockLost):
        await release()
    assert await put(api, name, "after")


@on_both
async def test_acquiring_a_lost_lock_again_ends_the_refusals(api, name):
    first, second = api.access.lock(name, ttl=TTL), api.access.lock(name, ttl=TTL)
    await done(first.acquire())
    await api.revoke(first)
    assert not await put(api, name, "lost")
    async with api.block(second):
        assert await put(api, name, "again")


@on_both
async def test_acquire_says_whether_it_got_the_lock(api, name):
    async def contend():
        lock = api.access.lock(name, wait=0)
        assert await done(lock.locked())
        assert await done(lock.acquire(blocking=False)) is False
        for timeout in (0, 0.01, "10ms", timedelta(milliseconds=10)):
            assert await done(lock.acquire(timeout=timeout)) is False
        with pytest.raises(zl.LockTimeout):
            await done(lock.acquire())
        with pytest.raises(ValueError, match="timeout: "):
            await done(lock.acquire(blocking=False, timeout=1))

    lock = api.access.lock(name)
    assert await done(lock.acquire(blocking=False)) is True
    await api.result(api.start(contend()))
    await done(lock.release())
    assert await done(lock.locked()) is False
    assert await done(lock.ended()) is None


@on_both
async def test_a_release_through_another_object_raises_only_while_the_lock_is_held(api, name):
    async with api.block(api.access.lock(name)):
        with pytest.raises(zl.LockNotHeld, match="acquired through another object"):
            await done(api.access.lock(name).release())
    await done(api.access.lock(name).release())


@on_both
async def test_a_nested_acquire_raises_at_once_and_the_lock_stays_held(api, name):
    lock = api.access.lock(name)
    async with api.block(lock):
        for again in (lock, api.access.lock(name)):
            for options in ({}, {"blocking": False}, {"timeout": PATIENCE}):
                with pytest.raises(zl.NestedLock, match="would wait for itself"):
                    await done(again.acquire(**options))
        assert (await done(api.access.lock_holder(name))).fence == lock.fence
    assert not await done(lock.locked())


@on_both
async def test_the_users_of_a_decorated_function_take_turns(api, name):
    async def count(step):
        await put(api, name, str(int(await stored(api, name) or 0) + step))
        return lock.fence

    async def call():
        return await done(locked_count(2))

    lock = api.access.lock(name)
    locked_count = api.decorated(lock, count)
    fences = [await api.result(user) for user in [api.start(call()) for _ in range(6)]]
    assert (await stored(api, name), len(set(fences))) == ("12", 6)


@on_both
async def test_a_shared_object_waits_for_the_user_that_has_lost_it(api, name):
    async def try_briefly():
        return await done(lock.acquire(timeout=0.05))

    async def take_turn():
        async with api.block(lock):
            return lock.is_lost, await put(api, name, "next")

    lock = api.access.lock(name, ttl=TTL)
    with contextlib.suppress(zl.LockLost):
        async with api.block(lock):
            await api.revoke(lock)
            waiting = api.start(take_turn(), inherits=False)
            assert not await api.result(api.start(try_briefly(), inherits=False))
            assert not await put(api, name, "lost")
    assert await api.result(waiting) == (False, True)


@on_both
async def test_a_lock_and_a_term_stay_held_when_they_are_dropped(api, name):
    async def acquire_and_drop():
        await done(api.access.lock(name).acquire())
        await api.next(api.access.elect(name))

    await api.result(api.start(acquire_and_drop()))
    gc.collect()
    await put(api, name, "a round trip for any release")
    assert await done(api.access.lock_holder(name))
    assert await done(api.access.election_leader(name))


@on_both
async def test_a_refused_write_ends_with_term_and_the_campaign_goes_on(api, name):
    fences = []

    async def lead(term):
        fences.append(term.fence)
        assert (term.name, term.is_lost) == (name, False)
        async with api.block(term):
            if len(fences) == 1:
                await api.revoke(term)
            await done(api.access.values.put(name, str(term.fence)))
        assert await done(api.access.election_leader(name)) is None
        # The rest of the loop's body still belongs to the term.
        assert await put(api, f"{name}/rest", "") == (len(fences) == 2)
        return len(fences) == 2

    await api.each_term(api.access.elect(name, ttl=TTL), lead)
    assert await stored(api, name) == str(fences[1])


@pytest.mark.parametrize("is_lost", [False, True])
@on_both
async def test_leaving_an_election_loop_resigns_and_ends_its_fence(api, name, is_lost):
    async def lead(term):
        if is_lost:
            await api.revoke(term)
        assert await put(api, name, "in the loop") != is_lost
        return True

    terms = api.access.elect(name, ttl=TTL)
    await api.each_term(terms, lead)
    assert await put(api, name, "after the loop")
    async with api.block(api.access.lock(f"elect/{name}", wait=PATIENCE)):
        pass


@on_both
async def test_closing_a_campaign_refuses_the_writes_of_its_leader(api, name):
    async def lead(term):
        await api.result(api.start(api.close(terms), inherits=False))
        assert await done(term.lost.wait())
        assert not await put(api, name, "closed")

    terms = api.access.elect(name, ttl=TTL)
    await api.each_term(terms, lead)
    assert await done(api.access.election_leader(name)) is None
    assert await put(api, name, "after the loop")


@on_both
async def test_a_term_that_was_resigned_cannot_be_entered(api, name):
    term = await api.next(api.access.elect(name))
    await done(term.resign())
    with pytest.raises(zl.LockNotHeld):
        async with api.block(term):
            pytest.fail("it does not lead")


WRONG_TYPES = [
    ("name", lambda access: access.lock(42)),
    ("name", lambda access: access.elect(42)),
    ("name", lambda access: access.lock_holder(b"a")),
    ("name", lambda access: access.election_leader(None)),
    ("ttl", lambda access: access.lock("a", ttl=None)),
    ("ttl", lambda access: access.elect("a", ttl=True)),
    ("wait", lambda access: access.lock("a", wait=[5])),
    ("blocking", lambda access: access.lock("a").acquire(5)),
    ("timeout", lambda access: access.lock("a").acquire(timeout=b"5")),
    ("key", lambda access: access.values.get(42)),
    ("key", lambda access: access.values.put(42, "")),
    ("key", lambda access: access.values.delete(b"a")),
    ("if_revision", lambda access: access.values.put("a", "", if_revision="1")),
    ("if_revision", lambda access: access.values.delete("a", if_revision=True)),
    ("if_revisions", lambda access: access.values.transact({}, if_revisions={"a": None})),
    ("values", lambda access: access.values.put_many([("a", "")])),
    ("writes", lambda access: access.values.transact({42: ""})),
    ("if_held", lambda access: access.values.put_many({}, if_held="a")),
    ("timeout", lambda access: access.values.snapshot(timeout=[])),
    ("selector", lambda access: access.nodes(42)),
]


@on_both
async def test_a_bad_argument_is_named(api):
    for parameter, call in WRONG_TYPES:
        with pytest.raises(TypeError, match=f"^{parameter}: expected "):
            await done(call(api.access))
    with pytest.raises(zl.InvalidRequest, match=r"^ttl: expected 1s to 1h; got '2h'"):
        api.access.lock("a", ttl="2h")
    with pytest.raises(ValueError, match=r"^timeout: expected more than 0"):
        await done(api.access.values.get("a", timeout=0))


def test_a_bad_argument_of_an_administrative_call_is_named(cluster):
    calls = [
        ("node_id", lambda connection: connection.grant(4.2, "nodes:read")),
        ("name", lambda connection: connection.services.get(42)),
        ("name", lambda connection: connection.projects.remove(42)),
        ("service", lambda connection: connection.services.wait(42)),
        ("job", lambda connection: connection.jobs.wait(42)),
        ("token_id", lambda connection: connection.tokens.revoke(42)),
        ("timeout", lambda connection: connection.drain(1, timeout=[5])),
        ("since", lambda connection: connection.usage_report(b"1d")),
    ]
    address, token = cluster.env["ZLAYER_ADDR"], cluster.env["ZLAYER_TOKEN_FILE"]
    with blocking.connect(address, token_file=token, timeout="1m") as connection:
        assert connection.values.get("absent", timeout=timedelta(minutes=1)) is None
        for parameter, call in calls:
            with pytest.raises(TypeError, match=f"^{parameter}: expected "):
                call(connection)


def test_a_lock_fences_only_the_writes_through_its_own_object(cluster, name):
    with cluster.client() as holder, cluster.client() as other:
        with contextlib.suppress(zl.LockLost), holder.lock(name, ttl=TTL):
            cluster.revoke_lock(name)
            other.values.put(name, "other")
            with other.lock(name, wait=0):  # Not nested: it stands for another process.
                pass
        assert holder.values.get(name).value == b"other"


def test_a_pool_thread_serves_several_holders_of_one_lock(cluster, name):
    async def main():
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        assert await asyncio.to_thread(lock.acquire)
        assert await asyncio.to_thread(lock.acquire, blocking=False) is False
        await asyncio.to_thread(lock.release)

    with cluster.client() as client:
        lock = client.lock(name)
        asyncio.run(main())
        assert not lock.locked()


def test_a_blocking_lock_decorates_a_coroutine_function(cluster, name):
    with cluster.client() as client:
        lock = client.lock(name, ttl=TTL)

        @lock
        async def count():
            entry = await asyncio.to_thread(client.values.get, name)
            await asyncio.to_thread(client.values.put, name, f"{entry.value.decode()}+")

        @client.lock(f"{name}/lost", ttl=6)  # Its next renewal finds it gone.
        async def lose():
            await asyncio.to_thread(cluster.revoke_lock, f"{name}/lost")
            await asyncio.Event().wait()

        async def main():
            await asyncio.gather(count(), count(), count())
            with pytest.raises(zl.LockLost):
                await lose()
            with client.lock(name):
                waiter = asyncio.create_task(count())
                await asyncio.sleep(0)
                waiter.cancel()
                await asyncio.wait([waiter])

        client.values.put(name, "")
        asyncio.run(main())
        assert client.values.get(name).value == b"+++"
        eventually(lambda: not lock.locked(), within=PATIENCE, what="the cancelled call has left")


def test_a_workers_lock_fences_and_excludes_threads_and_loops_alike(cluster, name):
    worker = zl.Worker(**cluster.worker_options())
    lock = worker.lock(name, ttl=TTL)

    @lock
    def in_thread():
        cluster.revoke_lock(name)

        async def write():
            await worker.client().values.put(name, "late")

        asyncio.run(write())

    @lock
    async def on_loop():
        with pytest.raises(zl.NestedLock):
            lock.acquire()
        await asyncio.to_thread(cluster.revoke_lock, name)
        await asyncio.to_thread(worker.values.put, name, "late")

    with worker:
        for call in (in_thread, lambda: asyncio.run(on_loop()), lambda: asyncio.run(on_loop())):
            with pytest.raises(zl.LockNotHeld):
                call()
        assert worker.values.get(name) is None
        assert lock.acquire(blocking=False)
        assert lock.locked()
        lock.release()
        assert not lock.locked()
