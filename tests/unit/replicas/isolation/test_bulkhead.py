"""Bounds, claims and deadlines of blocking calls."""

import asyncio
import re
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.patience import PATIENCE
from zlayer_native import replicas
from zlayer_native.replicas.isolation import operations
from zlayer_native.replicas.isolation.bulkhead import THREADS_PER_JOB, Bulkhead, Overdue
from zlayer_native.replicas.isolation.faults import (
    Faults,
)
from zlayer_native.system import spare_threads


class Hang:
    def __init__(self) -> None:
        self.entered, self.released = threading.Semaphore(0), threading.Event()

    def __call__(self) -> None:
        self.entered.release()
        self.released.wait()

    async def abandon(self, bulkhead: Bulkhead) -> None:
        call = asyncio.create_task(bulkhead.call("reading", self))
        await asyncio.to_thread(self.entered.acquire)
        call.cancel()
        await asyncio.wait([call])


@pytest.fixture
def hang() -> Iterator[Hang]:
    yield (found := Hang())
    found.released.set()
    spare_threads.end_idle()


async def test_abandoned_calls_use_up_only_the_threads_of_their_job_and_kind(hang: Hang) -> None:
    for _ in range(THREADS_PER_JOB):
        await hang.abandon(Bulkhead("a"))
    called: list[int] = []
    with pytest.raises(Overdue, match=r"timed out after 0\.2 s reading"):
        await Bulkhead("a").call("reading", called.append, 1, secs=0.2)
    await Bulkhead("b").call("reading", called.append, 2)
    await Bulkhead("a").call("deleting", called.append, 3)
    hang.released.set()
    await Bulkhead("a").call("reading", called.append, 4)
    assert called == [2, 3, 4]


async def test_an_abandoned_call_keeps_its_claim_until_it_has_ended(hang: Hang) -> None:
    await hang.abandon(Bulkhead("a", claims=["volume"]))
    other = Bulkhead("b", claims=["slot", "volume"])
    with pytest.raises(Overdue):
        await other.call("deleting", int, secs=0.2)
    assert await other.look_up("a path", int, "1") == 1
    hang.released.set()
    assert await other.call("deleting", int, "2") == 2


async def test_the_retry_of_a_slow_operation_is_not_waited_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(operations, "_RETRY_SECS", 2 * PATIENCE)
    monkeypatch.setattr(operations, "_WAIT_SECS", 0)
    woken, go = asyncio.Event(), asyncio.Event()
    running = operations.Operations(Faults(), woken.set)
    running.begin(1, "starting it", go.wait)
    await running.settle()
    go.set()
    await woken.wait()
    monkeypatch.setattr(operations, "_WAIT_SECS", 2 * PATIENCE)
    running.begin(1, "starting it", asyncio.Event().wait)
    await asyncio.wait_for(running.settle(), PATIENCE)
    assert [*running.fences] == [1]
    await running.close()
    assert not running.fences


def test_no_work_for_replicas_uses_the_threads_that_the_whole_process_shares() -> None:
    files = Path(replicas.__file__).parent.rglob("*.py")
    assert not [file for file in files if re.search("to_thread|run_in_exec", file.read_text())]
