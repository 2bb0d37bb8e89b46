"""Job replicas (lanes) that need the worker's help before a task starts or after it ends.

* An interactive task waits for its caller.
* A task with outputs gets a clean folder, and its outcome is held back until the servers have the
  files. The next task is handed to the guard only when the cluster has recorded that outcome.
* A task with a checkpoint is treated alike. Its folder gets the checkpoint before it starts.
* The only task of a lane in an image gets a folder for its changes to the image, which is kept.

`tasks/FENCE.json` has the state that the next process of this worker needs to continue.
"""

import asyncio
import functools
import json
import os
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas import workdir
from zlayer_native.replicas.assigned import is_contained, name_of
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.guarded.kept_links import kept_links_of, take_replacements
from zlayer_native.replicas.guarded.lane_resume_file import LaneFacts, has_fresh_folders, read_facts
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead, activity
from zlayer_native.replicas.isolation.faults import NODE, Faults, log_if_unexpected, text_of
from zlayer_native.replicas.lanes import keeps_changes
from zlayer_native.system.backoff import backoff
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.state_files import replace_file
from zlayer_native.system.machine.fingerprint import boot_key
from zlayer_native.system.supervision import first_of, spawn
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.model.generated.session import (
    AssignedLane,
    NewReplica,
    ReplicaCause,
    TaskOutcome,
    TaskRange,
)
lazy from zlayer_native.replicas.guarded import checkpoints
lazy from zlayer_native.replicas.kept.lanes import KeptFiles
lazy from zlayer_native.replicas.preparing.helper import copy_artifact
lazy from zlayer_native.replicas.task_uploads import store_files

#: Seconds that an interactive task waits for its caller; then the guard refuses to start it.
CALLER_SECS = 30.0
#: Initial and maximum seconds between retries of a step.
_RETRY_SECS_MIN, _RETRY_SECS_MAX = 0.25, 10.0
#: Outcomes of an attempt that never ran.
_WITHOUT_OUTPUTS = ("returned", "not_started")
DAMAGED = "the worker's record of this task is damaged, so its files can't be stored"


@dataclass
class _Lane:
    #: The contents of the lane's file.
    facts: LaneFacts
    has_caller: bool = False
    work: asyncio.Task[None] | None = None
    #: Whether `work` is storing the files of an ended task.
    is_storing: bool = False
    #: The sequence number of the last task whose files were stored, and the fields to add to that
    #: task's outcome.
    done: tuple[int, dict[str, Any]] = field(default=(-1, {}))
    #: The `cause` and the `detail` for the lane's status, while a failed step is being retried.
    trouble: dict[str, Any] = field(default_factory=dict)
    #: Set once the guard has ended the lane, as after a cancellation.
    stopped: asyncio.Event = field(default_factory=asyncio.Event)
    #: Set by `job cancel --now`.
    killed: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def is_fresh(self) -> bool:
        """Whether each task gets a folder of its own."""
        return has_fresh_folders(self.facts)

    def bulkhead(self, fence: int) -> Bulkhead:
        job = self.facts.get("lane", "").rsplit(".", 2)[0]
        return Bulkhead(job, fence, [f"task folder {fence}"])


class AttendedLanes:
    """Prepares task folders and stores task files, for the lanes of one guard that need it.

    Args:
        folder: the guard's folder.
        session: stores outputs.
        kept: keeps the folders of tasks.
        max_bytes: maximum size of one task's outputs.
        wake: makes the runner take a step.
        write_log: appends a line to the log of a lane, given its fence.
        faults: gets the errors of single lanes.

    Attributes:
        damaged: the lanes whose file can't be read. They are to be stopped; their tasks run again.
    """

    def __init__(
        self,
        folder: Path,
        session: Session | None,
        kept: KeptFiles,
        max_bytes: int,
        wake: Callable[[], None],
        write_log: Callable[[int, str], Awaitable[None]],
        *,
        faults: Faults,
    ) -> None:
        self._files = folder / "tasks"
        self._session, self._kept, self._max_bytes = session, kept, max_bytes
        self._wake, self._write_log = wake, write_log
        self._lanes: dict[int, _Lane] = {}
        self._faults = faults
        self.damaged: set[int] = set()
        for file in presence.matching(self._files, "*.json"):
            if not file.stem.isdecimal():
                continue
            if (facts := read_facts(file)) is None:
                self.damaged.add(int(file.stem))
            else:
                self._lanes[int(file.stem)] = _Lane(facts)

    def add(
        self,
        replica: NewReplica,
        spec: dict[str, Any],
        artifact: Path | None,
        place: tuple[str | None, str] | None = None,
        layers: Sequence[str] = (),
    ) -> str | None:
        """Register a lane that is about to start. May change the working directory in `spec`.

        `place` is where the outputs of a task in an image are: see `outputs_place`. `layers` are
        those of the image.

        Returns:
            The folder in which its tasks start, if they share one that the worker has made.

        Raises:
            ZLayerError: it has a checkpoint, and its tasks would start in a volume.
        """
        job, fence = replica["spec"].get("job") or {}, replica["fence"]
        self.damaged.discard(fence)
        is_own_folder = replica["spec"]["workdir"] is None
        outputs = job.get("outputs", [])
        if place is not None:
            is_own_folder = place[0] is None
            artifact = None
            spec["workdir"] = place[0] or spec["workdir"]
        if (checkpoint := job.get("checkpoint", [])) and not is_own_folder:
            raise ZLayerError(
                "checkpoint: the image's working directory is in a volume, whose files it would"
                " overwrite: mount the volume elsewhere"
            )
        keeps = outputs or checkpoint or (place is not None and keeps_changes(replica))
        is_fresh = is_own_folder and bool(keeps)
        shared = spec["workdir"] if is_own_folder and place is None and not is_fresh else None
        if not (outputs or job.get("interactive") or is_fresh):
            return shared
        if is_fresh:
            spec["workdir"] = workdir.make_task_folder(self._files.parent, fence)
        if checkpoint and self._recover_interrupted_task(replica):
            return None
        facts: LaneFacts = {
            "outputs": outputs,
            "folder": spec["workdir"],
            "is_own": is_own_folder,
            "ids": spec["user"],
            "artifact": str(artifact) if artifact else None,
            "since": time.time(),
            "clean_for": None,
            "interactive": job.get("interactive", False),
            "lane": name_of(replica),
            "version": replica["version"],
            "is_fresh": is_fresh,
            "is_contained": is_contained(replica),
        }
        if anchor := spec.get("anchors", {}).get(spec["workdir"]):
            facts["anchor"] = anchor
        if is_fresh and artifact and (links := kept_links_of(replica, self._files.parent)):
            facts["kept"] = links
        if place:
            facts["below"] = place[1]
        if checkpoint:
            facts |= {"checkpoint": checkpoint, "is_gang": job["gang"], "layers": [*layers]}
            facts |= {"boot": boot_key()}
        self._lanes[fence] = _Lane(facts)
        self._save(fence)
        if job.get("interactive"):
            asyncio.get_running_loop().call_later(CALLER_SECS + 0.1, self._wake)
        return shared

    def _recover_interrupted_task(self, replica: NewReplica) -> bool:
        """Record a task that its guard's death interrupted, so that its checkpoint is stored.

        Returns False after a reboot: a crash may have left files that only look complete.
        """
        lane, assigned = self._lanes.get(replica["fence"]), replica.get("lane")
        task = assigned["tasks"][0] if assigned and assigned["tasks"] else None
        if lane is None or task is None or lane.facts["clean_for"] != task["seq"]:
            return False
        if lane.facts.get("boot") != boot_key():
            return False
        lane.facts["cut_short"] = {"seq": task["seq"], "first": task["first"]}
        lane.stopped.clear()
        self._save(replica["fence"])
        return True

    def note_caller(self, fence: int) -> None:
        """Let an interactive task start."""
        if fence in self._lanes:
            self._lanes[fence].has_caller = True
            self._wake()

    def uid_of(self, fence: int) -> int | None:
        """Return the user of a lane, if it is known and is not this process's."""
        ids = self._lanes[fence].facts["ids"] if fence in self._lanes else None
        return ids["uid"] if ids else None

    def is_busy(self, fence: int) -> bool:
        """Whether a step is in progress for a lane."""
        work = self._lanes[fence].work if fence in self._lanes else None
        return work is not None and not work.done()

    async def wait_until_stored(self) -> None:
        """Wait for the steps that store the files of tasks which have ended."""
        if storing := [lane.work for lane in self._lanes.values() if lane.work and lane.is_storing]:
            await asyncio.wait(storing)

    def trouble(self, fence: int) -> dict[str, Any]:
        """Return the status fields that say why a lane is stuck; empty if it is not."""
        return self._lanes[fence].trouble if fence in self._lanes else {}

    def startable(
        self, assigned: Sequence[AssignedLane], states: Mapping[int, Mapping[str, Any]]
    ) -> list[AssignedLane]:
        """Return the assigned lanes, each limited to the tasks that may start now.

        Also forgets the lanes that are neither assigned nor known to the guard.
        """
        known = self._lanes.keys() | self.damaged
        for fence in known - states.keys() - {lane["fence"] for lane in assigned}:
            self._faults.call(fence, "deleting its folder", self._drop, fence)
        for fence in self._lanes.keys() & states.keys():
            if states[fence]["phase"] == "ended":
                self._lanes[fence].stopped.set()
        limited = (
            self._faults.call(
                fence, "choosing its tasks", self._with_startable_tasks, lane, states.get(fence)
            )
            for lane in assigned
            if (fence := lane["fence"]) not in self.damaged
        )
        return [lane for lane in limited if lane is not None]

    def _with_startable_tasks(
        self, assigned: AssignedLane, state: Mapping[str, Any] | None
    ) -> AssignedLane:
        fence, tasks = assigned["fence"], assigned["lane"]["tasks"]
        if (lane := self._lanes.get(fence)) is None:
            return assigned
        if assigned["lane"].get("kill"):
            lane.killed.set()
        if cut_short := lane.facts.get("cut_short"):
            if tasks and tasks[0]["seq"] == cut_short["seq"]:
                return {"fence": fence, "lane": {**assigned["lane"], "tasks": []}}
            del lane.facts["cut_short"]  # The cluster has recorded it.
        if state is None or not tasks:
            return assigned
        facts, first = lane.facts, tasks[0]["seq"]
        may_start = True
        if lane.is_fresh and facts["clean_for"] != first:
            may_start = any(outcome["seq"] == first for outcome in state["outcomes"])
            if not may_start and state["phase"] == "idle":
                self._start_step(fence, lambda: self._clean(fence, tasks[0]))
        if facts["interactive"] and not lane.has_caller:
            may_start &= time.time() - facts["since"] >= CALLER_SECS
        if may_start and not (facts["outputs"] or lane.is_fresh):
            return assigned
        end = max(first + may_start, assigned["lane"]["recall_below"])
        kept: list[Any] = [
            {**task, "count": min(task["count"], end - task["seq"])} for task in tasks
        ]
        limited = {**assigned["lane"], "tasks": [task for task in kept if task["count"] > 0]}
        return cast("AssignedLane", {"fence": fence, "lane": limited})

    def completed(self, outcomes: Sequence[TaskOutcome]) -> list[TaskOutcome]:
        """Return the outcomes that are ready to report; start storing the files of the others."""
        ready: list[Any] = []
        for outcome in (*outcomes, *self._interrupted_outcomes(outcomes)):
            lane, end = self._lanes.get(outcome["fence"]), outcome["end"]
            if outcome["fence"] in self.damaged and end == "succeeded":
                ready.append({**outcome, "end": "interrupted"})
            elif lane is None or any(
                kind in _WITHOUT_OUTPUTS for kind in ([end] if isinstance(end, str) else end)
            ):
                ready.append(outcome)
            elif lane.done[0] == outcome["seq"]:
                ready.append({**outcome, **lane.done[1]})
            else:
                fence, finish = outcome["fence"], functools.partial(self._finish, lane, outcome)
                begin = functools.partial(self._start_step, fence, finish, is_storing=True)
                self._faults.call(fence, "ending a task", begin)
        return ready

    def _interrupted_outcomes(self, known: Sequence[TaskOutcome]) -> Iterator[TaskOutcome]:
        """Yield an outcome for each task that was interrupted by the death of its guard."""
        for fence, lane in self._lanes.items():
            if (task := lane.facts.get("cut_short")) and not any(
                (outcome["fence"], outcome["seq"]) == (fence, task["seq"]) for outcome in known
            ):
                ended = {"fence": fence, "count": 1, "end": "interrupted", "busy_ms": 0}
                yield cast("TaskOutcome", {**task, **ended})

    def close(self) -> None:
        """Cancel the steps in progress. The next process repeats them."""
        for lane in self._lanes.values():
            if lane.work is not None:
                lane.work.cancel()

    def _start_step(
        self,
        fence: int,
        step: Callable[[], Coroutine[Any, Any, None]],
        *,
        is_storing: bool = False,
    ) -> None:
        lane = self._lanes[fence]
        doing = "storing a task's files" if is_storing else "preparing a task's folder"

        async def work() -> None:
            try:
                with activity(fence, doing):
                    await self._faults.wait(fence, doing, step)
            finally:
                lane.trouble, lane.is_storing = {}, False

        def end(task: asyncio.Task[None]) -> None:
            # After a fault the runner retries later on its own; don't wake it now.
            if not task.cancelled() and fence not in self._faults.by_fence():
                self._wake()

        if lane.work is None or lane.work.done():
            lane.work, lane.is_storing = spawn(work(), "zlayer-outputs"), is_storing
            lane.work.add_done_callback(end)

    def _set_trouble(self, lane: _Lane, cause: ReplicaCause, detail: str) -> None:
        lane.trouble = {"cause": cause, "detail": detail[:250]}
        self._wake()

    async def _clean(self, fence: int, task: TaskRange) -> None:
        """Make the folder of the next task, unless the lane is stopped first."""
        lane = self._lanes[fence]

        async def until_done() -> bool:
            delays = backoff(_RETRY_SECS_MIN, _RETRY_SECS_MAX)
            while True:
                try:
                    await self._make_folder(fence, task)
                except CannotStart as error:
                    self._set_trouble(lane, error.cause, str(error))
                except Exception as error:
                    if not lane.trouble:
                        log_if_unexpected(error, fence=fence)
                    what = "folder or checkpoint" if "checkpoint" in lane.facts else "folder"
                    reason = f"a task's {what}: {text_of(error)}; trying again"
                    self._set_trouble(lane, "node", reason)
                else:
                    return True
                await asyncio.sleep(next(delays))

        await first_of(until_done(), lane.stopped.wait())

    async def _make_folder(self, fence: int, task: TaskRange) -> None:
        facts, bulkhead = self._lanes[fence].facts, self._lanes[fence].bulkhead(fence)
        folder, ids = Path(facts["folder"]), facts["ids"]
        saved = None
        if "checkpoint" in facts and self._session is not None:
            saved = await checkpoints.download(self._session, self._files, fence, task)
        self._kept.end_task(fence)
        await bulkhead.call("emptying a task's folder", _empty, folder, secs=BULK_SECS)
        if facts["artifact"]:
            await copy_artifact(facts["artifact"], folder, ids, is_built=True)
        elif ids is not None:
            os.chown(folder, ids["uid"], ids["gid"])
        facts["has_resumed"] = saved is not None
        if saved is not None:
            await checkpoints.restore(bulkhead, saved, facts)
            await self._write_log(fence, f"task {task['first']} starts with its checkpoint\n")
        if "lane" in facts:  # Missing in files from 0.2.0.
            top, _, start = facts.get("below", "").partition("/")
            await self._kept.begin_task(
                facts["lane"],
                path=str(folder),
                seen_as="/" if top else str(folder),
                ids=ids,
                version=facts["version"],
                task=task["first"],
                start=start,
                top=top,
                has_copy=bool(facts["artifact"]),
            )
        facts["clean_for"] = task["seq"]
        self._save(fence)

    async def _finish(self, lane: _Lane, outcome: TaskOutcome) -> None:
        """Store and count the files of a task.

        Its outcome is reported afterwards, even on failure.
        """
        facts, fence = lane.facts, outcome["fence"]
        additions: dict[str, Any] = {}
        try:
            additions = await self._store(lane, outcome)
        except Exception as error:
            log_if_unexpected(error, fence=fence)
            await self._write_log(fence, f"task {outcome['first']}: {text_of(error)}\n")
            if outcome["end"] == "succeeded" and facts["outputs"]:
                additions = {"end": {"no_output": text_of(error)[:200]}}
        if links := facts.get("kept"):
            reason = await take_replacements(self._kept.last_start_folder(facts["lane"]), links)
            if reason and outcome["end"] == "succeeded":
                additions.setdefault("end", {"no_output": reason})
        stored = [*facts["outputs"]] if "output" in additions else []
        # A gang member's checkpoint is deleted from the servers if all members succeed.
        if "checkpoint" in additions and not facts.get("is_gang"):
            stored += facts["checkpoint"]
        count = functools.partial(self._kept.count_task, fence, stored)
        await self._faults.wait(NODE, "counting the files of tasks", count)
        lane.done = (outcome["seq"], additions)

    async def _store(self, lane: _Lane, outcome: TaskOutcome) -> dict[str, Any]:
        facts, fence = lane.facts, outcome["fence"]
        if not (facts["outputs"] or "checkpoint" in facts):
            return {}
        arguments = (
            self._files / f"{fence}.tar",
            lane.stopped,
            lane.killed,
            functools.partial(self._set_trouble, lane, "outputs_wait"),
            lambda line: self._write_log(fence, f"{line}\n"),
        )
        return await store_files(self._session, outcome, facts, self._max_bytes, arguments)

    def _save(self, fence: int) -> None:
        self._files.mkdir(0o700, exist_ok=True)
        replace_file(self._files / f"{fence}.json", json.dumps(self._lanes[fence].facts))

    def _drop(self, fence: int) -> None:
        self.damaged.discard(fence)
        lane = self._lanes.pop(fence, None)
        work, bulkhead = (lane.work, lane.bulkhead(fence)) if lane else (None, Bulkhead(""))
        self._kept.end_task(fence)

        async def delete() -> None:
            if work is not None and work.cancel():
                await asyncio.wait([work])
            for name in (f"tasks/{fence}", f"tasks/{fence}.checkpoint"):
                await workdir.remove_in(bulkhead, self._files.parent, name)
            for file in self._files.glob(f"{fence}.*"):
                file.unlink()

        spawn(delete(), "zlayer-outputs")


def _empty(folder: Path) -> None:
    delete_tree(folder)
    folder.mkdir(0o700)
