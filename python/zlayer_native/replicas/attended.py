"""Lanes whose tasks need this process before they start, or before their end is reported.

* An interactive task waits for its caller.
* A task with outputs gets a clean folder, and its outcome is held back until the servers have the
  files. The next task is handed to the guard only when the cluster has recorded that outcome.
* The task of an attached `run` gets a line in its log if it leaves files that will be deleted.

`tasks/FENCE.json` has what the next process of this worker needs to go on.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import os
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from zlayer_native.errors import ArtifactError, ZLayerError
from zlayer_native.replicas import workdir
from zlayer_native.replicas.assigned import is_contained
from zlayer_native.services.lines import LEFT_FILES, OUTPUTS_WAIT
from zlayer_native.supervision import spawn

if TYPE_CHECKING:
    from zlayer_native._bridge.generated.session import AssignedLane, NewReplica, TaskOutcome
    from zlayer_native._bridge.session import Session

#: Seconds that an interactive task waits for its caller; then the guard refuses to start it.
CALLER_SECS = 30.0
#: Seconds between two tries of a step that may succeed later: at first, and at most.
_RETRY_SECS_MIN, _RETRY_SECS_MAX = 0.25, 10.0
#: Seconds that the times of files may lag behind.
_FILE_CLOCK_SECS = 0.01
#: Ends of an attempt that has not run.
_WITHOUT_OUTPUTS = ("returned", "not_started")


@dataclass
class _Lane:
    #: What is in its file.
    facts: dict[str, Any]
    has_caller: bool = False
    work: asyncio.Task[None] | None = None
    #: The sequence number of the last task that was attended to, and its outcome's additions.
    done: tuple[int, dict[str, Any]] = field(default=(-1, {}))
    #: Why the present step is tried again.
    trouble: str = ""
    #: Whether the guard has ended it, as after a cancellation.
    has_ended: bool = False
    #: Whether its log says that the outputs of the present task wait for room.
    has_told: bool = False


class AttendedLanes:
    """The lanes of one guard that need attention.

    Args:
        folder: of the guard.
        session: stores outputs.
        max_bytes: of the outputs of one task.
        wake: has the runner take a step.
        write_log: appends a line to the log of a lane, given its fence.
    """

    def __init__(
        self,
        folder: Path,
        session: Session | None,
        max_bytes: int,
        wake: Callable[[], None],
        write_log: Callable[[int, str], Awaitable[None]],
    ) -> None:
        self._files, self._folders = folder / "tasks", workdir.work_folder(folder) / "tasks"
        self._session, self._max_bytes = session, max_bytes
        self._wake, self._write_log = wake, write_log
        self._lanes: dict[int, _Lane] = {}
        for file in self._files.glob("*.json"):
            with contextlib.suppress(OSError, ValueError):
                self._lanes[int(file.stem)] = _Lane(json.loads(file.read_bytes()))

    def add(
        self,
        replica: NewReplica,
        spec: dict[str, Any],
        artifact: Path | None,
        place: tuple[str | None, str] | None = None,
    ) -> None:
        """Take note of a lane that is about to start. Its `spec` may get another folder.

        `place` is where the outputs of a task in an image are: see `outputs_place`.
        """
        job, fence = replica["spec"].get("job") or {}, replica["fence"]
        own, outputs = replica["spec"]["workdir"] is None, job.get("outputs", [])
        if place is not None:
            own, artifact, spec["workdir"] = place[0] is None, None, place[0] or spec["workdir"]
        is_attached = job.get("wait_for_reader") and job["count"] == 1 and own
        if not (outputs or job.get("interactive") or is_attached):
            return
        if outputs and own:
            self._folders.mkdir(exist_ok=True)
            self._folders.chmod(0o711)
            (self._folders / str(fence)).mkdir(0o700, exist_ok=True)
            spec["workdir"] = str((self._folders / str(fence)).resolve())
        facts = {"outputs": outputs, "folder": spec["workdir"], "is_own": own, "ids": spec["user"]}
        facts |= {"artifact": artifact and str(artifact), "since": time.time(), "clean_for": None}
        facts |= {"below": place[1]} if place else {}
        facts["is_contained"] = is_contained(replica)
        self._lanes[fence] = _Lane(facts | {"interactive": job.get("interactive", False)})
        self._save(fence)
        if job.get("interactive"):
            asyncio.get_running_loop().call_later(CALLER_SECS + 0.1, self._wake)

    def note_caller(self, fence: int) -> None:
        """Let an interactive task start."""
        if fence in self._lanes:
            self._lanes[fence].has_caller = True
            self._wake()

    def uid_of(self, fence: int) -> int | None:
        """Return the user of a lane, if it is known and is not this process's."""
        ids = self._lanes[fence].facts["ids"] if fence in self._lanes else None
        return ids and ids["uid"]

    def is_busy(self, fence: int) -> bool:
        """Whether a step is under way for a lane."""
        work = self._lanes[fence].work if fence in self._lanes else None
        return work is not None and not work.done()

    def trouble(self, fence: int) -> str:
        """Return why a lane does not get on; empty if it does."""
        return self._lanes[fence].trouble if fence in self._lanes else ""

    def startable(
        self, assigned: Sequence[AssignedLane], states: Mapping[int, Mapping[str, Any]]
    ) -> list[AssignedLane]:
        """Return the lanes with the tasks that may start; forget those that are gone."""
        for fence in self._lanes.keys() - states.keys() - {one["fence"] for one in assigned}:
            self._drop(fence)
        for fence in self._lanes.keys() & states.keys():
            self._lanes[fence].has_ended = states[fence]["phase"] == "ended"
        return [self._limited(one, states.get(one["fence"])) for one in assigned]

    def _limited(self, assigned: AssignedLane, state: Mapping[str, Any] | None) -> AssignedLane:
        fence, tasks = assigned["fence"], assigned["lane"]["tasks"]
        if (lane := self._lanes.get(fence)) is None or state is None or not tasks:
            return assigned
        facts, first = lane.facts, tasks[0]["seq"]
        may_start = True
        if facts["outputs"] and facts["is_own"] and facts["clean_for"] != first:
            may_start = any(one["seq"] == first for one in state["outcomes"])
            if not may_start and state["phase"] == "idle":
                self._begin(lane, lambda: self._clean(fence, first))
        if facts["interactive"] and not lane.has_caller:
            may_start &= time.time() - facts["since"] >= CALLER_SECS
        if may_start and not facts["outputs"]:
            return assigned
        end = max(first + may_start, assigned["lane"]["recall_below"])
        kept: list[Any] = [{**one, "count": min(one["count"], end - one["seq"])} for one in tasks]
        limited = {**assigned["lane"], "tasks": [one for one in kept if one["count"] > 0]}
        return cast("AssignedLane", {"fence": fence, "lane": limited})

    def completed(self, outcomes: Sequence[TaskOutcome]) -> list[TaskOutcome]:
        """Return the outcomes that may be reported, with their outputs; attend to the others."""
        ready: list[Any] = []
        for outcome in outcomes:
            lane, end = self._lanes.get(outcome["fence"]), outcome["end"]
            if lane is None or any(
                one in _WITHOUT_OUTPUTS for one in ([end] if isinstance(end, str) else end)
            ):
                ready.append(outcome)
            elif lane.done[0] == outcome["seq"]:
                ready.append({**outcome, **lane.done[1]})
            else:
                self._begin(lane, functools.partial(self._finish, lane, outcome))
        return ready

    def close(self) -> None:
        """End the steps that are under way. The next process takes them again."""
        for lane in self._lanes.values():
            if lane.work is not None:
                lane.work.cancel()

    def _begin(self, lane: _Lane, step: Callable[[], Coroutine[Any, Any, None]]) -> None:
        from zlayer_native.replicas.preparing.failure import Failure

        async def until_done() -> None:
            pause = _RETRY_SECS_MIN
            while True:
                try:
                    await step()
                    break
                except (Failure, ZLayerError, OSError) as error:
                    lane.trouble = f"outputs: {error}; trying again"[:250]
                    self._wake()
                    await asyncio.sleep(pause)
                    pause = min(2 * pause, _RETRY_SECS_MAX)
            lane.trouble = ""

        if lane.work is None or lane.work.done():
            lane.work = spawn(until_done(), "zlayer-outputs")
            lane.work.add_done_callback(lambda work: work.cancelled() or self._wake())

    async def _clean(self, fence: int, seq: int) -> None:
        from zlayer_native.replicas.preparing.helper import run_step

        facts = self._lanes[fence].facts
        folder, ids = Path(facts["folder"]), facts["ids"]
        await asyncio.to_thread(workdir.delete_tree, folder)
        await asyncio.to_thread(folder.mkdir, 0o700)
        if facts["artifact"]:
            await run_step("clone", {"code": facts["artifact"], "target": folder, "ids": ids})
        elif ids is not None:
            os.chown(folder, ids["uid"], ids["gid"])
        facts["clean_for"] = seq
        self._save(fence)

    async def _finish(self, lane: _Lane, outcome: TaskOutcome) -> None:
        additions: dict[str, Any] = {}
        if lane.facts["outputs"]:
            additions = await self._store_if_room(lane, outcome)
        elif lane.facts["is_own"] and outcome["end"] != "interrupted":
            folder, since = Path(lane.facts["folder"]), lane.facts["since"]
            if not lane.facts["artifact"]:  # Which is unpacked just before.
                since -= _FILE_CLOCK_SECS
            if names := await asyncio.to_thread(workdir.new_files, folder, since):
                await self._write_log(outcome["fence"], f"{LEFT_FILES}{names}\n")
        lane.done, lane.has_told = (outcome["seq"], additions), False

    async def _store_if_room(self, lane: _Lane, outcome: TaskOutcome) -> dict[str, Any]:
        """Store outputs. A full disk is waited for, but does not keep a stopped lane's place."""
        from zlayer_native.replicas.preparing.failure import Failure

        try:
            return await self._store(lane.facts, outcome)
        except Failure as error:
            if error.blame != "disk":
                raise
            if lane.has_ended:
                lost = f"outputs of task {outcome['first']} are lost: {error}\n"
                await self._write_log(outcome["fence"], lost)
                return {"end": "interrupted"} if outcome["end"] == "succeeded" else {}
            if not lane.has_told:
                lane.has_told = True
                await self._write_log(outcome["fence"], f"{OUTPUTS_WAIT}{error}\n")
            raise

    async def _store(self, facts: Mapping[str, Any], outcome: TaskOutcome) -> dict[str, Any]:
        from zlayer_native.replicas.preparing.failure import Failure
        from zlayer_native.replicas.preparing.helper import run_step

        fence, has_succeeded = outcome["fence"], outcome["end"] == "succeeded"
        file = self._files / f"{fence}.tar"
        what = {"folder": facts["folder"], "patterns": facts["outputs"], "ids": facts["ids"]}
        what |= {"below": facts.get("below", ""), "is_contained": facts.get("is_contained", False)}
        what["artifact"] = facts["artifact"] if facts["is_own"] else None
        how = {"file": file, "max_bytes": self._max_bytes, "has_succeeded": has_succeeded}
        how["fence"] = fence
        try:
            if (output := await run_step("collect", what | how)) and self._session:
                await self._session.keep_output(output["sha256"], output["size"], file, fence)
        except (Failure, ArtifactError) as error:
            if (
                getattr(error, "blame", None) != "version"
                and getattr(error, "reason", None) != "too_large"
            ):
                raise
            output, problem = None, str(error)
        else:
            problem = output.pop("problem", "") if output else ""
        finally:
            file.unlink(missing_ok=True)
        additions = {"output": output} if output else {}
        if problem:
            await self._write_log(fence, f"outputs of task {outcome['first']}: {problem}\n")
            if has_succeeded:
                additions["end"] = {"no_output": problem[:200]}
        return additions

    def _save(self, fence: int) -> None:
        self._files.mkdir(0o700, exist_ok=True)
        new = self._files / f"{fence}.new"
        new.write_text(json.dumps(self._lanes[fence].facts))
        new.replace(new.with_suffix(".json"))

    def _drop(self, fence: int) -> None:
        work = self._lanes.pop(fence).work

        async def delete() -> None:
            if work is not None and work.cancel():
                await asyncio.wait([work])
            await asyncio.to_thread(workdir.remove_workdir, self._files.parent, f"tasks/{fence}")
            for file in self._files.glob(f"{fence}.*"):
                file.unlink()

        spawn(delete(), "zlayer-outputs")
