"""Replicas that are processes: the guard runs them, and they outlive this process."""

import asyncio
import contextlib
import functools
import os
from collections.abc import Iterable, KeysView, Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import (
    AssignedLane,
    LeftFiles,
    LogsAnswer,
    LogsAsked,
    NewReplica,
    ReplicaStatus,
    TaskOutcome,
    WrittenFiles,
)
from zlayer_native.replicas.account import Account
from zlayer_native.replicas.additions import NOTHING, Additions
from zlayer_native.replicas.assigned import name_of
from zlayer_native.replicas.deferred_deletions import DeferredDeletions
from zlayer_native.replicas.driver import no_logs
from zlayer_native.replicas.guard import GuardClient
from zlayer_native.replicas.guard_health import GuardHealth
from zlayer_native.replicas.guarded.assisted_lanes import DAMAGED, AttendedLanes
from zlayer_native.replicas.guarded.guard_link import GuardLink
from zlayer_native.replicas.guarded.leftovers import Leftovers
from zlayer_native.replicas.guarded.logs import keep_ms, read_logs
from zlayer_native.replicas.guarded.starting import Starter
from zlayer_native.replicas.guarded.task_folders import TaskFolders
from zlayer_native.replicas.isolation.bulkhead import Bulkhead, Overdue
from zlayer_native.replicas.isolation.faults import NODE, Faults
from zlayer_native.replicas.kept.lanes import KeptFiles
from zlayer_native.replicas.lanes import Lanes
from zlayer_native.replicas.node_accounts import NodeAccounts
from zlayer_native.replicas.settings import NetworkSettings
from zlayer_native.replicas.status import NODE_FAULT, status_of
from zlayer_native.replicas.storage.volume_disk import VolumeDisk
from zlayer_native.replicas.workdir import let_users_through, remove_empty_workdir
from zlayer_native.replicas.written.copies import Copies
from zlayer_native.system.files import presence
from zlayer_native.system.machine.gpus import Gpus
lazy from zlayer_native._bridge.session import Session

#: Seconds that the first step waits for the data folder to be opened to other accounts.
_REOPEN_SECS = 2.0
_KEEPING = "keeping written files"


class GuardDriver:
    """Runs replicas with the guard; a `Driver`. The guard is started with the first replica.

    Args:
        folder: the folder of the guard, its logs and the replicas' working directories.
        node_id: id of this worker.
        gpus: all GPUs of this worker.
        data_dir: the outermost folder around `folder` whose mode may be changed.
        user: `services.user`.
        project_accounts: `services.project_accounts`.
        session: used to ask which lanes are still listed; without it, their files are never
            deleted.
        outputs_bytes: maximum size of one task's outputs.
        kept_bytes: maximum size of the files that ended tasks have left.
        network: the node's settings of private networks.
    """

    def __init__(
        self,
        folder: Path,
        node_id: int,
        gpus: Gpus | None = None,
        *,
        data_dir: Path | None = None,
        user: str | None = None,
        project_accounts: bool = True,
        session: Session | None = None,
        outputs_bytes: int = 2 << 30,
        kept_bytes: int = 50 << 30,
        network: NetworkSettings | None = None,
    ) -> None:
        self.changed = asyncio.Event()
        self.faults = Faults()
        self.folder = folder
        self.data_dir = data_dir or folder
        self.accounts = NodeAccounts(
            folder.absolute(), self.data_dir.absolute(), user, project_accounts
        )
        self.network = network or NetworkSettings()
        self._lanes = Lanes(self.faults, self.changed.set)
        self.health = GuardHealth(folder)
        wake = self.changed.set
        self._link = GuardLink(
            folder,
            self.health,
            on_states=self._note_states,
            on_exit=self._note_guard_exit,
            wake=wake,
        )
        self._leftovers = Leftovers(folder, self, session)
        self.deletions = DeferredDeletions(folder, self._leftovers.mounted)
        self.disk = VolumeDisk(folder, self.changed.set)
        self.kept = KeptFiles(folder, kept_bytes, self._leftovers.is_jobs_own, wake)
        self.copies = Copies(folder, kept_bytes, wake)
        self.attended = AttendedLanes(
            folder,
            session,
            self.kept,
            outputs_bytes,
            wake,
            self._link.write_line,
            faults=self.faults,
        )
        self._task_folders = TaskFolders(folder, self.kept, wake, self.faults)
        self._starter = Starter(
            link=self._link,
            folder=folder,
            data_dir=self.data_dir,
            node_id=node_id,
            gpus=gpus,
            session=session,
            accounts=self.accounts,
            leftovers=self._leftovers,
            kept=self.kept,
            copies=self.copies,
            attended=self.attended,
            task_folders=self._task_folders,
            disk=self.disk,
        )

    @property
    def _guard(self) -> GuardClient | None:
        return self._link.client

    @property
    def _states(self) -> dict[int, dict[str, Any]]:
        return self._link.states

    def fences(self) -> KeysView[int]:  # noqa: D102 - see Driver
        return self._states.keys()

    def statuses(self) -> Mapping[int, ReplicaStatus]:  # noqa: D102 - see Driver
        self.outcomes()  # Begins to store the outputs of tasks that have just ended.
        return {
            fence: self.faults.call(fence, "reading its state", self._status, state)
            or _fallback_status(state)
            for fence, state in self._states.items()
        }

    def _status(self, state: Mapping[str, Any]) -> ReplicaStatus:
        fence, status = state["fence"], status_of(state)
        # While the worker is busy with a task's files, report the replica as healthy. Reporting it
        # as ended would make the cluster run the task again.
        is_keeping = self.kept.is_counting(fence) or self._task_folders.is_moving(fence)
        if self.attended.is_busy(fence) or is_keeping:
            busy: Any = {"state": "healthy", "detail": "", **self.attended.trouble(fence)}
            status.update(busy)
        elif fence in self.attended.damaged:
            status.update({"detail": f"{NODE_FAULT}{DAMAGED}", "cause": "node"})
        elif fence in self._starter.warnings and status["state"] == "healthy":
            both = (self._starter.warnings[fence], status.get("detail"))
            status["detail"] = "; ".join(filter(None, both))
        return status

    @property
    def spec_version(self) -> int:
        """The latest version of a specification that the guard reads; 0 without a guard."""
        return self._link.spec_version

    def main_pids(self) -> dict[int, int]:
        """Return the id of the main process of each replica that has one, by fence."""
        return {fence: state["pid"] for fence, state in self._states.items() if state.get("pid")}

    def uid_of(self, fence: int) -> int | None:
        """Return the uid that a replica runs as, if this process can make that user own a file."""
        with contextlib.suppress(OSError, KeyError):
            if os.geteuid() == 0:
                return Path(f"/proc/{self._states[fence]['pid']}").stat().st_uid
        return self.attended.uid_of(fence)

    async def account_of(self, replica: NewReplica) -> Account:
        """Return the account of a replica that has no image.

        Raises:
            Unsupported: the account is missing, or this node can't keep the project apart.
        """
        return await self._starter.account_of(replica)

    def live_names(self) -> Mapping[int, str]:  # noqa: D102 - see Driver
        return self._link.live_names()

    async def adopt(self) -> None:  # noqa: D102 - see Driver
        if self._guard is None and presence.exists(self.folder / "guard.sock"):
            await self._link.connect()
            await self._reopen_folders()
        await self.kept.adopt(self._names_with_folders)
        await self.copies.adopt(lambda: self._states)
        self._leftovers.begin()
        self.outcomes()  # Outputs are stored even if the step makes no report.

    def _names_with_folders(self) -> Mapping[int, str]:
        """Return the live replicas, and ended lanes whose folder may need assigning to a task."""
        states = self._states.items()
        watched = {fence: state["replica"] for fence, state in states if "folder" in state}
        return {**self.live_names(), **watched}

    async def _reopen_folders(self) -> None:
        """Reopen the data folder to other accounts after a service manager has closed it.

        This has a timeout, because a volume in the folder may hang.
        """
        reopen = functools.partial(let_users_through, self.folder, self.data_dir)
        with contextlib.suppress(Overdue):
            await Bulkhead("").call("opening folders", reopen, secs=_REOPEN_SECS)

    def needs_lease(self) -> bool:
        """Return whether any of the guard's replicas needs the lease, including adopted ones."""
        # Every lane needs it.
        return any(
            (state.get("fence_after_ms", 0) is not None or "outcomes" in state)
            and state["phase"] != "ended"
            for state in self._states.values()
        )

    async def follow_address(self, address: str) -> None:  # noqa: D102 - see Driver
        await self._starter.follow_address(address)

    async def hold_lease(self, until: int) -> None:
        """Pass the lease to the guard, which enforces it even if this process hangs."""
        if until:
            guard = self._guard or await self._link.connect()
            await guard.renew_lease(until)

    async def start(self, replica: NewReplica, additions: Additions = NOTHING) -> None:  # noqa: D102
        await self._starter.start(replica, additions)

    async def hand_tasks(self, lanes: Sequence[AssignedLane]) -> None:  # noqa: D102 - see Driver
        fences = self._states.keys() | {lane["fence"] for lane in lanes}
        self.faults.call(NODE, _KEEPING, self.kept.keep_only, fences)
        self._task_folders.keep_only(fences)
        stuck = self._task_folders.stuck(self._states)
        for fence in self.attended.damaged & self._states.keys() | stuck:
            if fence in self.live_names():
                await self.faults.wait(fence, "stopping it", functools.partial(self.stop, fence))
        current = {
            fence: state for fence, state in self._states.items() if "is_survivor" not in state
        }
        startable = self.attended.startable(lanes, current)
        self._clean_folders(self._states.values())
        is_watched = self._task_folders.is_watched
        ready = {
            fence: state
            for fence, state in current.items()
            if self.faults.call(fence, "checking its watch", is_watched, state)
        }
        await self._lanes.hand(self._guard, ready, startable)

    def _clean_folders(self, states: Iterable[Mapping[str, Any]]) -> None:
        if self._guard is None or not self.kept.is_adopted:
            return
        for state in states:
            if "outcomes" in state:
                follow = self._task_folders.follow
                self.faults.call(state["fence"], "checking its folder", follow, self._guard, state)

    def outcomes(self) -> list[TaskOutcome]:  # noqa: D102 - see Driver
        self._clean_folders(self._states.values())
        ended = self._task_folders.released(self._lanes.outcomes(self._states))
        completed = self.attended.completed(ended)
        released = self.faults.call(
            NODE, "counting the files of tasks", self.kept.released, completed, self._states
        )
        return completed if released is None else released

    def left_files(self) -> list[LeftFiles]:  # noqa: D102 - see Driver
        return self.kept.reports()

    def written_files(self) -> list[WrittenFiles]:  # noqa: D102 - see Driver
        return self.copies.reports()

    async def stop(self, fence: int) -> None:  # noqa: D102 - see Driver
        await self._link.stop(fence)

    async def forget(self, fence: int) -> None:  # noqa: D102 - see Driver
        if self._guard is not None and fence in self._states:
            state = self._states[fence]
            await self._guard.forget(state["replica"], fence)
            self._states.pop(fence, None)
            self._starter.warnings.pop(fence, None)
            slot = state["replica"].rpartition(".")[0]
            if "outcomes" in state:
                self._leftovers.note_log(slot, fence)  # An earlier process may have started it.
            if not self.is_in_use(slot):
                remove_empty_workdir(self.folder, slot)

    def is_in_use(self, slot: str) -> bool:  # noqa: D102 - see LaneHost
        if slot in self._starter.preparing.values():
            return True
        return any(state["replica"].rpartition(".")[0] == slot for state in self._states.values())

    def drop_files(self, name: str) -> None:  # noqa: D102 - see LaneHost
        self.kept.drop(name)

    def make_room(self) -> None:  # noqa: D102 - see LaneHost
        self.kept.store.make_room()

    async def release_log(self, name: str, fence: int) -> bool:  # noqa: D102 - see LaneHost
        guard = self._guard or await self._link.connect()
        if fence not in self._states:
            await guard.release(name, fence)
        return self._guard is guard and fence not in self._states

    async def read_logs(self, request: LogsAsked, **options: Any) -> tuple[LogsAnswer, bytes]:  # noqa: D102
        guard = self._guard
        if guard is None and presence.is_dir(self.folder / "logs"):
            # There may be logs of ended replicas, even from before this process.
            try:
                guard = await self._link.connect()
            except (ZLayerError, OSError) as error:
                return {**no_logs(request, str(error)), "ended": False}, b""
        had_log = self._leftovers.had_log(
            f"{request['service']}.{request['slot']}", request["fence"]
        )
        return await read_logs(guard, request, had_log=had_log, **options)

    async def write_log(self, replica: NewReplica, stream: str, text: str) -> None:
        """Append to a replica's log, also before its start. Without a guard the text is lost."""
        with contextlib.suppress(ZLayerError, OSError):
            guard = await self._link.connected()
            name, fence = name_of(replica), replica["fence"]
            await guard.write(name, fence, stream, text, keep_ms(replica, guard))
            self._starter.record_log(replica)

    async def stop_all(self) -> None:
        """Shut down the guard and all its replicas."""
        self._leftovers.end()
        await self._link.shut_down()

    async def wait_until_stored(self) -> None:  # noqa: D102 - see Driver
        self.outcomes()
        await self.attended.wait_until_stored()
        await self._task_folders.wait_until_kept()

    async def close(self) -> None:
        """Close the connection to the guard. The guard and its replicas keep running."""
        self.attended.close()
        self._task_folders.close()
        self.kept.close()
        self.copies.close()
        self._leftovers.end()
        await self._link.close()

    def _note_states(self, states: Sequence[Mapping[str, Any]]) -> None:
        self._clean_folders(states)
        for fence in (state["fence"] for state in states if state["phase"] == "ended"):
            self.faults.call(fence, _KEEPING, self.kept.end, fence)
            self.faults.call(fence, _KEEPING, self.copies.end, fence)

    def _note_guard_exit(self) -> None:
        self._lanes.outlive_guard(self._states)
        for fence in self._states:
            self.faults.call(NODE, _KEEPING, self.kept.lose, fence)
            self.faults.call(NODE, _KEEPING, self.copies.end, fence)


def _fallback_status(state: Mapping[str, Any]) -> ReplicaStatus:
    """Return a minimal status for a replica whose state could not be read."""
    shown: Any = "ended" if state["phase"] == "ended" else "starting"
    return {"fence": state["fence"], "state": shown, "restarts": 0, "detail": ""}
