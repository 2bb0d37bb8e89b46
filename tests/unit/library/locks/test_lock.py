"""Which tasks the loss of a lock cancels, and which it does not."""

import asyncio
from typing import Any

import pytest

from tests.patience import PATIENCE
from zlayer_native.errors import (
    CoreStopped,
    LockHeld,
    LockLost,
    LockNotHeld,
    LockTimeout,
    NestedLock,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    ZLayerError,
)
from zlayer_native.library.locks.acquisitions import Acquisitions
from zlayer_native.library.locks.election import Campaign
from zlayer_native.library.locks.lock import Lock
from zlayer_native.library.values.fence import Fence
from zlayer_native.model.coordination import Caller, LockLease


class FakeCore:
    """Grants locks; a test ends them."""

    def __init__(self) -> None:
        self.caller = Caller()
        self.asked: list[dict[str, Any]] = []
        self.asked_often = asyncio.Event()  # Three times.
        self.held: list[LockLease] = []
        self.released: list[tuple[str, int]] = []
        self.refusal: Exception | None = None
        self.is_past_deadline = False

    async def acquire_lock(self, wanted: dict[str, Any]) -> LockLease:
        await asyncio.sleep(0)
        self.asked.append(wanted)
        if len(self.asked) == 3:
            self.asked_often.set()
        if self.refusal is not None:
            raise self.refusal
        ended = asyncio.get_running_loop().create_future()

        def is_held() -> bool:
            if self.is_past_deadline and not ended.done():
                ended.set_result("it could not be renewed in time")
            return not ended.done()

        held = LockLease(len(self.held) + 1, ended, is_held)
        self.held.append(held)
        return held

    async def release(self, name: str, fence: int) -> None:
        self.released.append((name, fence))
        ended = self.held[fence - 1].ended
        if not ended.done():
            ended.set_result(None)

    def lose(self) -> None:
        self.held[-1].ended.set_result("it could not be renewed")


@pytest.fixture
async def core() -> FakeCore:
    return FakeCore()


def lock(core: FakeCore, **times: Any) -> Lock:
    return Lock(Acquisitions(core, "a", **{"ttl": 30, "wait": None, **times}))  # type: ignore[arg-type]


async def test_a_lock_sends_its_name_ttl_and_wait_to_the_core(core: FakeCore) -> None:
    async with lock(core, ttl="1m", wait=0.5) as held:
        assert held.fence == 1
    (asked,) = core.asked
    assert (asked["name"], asked["ttl_ms"], asked["wait_ms"]) == ("a", 60_000, 500)
    assert len(asked["holder"]) == 32
    assert core.released == [("a", 1)]
    assert held.fence == 1
    with pytest.raises(ZLayerError, match="is not held"):
        _ = held.held
    with pytest.raises(ZLayerError, match="is not held"):
        _ = lock(core).fence


@pytest.mark.parametrize("bad", ["soon", -1, float("nan")])
def test_an_invalid_ttl_is_named_in_the_error(bad: Any) -> None:
    with pytest.raises(ValueError, match=r"^ttl: "):
        lock(FakeCore(), ttl=bad)


async def test_a_loss_cancels_the_body_and_not_the_task(core: FakeCore) -> None:
    async def body() -> None:
        async with lock(core):
            core.lose()
            await asyncio.Event().wait()

    task = asyncio.current_task()
    assert task is not None
    with pytest.raises(LockLost, match="could not be renewed"):
        await body()
    assert task.cancelling() == 0
    assert core.released == []
    await asyncio.sleep(0)  # It would be raised here.


async def test_another_cancellation_goes_through(core: FakeCore) -> None:
    async def body() -> None:
        async with lock(core):
            await asyncio.Event().wait()

    task = asyncio.create_task(body())
    await asyncio.sleep(0.01)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert core.released == [("a", 1)]


async def test_a_simultaneous_loss_and_cancellation_end_the_task(core: FakeCore) -> None:
    async def body() -> None:
        async with lock(core):
            await asyncio.Event().wait()

    task = asyncio.create_task(body())
    await asyncio.sleep(0.01)
    core.lose()
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises((asyncio.CancelledError, LockLost)):
        await task
    assert task.done()


async def test_an_exception_from_the_body_takes_precedence_over_the_loss(core: FakeCore) -> None:
    async def body() -> None:
        async with lock(core):
            core.lose()
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                raise KeyError("half done") from None

    with pytest.raises(KeyError):
        await body()
    task = asyncio.current_task()
    assert task is not None
    assert task.cancelling() == 0


async def test_a_timeout_names_the_current_holder(core: FakeCore) -> None:
    core.refusal = LockHeld("lock a is held by me", owner="host:7", fence=3)
    with pytest.raises(LockTimeout) as late:
        async with lock(core, wait=0):
            pytest.fail("it is not free")
    assert (late.value.owner, late.value.fence) == ("host:7", 3)


async def test_terms_follow_each_other_and_a_loss_just_ends_one(core: FakeCore) -> None:
    fences = []
    async for term in Campaign(core, "reports", 15):  # type: ignore[arg-type]
        async with term:
            fences.append(term.fence)
            if len(fences) == 3:
                break
            if len(fences) == 1:
                core.lose()
                await asyncio.Event().wait()
    assert fences == [1, 2, 3]
    assert [asked["name"] for asked in core.asked] == ["elect/reports"] * 3
    assert core.released[0] == ("elect/reports", 2)


async def test_a_term_that_is_not_entered_is_given_up(core: FakeCore) -> None:
    terms = Campaign(core, "reports", 15)  # type: ignore[arg-type]
    await anext(terms)
    core.refusal = CoreStopped("closed")
    with pytest.raises(CoreStopped):
        await anext(terms)
    assert core.released == [("elect/reports", 1)]


@pytest.mark.parametrize("error", [NoLeader("none"), OutcomeUnknown("?"), Overloaded("busy")])
async def test_a_campaign_outlives_a_time_without_a_leader(
    core: FakeCore, error: Exception, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zlayer_native.library.locks.election._RETRY_SECS", 0)
    core.refusal = error
    terms = Campaign(core, "reports", 15)  # type: ignore[arg-type]
    elected = asyncio.ensure_future(anext(terms))
    await core.asked_often.wait()
    core.refusal = None
    assert (await elected).fence == 1
    await terms.aclose()  # type: ignore[attr-defined]


async def test_a_loss_before_a_body_that_awaits_nothing_leaves_no_cancellation(
    core: FakeCore,
) -> None:
    terms = Campaign(core, "reports", 15)  # type: ignore[arg-type]
    term = await anext(terms)
    core.lose()
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    async with term:
        pass
    await asyncio.sleep(0)  # It would be cancelled here.
    task = asyncio.current_task()
    assert task is not None
    assert task.cancelling() == 0
    await terms.aclose()  # type: ignore[attr-defined]


async def test_a_cancellation_by_somebody_else_is_not_swallowed_with_it(core: FakeCore) -> None:
    async def body() -> None:
        held = lock(core)
        await held.acquire()
        core.lose()
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        held.guard()
        task = asyncio.current_task()
        assert task is not None
        task.cancel()
        await held.__aexit__(None, None, None)
        await asyncio.Event().wait()

    with pytest.raises(asyncio.CancelledError):
        await asyncio.wait_for(asyncio.ensure_future(body()), PATIENCE)


async def test_a_task_cannot_acquire_its_own_lock_again(core: FakeCore) -> None:
    held = lock(core)
    for _ in range(2):
        async with held:
            with pytest.raises(NestedLock):
                await held.acquire()


async def test_an_object_that_lost_its_lock_begins_anew(core: FakeCore) -> None:
    held = lock(core)

    async def lose() -> None:
        async with held:
            assert not held.is_lost
            core.lose()
            await asyncio.Event().wait()

    for _ in range(2):
        with pytest.raises(LockLost):
            await lose()
    async with held:
        assert held.fence == 3
    assert core.released == [("a", 3)]


async def test_a_failed_acquire_can_be_retried(core: FakeCore) -> None:
    held = lock(core)
    core.refusal = NoLeader("none")
    with pytest.raises(NoLeader):
        await held.acquire()
    core.refusal = None
    async with held:
        assert held.fence == 1


async def test_an_endless_wait_is_for_ever(core: FakeCore) -> None:
    async with lock(core, wait=float("inf")):
        pass
    assert core.asked[0]["wait_ms"] is None
    with pytest.raises(ValueError, match=r"ttl: expected seconds, .*; got inf"):
        lock(core, ttl=float("inf"))


async def test_a_term_that_has_expired_before_its_block_is_cancelled_at_once(core: FakeCore):
    async for term in Campaign(core, "a", 30):
        core.is_past_deadline = True
        async with term:
            await asyncio.sleep(0)
            pytest.fail("the block went on")
        break
    assert core.released == []


async def test_the_holder_checks_an_outer_lock_by_its_clock(core: FakeCore):
    """At feature level 9, the servers check only the first lock of a write."""
    sent = []

    async def write(locks):
        sent.append(locks)

    await lock(core).acquire()
    await Lock(Acquisitions(core, "inner", 30, None)).acquire()
    fence = Fence.of_context(core.caller)
    await fence.protect(write)
    core.held[0].ended.set_result("it could not be renewed")
    with pytest.raises(LockNotHeld, match="lock a is no longer held"):
        await fence.protect(write)
    assert sent == [[("inner", 2), ("a", 1)]]


async def test_a_write_that_a_release_overtakes_is_sent_again_without_that_lock(core: FakeCore):
    sent = []

    async def write(locks):
        sent.append(locks)
        if locks:
            await held.release()
            raise LockNotHeld("lock a is no longer held", fence=held.fence)

    async with lock(core) as held:
        await Fence.of_context(core.caller).protect(write)
    assert sent == [[("a", 1)], []]


async def test_locked_without_await_does_not_pass_for_true(core: FakeCore):
    with pytest.raises(TypeError, match=r"await lock\.locked"):
        bool(lock(core).locked())


def test_a_function_that_would_run_without_the_lock_is_refused():
    def plain(): ...

    async def generator():
        yield

    for function, advice in ((plain, "async def"), (generator, "inside it"), (42, "a function")):
        with pytest.raises(TypeError, match=advice):
            lock(FakeCore())(function)
