"""Tasks of jobs, from assignments through the runner and a real guard to reports and logs."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import psutil
import pytest

from tests.harness import eventually
from tests.patience import PATIENCE
from tests.unit.replicas.fake_session import Session, replica
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.replicas.guard import GuardClient, end_guard
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.runner import ServiceRunner

FENCE = 7
#: Notes each run of a task, and holds task 2 until the file `go` is there. A stop exits with 0.
HELD = (
    "trap 'exit 0' TERM; echo $TASK_INDEX >> ran;"
    " while [ $TASK_INDEX = 2 -a ! -e go ]; do sleep 0.02; done"
)


class Worker(Session):
    """A runner with one lane, and the leader's part as a test plays it."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder, self.work = folder, folder / "work" / "batch.0"
        self.lane: dict[str, Any] = {"run": 3, "tasks": [], "next_seq": 0, "recall_below": 0}
        self.is_stopping = False

    def begin(self) -> None:
        self.runner = ServiceRunner(self, GuardDriver(self.folder, 1000))
        self._task = asyncio.create_task(self.runner.run())

    async def pause(self) -> None:
        self._task.cancel()
        await asyncio.wait({self._task})

    async def end(self) -> None:
        await self.pause()
        await self.runner.close()
        await end_threads()
        self.reports.clear()

    def plan(self, running: list[int]) -> Any:
        plan: Any = super().plan(running)
        plan["start"] = [{**one, "lane": self.lane} for one in plan["start"]]
        plan["lanes"] = [{"fence": fence, "lane": self.lane} for fence in self.assigned]
        return plan | ({"start": [], "stop": running} if self.is_stopping else {})

    def submit(self, command: str | list[str], tasks: int, **keys: Any) -> None:
        words = command
        if isinstance(command, str):  # `ran` and `go` are in the folder that the tasks share.
            words = ["/bin/sh", "-c", f"cd $REPLICA_DIR; {command}"]
        declared: Any = job_to_spec(Job(name="batch", exec=words, count=500, **keys))
        assigned = replica(FENCE, service="batch", exec=words)
        # The core fills in the keys that only a service's file has.
        for key, value in declared.items():
            usual = assigned["spec"].get(key)
            assigned["spec"][key] = usual | value if isinstance(usual, dict) else value
        self.assign(assigned)
        self.hand(0, 0, tasks)

    def hand(self, seq: int, first: int, count: int, attempt: int = 1, **changes: Any) -> None:
        tasks = [{"seq": seq, "first": first, "count": count, "attempt": attempt}]
        self.lane = {**self.lane, "tasks": tasks, "next_seq": seq + count, **changes}
        self.revision += 1
        self.runner.wake()

    def ends(self) -> dict[int, Any]:
        """Return the ends in the last report, by sequence number."""
        outcomes = self.reports[-1].get("outcomes", [])
        return {one["seq"] + at: one["end"] for one in outcomes for at in range(one["count"])}

    async def ended(self, *seqs: int) -> list[Any]:
        await self.until(lambda _: self.ends().keys() == set(seqs))
        return [self.ends()[seq] for seq in seqs]

    def ran(self) -> list[int]:
        path = self.work / "ran"
        return [int(word) for word in path.read_text().split()] if path.exists() else []

    async def until_running(self, index: int) -> None:
        await asyncio.to_thread(
            eventually, lambda: index in self.ran(), within=PATIENCE, what=f"task {index}"
        )

    async def output(self, task: int | None) -> list[tuple[int | None, str, str]]:
        """Return task, stream and text of the first part of the log."""
        asked: Any = {"id": 1, "service": "batch", "slot": 0, "fence": FENCE, "task": task}
        await self.runner.send_logs(asked | {"cursor": 0, "since_ms": 0})
        answer, data = self.logs.pop()
        assert not answer["error"]
        found = []
        for at, (_, stream, length) in enumerate(answer["records"]):
            if stream != "guard":
                found.append((answer["tasks"][at], stream, data[:length].decode()))
            data = data[length:]
        return sorted(found)


@pytest.fixture(params=["auto", "none"])
async def worker(tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Worker]:
    """With cgroups where this machine has them, and without."""
    await (await GuardClient.open(tmp_path, cgroup=request.param)).close()
    worker = Worker(tmp_path)
    worker.begin()
    yield worker
    await worker.end()
    await end_guard(tmp_path)


async def test_each_end_is_reported_and_the_lane_goes_on(worker: Worker) -> None:
    worker.submit("case $TASK_INDEX in 1) exit 42;; 2) kill -9 $$;; esac", 5)
    ends = ["succeeded", {"exit": 42}, {"signal": 9}, "succeeded", "succeeded"]
    assert await worker.ended(*range(5)) == ends
    report = worker.reports[-1]
    assert [one["count"] for one in report["outcomes"]] == [1, 1, 1, 2]
    assert [(one["state"], one["detail"]) for one in report["replicas"]] == [("healthy", "")]
    worker.hand(5, 1, 1, attempt=2)
    assert await worker.ended(5) == [{"exit": 42}], "the others are acknowledged"


async def test_tasks_get_their_numbers_in_variables_and_arguments(worker: Worker) -> None:
    script = "echo $0 $1 $OUT $TASK_INDEX/$TASK_COUNT $TASK_ATTEMPT $JOB_NAME $JOB_RUN"
    script += " $RANK $MASTER_PORT"
    gang = dict.fromkeys(("node_rank", "node_count", "local_rank", "local_count"), 1)
    worker.lane["gang"] = {**gang, "rank": 4, "master_addr": "::1", "master_port": 21_000}
    words = ["/bin/sh", "-c", script, "--shard=${TASK_INDEX}", "$${TASK_INDEX}"]
    worker.submit(words, 0, env={"OUT": "/d/${TASK_INDEX}.${TASK_ATTEMPT}"})
    worker.hand(0, 41, 1, attempt=2)
    await worker.ended(0)
    expected = "--shard=41 ${TASK_INDEX} /d/41.2 41/500 2 batch 3 4 21000\n"
    assert await worker.output(41) == [(41, "stdout", expected)]


async def test_output_is_kept_by_task_and_stream_after_the_lane_is_gone(worker: Worker) -> None:
    worker.submit("[ $TASK_INDEX = 2 ] && exit; echo out $TASK_INDEX; echo err $TASK_INDEX >&2", 3)
    await worker.ended(0, 1, 2)
    worker.assign()
    worker.runner.wake()
    await worker.until(lambda states: states == {})
    assert await worker.output(1) == [(1, "stderr", "err 1\n"), (1, "stdout", "out 1\n")]
    assert await worker.output(2) == []
    assert [task for task, _, _ in await worker.output(None)] == [0, 0, 1, 1]
    assert not worker.work.exists(), "an empty folder is not left behind"
    assert not list((worker.folder / "lanes").iterdir())


async def test_output_is_found_behind_much_of_another_task(worker: Worker) -> None:
    worker.submit("[ $TASK_INDEX = 1 ] && echo found || head -c 20000000 /dev/zero", 2)
    await worker.ended(0, 1)
    assert await worker.output(1) == [(1, "stdout", "found\n")]


async def test_a_missing_program_fails_each_task(worker: Worker) -> None:
    worker.submit(["/no/such/program"], 200)
    ends = await worker.ended(*range(200))
    assert all("/no/such/program: No such file" in end["not_started"] for end in ends)
    assert len(worker.reports[-1]["outcomes"]) == 1


async def test_a_timeout_kills_a_task_that_ignores_the_signal(worker: Worker) -> None:
    worker.submit("trap '' TERM; sleep 1000", 2, timeout="100ms", stop={"timeout": "100ms"})
    assert await worker.ended(0, 1) == ["timed_out", "timed_out"]


async def test_leftover_processes_of_a_task_end_before_the_next_task(worker: Worker) -> None:
    is_left = "[ -e pid ] && grep -qs '^State:.[^Z]' /proc/$(cat pid)/status"
    script = f"{is_left} && exit 1; setsid sleep 1000 & echo $! > pid"
    worker.submit(script, 4, stop={"timeout": "1s"})
    assert await worker.ended(*range(4)) == ["succeeded"] * 4


async def test_recalled_tasks_are_returned_and_never_started(worker: Worker) -> None:
    worker.submit(HELD, 6)
    await worker.until_running(2)
    worker.hand(2, 2, 4, recall_below=5)
    assert await worker.ended(3, 4) == ["returned", "returned"]
    (worker.work / "go").touch()
    await worker.ended(2, 3, 4, 5)
    assert worker.ran() == [0, 1, 2, 5]


async def test_an_older_assignment_runs_nothing_again(worker: Worker) -> None:
    worker.submit("echo $TASK_INDEX >> ran", 2)
    await worker.ended(0, 1)
    worker.hand(2, 2, 2)
    await worker.ended(2, 3)
    worker.hand(0, 0, 2)
    assert await worker.ended(0, 1, 2, 3) == ["returned", "returned", "succeeded", "succeeded"]
    assert worker.ran() == [0, 1, 2, 3]


async def test_a_stop_interrupts_the_running_task_and_starts_no_other(worker: Worker) -> None:
    worker.submit(HELD, 5)
    await worker.until_running(2)
    worker.is_stopping = True
    worker.runner.wake()
    report = await worker.until(lambda states: states == {FENCE: "ended"})
    assert worker.ends() == {0: "succeeded", 1: "succeeded", 2: "interrupted"}
    assert report["replicas"][0]["cause"] == "node"
    assert worker.ran() == [0, 1, 2]


@pytest.mark.parametrize("upgrades", [False, True])
async def test_tasks_go_on_without_the_daemon_and_across_an_upgrade(
    worker: Worker, upgrades: bool
) -> None:
    # After an upgrade, only the daemon can tell whether a folder of its own making is clean.
    worker.work.mkdir(parents=True)
    worker.submit(HELD, 5, workdir=str(worker.work) if upgrades else None)
    await worker.until_running(2)
    await worker.end()
    if upgrades:
        guard = await GuardClient.connect(worker.folder)
        await guard.upgrade(find_guard())
        await guard.close()
    (worker.work / "go").touch()
    await worker.until_running(4)
    worker.begin()
    assert await worker.ended(*range(5)) == ["succeeded"] * 5
    assert worker.ran() == [0, 1, 2, 3, 4]


async def test_no_task_starts_again_in_its_lane_after_the_guard_has_died(worker: Worker) -> None:
    worker.submit(HELD, 4)
    await worker.until_running(2)
    await worker.end()
    guard = await GuardClient.connect(worker.folder)
    os.kill(guard.hello["pid"], signal.SIGKILL)
    await guard.close()
    worker.begin()
    assert await worker.ended(*range(4)) == ["succeeded", "succeeded", "interrupted", "succeeded"]
    assert worker.ran() == [0, 1, 2, 3]


@pytest.mark.timing
async def test_a_task_that_exited_while_the_guard_was_paused_has_not_timed_out(
    worker: Worker,
) -> None:
    worker.submit(f"echo $$ > pid; {HELD}", 0, timeout="3s")
    worker.hand(0, 2, 1)
    await worker.until_running(2)
    client = await GuardClient.connect(worker.folder)
    guard, task = map(psutil.Process, (client.hello["pid"], int((worker.work / "pid").read_text())))
    await client.close()
    guard.suspend()
    try:
        (worker.work / "go").touch()
        await asyncio.to_thread(
            eventually, lambda: task.status() == psutil.STATUS_ZOMBIE, within=PATIENCE, what="exit"
        )
        await asyncio.sleep(3)
    finally:
        guard.resume()
    assert await worker.ended(0) == ["succeeded"]


async def test_a_member_of_a_gang_does_not_start_again_alone(worker: Worker) -> None:
    gang = dict.fromkeys(("node_rank", "node_count", "local_rank", "local_count"), 1)
    worker.lane["gang"] = {**gang, "rank": 2, "master_addr": "::1", "master_port": 21_000}
    worker.submit(HELD, 0)
    worker.hand(0, 2, 1)
    await worker.until_running(2)
    await worker.end()
    guard = await GuardClient.connect(worker.folder)
    os.kill(guard.hello["pid"], signal.SIGKILL)
    await guard.close()
    worker.begin()
    assert await worker.ended(0) == ["interrupted"]
    assert worker.ran() == [2]


async def test_a_lane_that_may_have_been_given_up_starts_no_task(worker: Worker) -> None:
    worker.lease_ms = 0
    worker.submit("echo $TASK_INDEX >> ran", 2, disconnect={"lost_after": "1s"})
    assert await worker.ended(0, 1) == ["returned", "returned"]
    worker.lease_ms = 600_000
    worker.hand(2, 5, 1)
    assert await worker.ended(2) == ["succeeded"]
    assert worker.ran() == [5]


async def test_a_worker_that_stops_reports_its_last_outcomes(worker: Worker) -> None:
    worker.submit(HELD, 4)
    await worker.until_running(2)
    await worker.pause()
    stopping = asyncio.create_task(worker.runner.stop(0))
    assert await worker.ended(0, 1, 2) == ["succeeded", "succeeded", "interrupted"]
    worker.hand(3, 3, 1)
    await stopping


async def test_an_idle_lane_ends_with_the_lease_and_takes_no_task_then(worker: Worker) -> None:
    worker.lease_ms = 200
    worker.submit("echo $TASK_INDEX >> ran", 0, disconnect={"stop_on_worker_after": "100ms"})
    await worker.until(lambda states: states.get(FENCE) in ("healthy", "ended"))
    worker.lease_ms = None
    await worker.until(lambda states: states == {FENCE: "ended"})
    worker.hand(0, 0, 3)
    report = await worker.until(lambda states: states == {FENCE: "ended"})
    assert (report["replicas"][0]["cause"], worker.ends(), worker.ran()) == ("node", {}, [])
