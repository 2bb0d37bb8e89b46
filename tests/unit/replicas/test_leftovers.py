"""A lane's log and folder go when no run lists the lane; a service's data never does."""

import asyncio
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from tests.patience import PATIENCE
from tests.unit.replicas.fake_session import Session, replica
from zlayer_native.model.output.missing_logs import DELETED
from zlayer_native.replicas.guard import end_guard
from zlayer_native.replicas.guarded import leftovers
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.runner import ServiceRunner
from zlayer_native.system.files.deletion import delete_tree

WRITES = "ls >>../seen; echo data >file; mkdir -p closed/inner; chmod 500 closed"


class Worker(Session):
    """A runner with a real guard, and a cluster that lists the lanes in `listed`."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder, self.listed, self.turns = folder, set[int](), 0

    def begin(self) -> None:
        session: Any = self
        self.runner = ServiceRunner(self, GuardDriver(self.folder, 1000, session=session))
        self._task = asyncio.create_task(self.runner.run())

    async def end(self) -> None:
        self._task.cancel()
        await asyncio.wait({self._task})
        await self.runner.close()
        await end_threads()

    def state(self) -> Any:
        return {**super().state(), "state": "connected", "ttl_ms": 0}

    def client(self) -> Worker:
        return self

    def close(self) -> None:
        self.turns += 1

    async def unlisted_lanes(self, lanes: list[tuple[str, int]]) -> Any:
        unlisted = [at for at, (_, fence) in enumerate(lanes) if fence not in self.listed]
        return {"unlisted": unlisted, "of_services": []}

    def plan(self, running: list[int]) -> Any:
        plan: Any = super().plan(running)
        lanes = [one for one in self.assigned.values() if "lane" in one]
        return plan | {"lanes": [{"fence": one["fence"], "lane": one["lane"]} for one in lanes]}

    async def start(self, fence: int, script: str, *, is_lane: bool, **keys: Any) -> None:
        script = f"cd $REPLICA_DIR; {script}"
        new = replica(
            fence, service="x", exec=["sh", "-c", script], restart={"on": "never"}, **keys
        )
        if is_lane:
            tasks = [{"seq": 0, "first": 0, "count": 1, "attempt": 1}]
            new["lane"] = {"run": 1, "tasks": tasks, "next_seq": 1, "recall_below": 0}
            new["spec"]["job"] = {"count": 1}
            self.listed.add(fence)
        self.assign(new)
        self.runner.wake()

    async def run(self, fence: int, script: str = WRITES, *, is_lane: bool, **keys: Any) -> None:
        """Run a task or a service's replica to its end, and take it away."""
        await self.start(fence, script, is_lane=is_lane, **keys)
        await self.until(
            lambda states: states == {fence: "ended"} or "outcomes" in self.reports[-1]
        )
        self.assign()
        self.runner.wake()
        await self.until(lambda states: states == {})

    async def checked(self) -> None:
        """Wait until the worker has asked the cluster, and acted on the answer."""
        wanted = self.turns + 3
        await so(lambda: self.turns >= wanted)

    def has(self, path: str) -> bool:
        return (self.folder / path).exists()


async def so(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(PATIENCE):
        while not condition():  # noqa: ASYNC110 - nothing signals a change on disk
            await asyncio.sleep(0.01)


@pytest.fixture
async def worker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Worker]:
    monkeypatch.setattr(leftovers, "_PERIOD_SECS_MIN", 0.02)
    worker = Worker(tmp_path)
    worker.begin()
    yield worker
    await worker.end()
    await end_guard(tmp_path)


async def test_the_folder_goes_with_the_last_listed_lane_also_after_a_restart(
    worker: Worker,
) -> None:
    await worker.run(1, is_lane=True)
    await worker.run(2, is_lane=True)
    worker.listed.remove(1)
    await so(lambda: not worker.has("logs/x.0.1"))
    await worker.checked()
    assert worker.has("work/x.0/file")
    assert worker.has("logs/x.0.2")
    await worker.end()
    await end_guard(worker.folder)
    worker.listed.clear()
    worker.begin()
    await so(lambda: not any((worker.folder / "leftovers").iterdir()))
    assert not worker.has("work/x.0")
    assert not worker.has("logs/x.0.2")


async def test_nothing_goes_under_a_running_task(worker: Worker) -> None:
    await worker.start(1, "echo data >file; sleep 1000", is_lane=True)
    await so(lambda: worker.has("work/x.0/file"))
    worker.listed.clear()
    await worker.checked()
    assert worker.has("work/x.0/file")
    assert worker.has("logs/x.0.1")


@pytest.mark.parametrize("order", ["service first", "job first", "workdir inside"])
async def test_a_folder_that_a_service_has_used_stays(worker: Worker, order: str) -> None:
    keys = {"workdir": str(worker.folder / "work/x.0/closed")} if order == "workdir inside" else {}
    await worker.run(1, is_lane=order != "service first")
    await worker.run(2, "true", is_lane=order == "service first", **keys)
    worker.listed.clear()
    await so(lambda: not any((worker.folder / "leftovers").iterdir()))
    assert worker.has("work/x.0/file")


async def test_a_new_job_does_not_find_the_files_of_a_removed_one(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(leftovers, "_START_WAIT_SECS", PATIENCE)
    await worker.run(1, is_lane=True)
    monkeypatch.setattr(leftovers, "_PERIOD_SECS_MIN", 2 * PATIENCE)
    await worker.end()
    worker.begin()
    turns = worker.turns
    await so(lambda: worker.turns > turns)
    worker.listed.clear()
    await worker.run(2, is_lane=True)
    assert (worker.folder / "work/seen").read_text() == ""


async def test_a_deleted_log_is_distinguished_from_an_unknown_one(worker: Worker) -> None:
    await worker.run(1, is_lane=True)
    delete_tree(worker.folder / "logs/x.0.1")
    for fence in (1, 2):
        asked: Any = {
            "id": 1,
            "service": "x",
            "slot": 0,
            "fence": fence,
            "cursor": 0,
            "since_ms": 0,
        }
        await worker.runner.send_logs(asked)
    assert [answer["error"] == DELETED for answer, _ in worker.logs] == [True, False]
