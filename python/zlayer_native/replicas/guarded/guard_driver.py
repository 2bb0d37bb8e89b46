"""Replicas that are processes: the guard runs them, and they outlive this process."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
from collections.abc import KeysView, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import LogsAnswer, LogsAsked, NewReplica, ReplicaStatus
from zlayer_native.model.workload.image_health import health_warning
from zlayer_native.replicas.account import account_of
from zlayer_native.replicas.additions import NOTHING, Additions
from zlayer_native.replicas.assigned import is_contained, name_of, slot_of, volume_slots
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.deferred_deletions import DeferredDeletions
from zlayer_native.replicas.driver import CannotStart, no_logs
from zlayer_native.replicas.guard import (
    GuardClient,
    GuardGone,
    GuardRefused,
    GuardSilent,
    end_guard,
)
from zlayer_native.replicas.guard_health import GuardHealth
from zlayer_native.replicas.guard_program import find_guard, is_run_by
from zlayer_native.replicas.guarded.assisted_lanes import DAMAGED, AttendedLanes
from zlayer_native.replicas.guarded.guard_spec import check_sendable, guard_spec
from zlayer_native.replicas.guarded.leftovers import Leftovers
from zlayer_native.replicas.guarded.logs import keep_ms, read_logs
from zlayer_native.replicas.guarded.node_address import ADDRESS_FROM, MARK, fill_address
from zlayer_native.replicas.isolation.bulkhead import Bulkhead, Overdue, activity
from zlayer_native.replicas.isolation.faults import NODE, Faults
from zlayer_native.replicas.kept.lanes import KeptFiles
from zlayer_native.replicas.lanes import Lanes
from zlayer_native.replicas.settings import NetworkSettings
from zlayer_native.replicas.status import NODE_FAULT, status_of
from zlayer_native.replicas.storage.volume_disk import VolumeDisk
from zlayer_native.replicas.storage.volume_store import claim_of
from zlayer_native.replicas.storage.volumes import uncovered
from zlayer_native.replicas.workdir import let_users_through, remove_empty_workdir
from zlayer_native.system.files import presence
from zlayer_native.system.log import get_logger
from zlayer_native.system.machine.gpus import Gpus
from zlayer_native.system.supervision import spawn, start

if TYPE_CHECKING:
    from zlayer_native._bridge.session import Session
    from zlayer_native.model.generated.session import AssignedLane, LeftFiles, TaskOutcome

#: Seconds that the first step waits for the data folder to be opened to other accounts.
_REOPEN_SECS = 2.0
_WAITS_FOR_GUARD = "waiting for the guard"
_KEEPING = "keeping the files of tasks"

_log = get_logger("zlayer_native.replicas.guard_driver")


class GuardDriver:
    """Runs replicas with the guard; a `Driver`. The guard is started with the first replica.

    Args:
        folder: the folder of the guard, its logs and the replicas' working directories.
        node_id: id of this worker.
        gpus: all GPUs of this worker.
        data_dir: the outermost folder around `folder` whose mode may be changed.
        user: account of the replicas whose service names none; None for this process's own.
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
        session: Session | None = None,
        outputs_bytes: int = 2 << 30,
        kept_bytes: int = 50 << 30,
        network: NetworkSettings | None = None,
    ) -> None:
        self.changed = asyncio.Event()
        self.faults = Faults()
        self.folder = folder
        self._node_id = node_id
        self._gpus = gpus
        self.data_dir = data_dir or folder
        self.user = user
        self.network = network or NetworkSettings()
        self._guard: GuardClient | None = None
        #: Serializes connecting to the guard: a step of the runner and a request for logs may both
        #: try it at once.
        self._connecting = asyncio.Lock()
        self._follower: asyncio.Task[None] | None = None
        #: The state of each replica as the guard last reported it, by fence.
        self._states: dict[int, dict[str, Any]] = {}
        #: What a healthy replica shows as its detail, by fence.
        self._warnings: dict[int, str] = {}
        #: The slot name (`SERVICE.SLOT`) of each replica that is being started, by the replica's
        #: fence. The folder of such a slot counts as in use.
        self._preparing: dict[int, str] = {}
        #: The node address that the guard has for all of its replicas; None if some replicas may
        #: have another.
        self._address: str | None = None
        self._lanes = Lanes(self.faults, self.changed.set)
        self.health = GuardHealth(folder)
        self._leftovers = Leftovers(folder, self, session)
        self.deletions = DeferredDeletions(folder, self._leftovers.mounted)
        self.disk = VolumeDisk(folder, self.changed.set)
        self._is_ending = False
        wake = self.changed.set
        self.kept = KeptFiles(folder, kept_bytes, self._leftovers.is_jobs_own, wake)
        self.attended = AttendedLanes(
            folder,
            session,
            self.kept,
            outputs_bytes,
            wake,
            self._write_guard_line,
            faults=self.faults,
        )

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
        if self.attended.is_busy(fence) or self.kept.is_counting(fence):
            busy: Any = {"state": "healthy", "detail": "", **self.attended.trouble(fence)}
            status.update(busy)
        elif fence in self.attended.damaged:
            status.update({"detail": f"{NODE_FAULT}{DAMAGED}", "cause": "node"})
        elif fence in self._warnings and status["state"] == "healthy":
            both = (self._warnings[fence], status.get("detail"))
            status["detail"] = "; ".join(filter(None, both))
        return status

    @property
    def spec_version(self) -> int:
        """The latest version of a specification that the guard reads; 0 without a guard."""
        return 0 if self._guard is None else self._guard.spec_version

    def main_pids(self) -> dict[int, int]:
        """Return the id of the main process of each replica that has one, by fence."""
        return {fence: state["pid"] for fence, state in self._states.items() if state.get("pid")}

    def uid_of(self, fence: int) -> int | None:
        """Return the uid that a replica runs as, if this process can make that user own a file."""
        with contextlib.suppress(OSError, KeyError):
            if os.geteuid() == 0:
                return Path(f"/proc/{self._states[fence]['pid']}").stat().st_uid
        return self.attended.uid_of(fence)

    async def _write_guard_line(self, fence: int, text: str) -> None:
        with contextlib.suppress(ZLayerError):
            if self._guard is not None and fence in self._states:
                await self._guard.write(self._states[fence]["replica"], fence, "guard", text)

    def live_names(self) -> Mapping[int, str]:  # noqa: D102 - see Driver
        states = self._states.items()
        return {fence: state["replica"] for fence, state in states if state["phase"] != "ended"}

    async def adopt(self) -> None:  # noqa: D102 - see Driver
        if self._guard is None and presence.exists(self.folder / "guard.sock"):
            await self._connect()
            await self._reopen_folders()
        await self.kept.adopt(self.live_names)
        self._leftovers.begin()
        self.outcomes()  # Outputs are stored even if the step makes no report.

    async def _reopen_folders(self) -> None:
        """Reopen the data folder to other accounts after a service manager has closed it.

        This has a timeout, because a volume in the folder may hang.
        """
        reopen = functools.partial(let_users_through, self.folder, self.data_dir)
        with contextlib.suppress(Overdue):
            await Bulkhead("").call("opening folders", reopen, secs=_REOPEN_SECS)

    def needs_lease(self) -> bool:
        """Return whether any of the guard's replicas needs the lease, including adopted ones."""
        # An older guard does not report `fence_after_ms`, so assume that any replica needs the
        # lease. Every lane does.
        return any(
            (state.get("fence_after_ms", 0) is not None or "outcomes" in state)
            and state["phase"] != "ended"
            for state in self._states.values()
        )

    async def follow_address(self, address: str) -> None:  # noqa: D102 - see Driver
        if self._guard is None or self.spec_version < ADDRESS_FROM or address == self._address:
            return
        # Set this before awaiting the guard, because a start that finishes meanwhile may reset it.
        self._address = address
        try:
            await self._guard.set_address(address)
        except BaseException:
            self._address = None
            raise

    async def hold_lease(self, until: int) -> None:
        """Pass the lease to the guard, which enforces it even if this process hangs."""
        if until:
            guard = self._guard or await self._connect()
            await guard.renew_lease(until)

    async def start(self, replica: NewReplica, additions: Additions = NOTHING) -> None:  # noqa: D102
        guard = await self._connected()
        claims = (claim_of(f"{service}.{slot}") for service, slot in volume_slots(replica))
        bulkhead = Bulkhead.of(replica, [f"slot {slot_of(replica)}", *claims])
        address = replica.get("address") if guard.spec_version >= ADDRESS_FROM else None
        if additions.private_address:  # A private address does not follow the node's.
            replica, address = {**replica, "address": additions.private_address}, None
        marked: NewReplica = {**replica, "address": MARK} if address else replica
        try:
            additions = await self._look_up(replica, additions)
            await self._leftovers.claim(replica)
            await self.kept.leave_earlier_runs(replica)
            self._preparing[replica["fence"]] = slot_of(replica)
            spec = await bulkhead.call(
                "preparing its folders", self._prepare, replica, additions, guard.spec_version
            )
            spec["logs"] = {**spec["logs"], "keep_stopped_ms": keep_ms(replica, guard)}
            if is_contained(replica):
                await self._contain(marked, spec, additions)
            else:
                await self.kept.begin(
                    replica, spec, self.attended.add(replica, spec, additions.folder)
                )
            check_sendable(spec)
            await self._ask_to_start(guard, fill_address(spec, address) if address else spec)
            if address != self._address and not additions.private_address:
                self._address = None
            self._record_log(replica)
            root = additions.account and additions.account.root
            image = root.image if root else {}
            warnings = (health_warning(replica, image), uncovered(replica, image))
            if warning := "; ".join(filter(None, warnings)):
                self._warnings[replica["fence"]] = warning
                await self._write_guard_line(replica["fence"], f"{warning}\n")
        except (GuardGone, CannotStart, Unsupported):
            raise
        except ZLayerError as error:
            code = error.code if isinstance(error, GuardRefused) else ""
            if code in ("ending", "too_many"):
                raise
            raise CannotStart(str(error), is_early=code in ("no_lease", "busy")) from error
        finally:
            self._preparing.pop(replica["fence"], None)

    async def _look_up(self, replica: NewReplica, additions: Additions) -> Additions:
        """Do the lookups that may need another machine, before the start claims its folders."""
        bulkhead, declared = Bulkhead.of(replica), replica["spec"]
        for volume in declared.get("volumes", {}).values():
            if path := volume.get("host"):
                await bulkhead.look_up(path, os.path.exists, path)
        if additions.account is None and (name := declared["user"] or self.user):
            account = await bulkhead.look_up(f"the account {name}", account_of, name)
            return additions._replace(account=account)
        return additions

    async def _ask_to_start(self, guard: GuardClient, spec: dict[str, Any]) -> None:
        """Ask the guard to start a replica, and wait for the response even if cancelled.

        Until the guard has responded, the replica may still start.
        """

        async def ask() -> None:
            while spec["fence"] not in self._states:
                with contextlib.suppress(GuardSilent), activity(spec["fence"], _WAITS_FOR_GUARD):
                    # The watch may have reported a later state, such as a short run's end.
                    self._states.setdefault(spec["fence"], await guard.start(spec))

        asking = start(ask())
        try:
            await asyncio.shield(asking)
        except asyncio.CancelledError:
            await asyncio.wait([asking])
            raise

    def _prepare(self, replica: NewReplica, additions: Additions, version: int) -> dict[str, Any]:
        """Return the guard's specification of a replica, and make its folder. Blocks."""
        follows_node = replica.get("address") and not additions.private_address
        spec = guard_spec(
            replica,
            self.folder,
            self._node_id,
            self._gpus,
            version=version,
            user=self.user,
            additions=additions,
            address=MARK if follows_node and version >= ADDRESS_FROM else None,
        )
        is_other = spec["user"] is not None and spec["user"]["uid"] != os.geteuid()
        if is_other and (replica["spec"]["workdir"] is None or "volumes" in replica["spec"]):
            let_users_through(self.folder, self.data_dir, always=True)
        return spec

    async def _contain(
        self, replica: NewReplica, spec: dict[str, Any], additions: Additions
    ) -> None:
        from zlayer_native.replicas.containers.replica import contain, outputs_place

        if additions.account is None or (root := additions.account.root) is None:
            raise Unsupported("this worker runs no containers")
        bulkhead, doing = Bulkhead.of(replica), "preparing its container"
        place = await bulkhead.call(doing, outputs_place, replica, self.folder, root, additions)
        shared = self.attended.add(replica, spec, additions.folder, place, root.layers)
        await self.kept.begin(replica, spec, shared)
        configure = functools.partial(
            contain,
            spec,
            replica,
            root,
            additions,
            folder=self.folder,
            gpus=self._gpus or {},
            version=self.spec_version,
        )
        await bulkhead.call(doing, configure)

    def _record_log(self, replica: NewReplica) -> None:
        if replica.get("lane") is not None:
            self._leftovers.note_log(slot_of(replica), replica["fence"])

    async def hand_tasks(self, lanes: Sequence[AssignedLane]) -> None:  # noqa: D102 - see Driver
        fences = self._states.keys() | {lane["fence"] for lane in lanes}
        self.faults.call(NODE, _KEEPING, self.kept.keep_only, fences)
        for fence in self.attended.damaged & self._states.keys():
            if fence in self.live_names():
                await self.faults.wait(fence, "stopping it", functools.partial(self.stop, fence))
        current = {
            fence: state for fence, state in self._states.items() if "is_survivor" not in state
        }
        await self._lanes.hand(self._guard, current, self.attended.startable(lanes, current))

    def outcomes(self) -> list[TaskOutcome]:  # noqa: D102 - see Driver
        completed = self.attended.completed(self._lanes.outcomes(self._states))
        released = self.faults.call(
            NODE, "counting the files of tasks", self.kept.released, completed, self._states
        )
        return completed if released is None else released

    def left_files(self) -> list[LeftFiles]:  # noqa: D102 - see Driver
        return self.kept.reports()

    async def stop(self, fence: int) -> None:  # noqa: D102 - see Driver
        if self._guard is not None and fence in self._states:
            await self._guard.stop(self._states[fence]["replica"], fence)

    async def forget(self, fence: int) -> None:  # noqa: D102 - see Driver
        if self._guard is not None and fence in self._states:
            state = self._states[fence]
            await self._guard.forget(state["replica"], fence)
            self._states.pop(fence, None)
            self._warnings.pop(fence, None)
            slot = state["replica"].rpartition(".")[0]
            if "outcomes" in state:
                self._leftovers.note_log(slot, fence)  # An earlier process may have started it.
            if not self.is_in_use(slot):
                remove_empty_workdir(self.folder, slot)

    def is_in_use(self, slot: str) -> bool:  # noqa: D102 - see LaneHost
        if slot in self._preparing.values():
            return True
        return any(state["replica"].rpartition(".")[0] == slot for state in self._states.values())

    def drop_files(self, name: str) -> None:  # noqa: D102 - see LaneHost
        self.kept.drop(name)

    def make_room(self) -> None:  # noqa: D102 - see LaneHost
        self.kept.store.make_room()

    async def release_log(self, name: str, fence: int) -> bool:  # noqa: D102 - see LaneHost
        guard = self._guard or await self._connect()
        if fence not in self._states:
            await guard.release(name, fence)
        return self._guard is guard and fence not in self._states

    async def read_logs(self, request: LogsAsked, **options: Any) -> tuple[LogsAnswer, bytes]:  # noqa: D102
        guard = self._guard
        if guard is None and presence.is_dir(self.folder / "logs"):
            # There may be logs of ended replicas, even from before this process.
            try:
                guard = await self._connect()
            except (ZLayerError, OSError) as error:
                return {**no_logs(request, str(error)), "ended": False}, b""
        had_log = self._leftovers.had_log(
            f"{request['service']}.{request['slot']}", request["fence"]
        )
        return await read_logs(guard, request, had_log=had_log, **options)

    async def write_log(self, replica: NewReplica, stream: str, text: str) -> None:
        """Append to a replica's log, also before its start. Without a guard the text is lost."""
        with contextlib.suppress(ZLayerError, OSError):
            guard = await self._connected()
            name, fence = name_of(replica), replica["fence"]
            await guard.write(name, fence, stream, text, keep_ms(replica, guard))
            self._record_log(replica)

    async def stop_all(self) -> None:
        """Shut down the guard and all its replicas."""
        self._is_ending = True
        self._leftovers.end()
        await self._finish_connecting()
        if self._guard is not None:
            with contextlib.suppress(ZLayerError):
                try:
                    await self._guard.shutdown()
                except GuardSilent as error:
                    _log.warning("replicas may still be running", why=str(error))
                    return
                # The guard exits with its last replica, which closes the connection.
                if self._follower is not None:
                    await asyncio.wait({self._follower})
        else:
            # A guard may have been started a moment ago, without a connection to it yet.
            with contextlib.suppress(ZLayerError, OSError):
                await end_guard(self.folder)
        self._states.clear()

    async def wait_until_stored(self) -> None:  # noqa: D102 - see Driver
        self.outcomes()
        await self.attended.wait_until_stored()

    async def close(self) -> None:
        """Close the connection to the guard. The guard and its replicas keep running."""
        self.attended.close()
        self.kept.close()
        self._leftovers.end()
        await self._finish_connecting()
        if self._follower is not None:
            self._follower.cancel()
        if self._guard is not None:
            await self._guard.close()
            self._guard = None

    async def _finish_connecting(self) -> None:
        """Wait for a connection attempt that a cancelled start began."""
        async with self._connecting:
            pass

    async def _connected(self) -> GuardClient:
        """Return the connection, shielded so that a cancelled caller can't leave it half open."""
        if self._guard is not None:
            return self._guard
        return await asyncio.shield(start(self._connect()))

    async def _connect(self) -> GuardClient:
        async with self._connecting:
            if self._guard is not None:
                return self._guard
            guard = await GuardClient.open(self.folder)
            try:
                await _upgrade_if_outdated(guard)
                self._states = {state["fence"]: state for state in await guard.list()}
            except BaseException:
                await guard.close()
                raise
            self._guard = guard
            self._follower = spawn(self._follow(guard), "zlayer-guard-states")
            return guard

    async def _follow(self, guard: GuardClient) -> None:
        """Keep the states up to date until the guard ends."""
        try:
            async for name, state in guard.watch():
                if state is None:
                    fence = int(name.rpartition(".")[2])
                    if "is_survivor" in self._states.pop(fence, ()):
                        self.health.losses += 1
                else:
                    self._states[state["fence"]] = state
                    if state["phase"] == "ended":
                        self.faults.call(state["fence"], _KEEPING, self.kept.end, state["fence"])
                self.changed.set()
        except GuardGone:
            if not self._is_ending:
                _log.warning("the guard exited, which stopped all replicas")
                self.health.note_death(guard.hello["pid"], self._states)
            # All replicas ended with the guard.
            self._guard = None
            self._lanes.outlive_guard(self._states)
            for fence in self._states:
                self.faults.call(NODE, _KEEPING, self.kept.lose, fence)
            self._states.clear()
            await guard.close()
            self.changed.set()


def _fallback_status(state: Mapping[str, Any]) -> ReplicaStatus:
    """Return a minimal status for a replica whose state could not be read."""
    shown: Any = "ended" if state["phase"] == "ended" else "starting"
    return {"fence": state["fence"], "state": shown, "restarts": 0, "detail": ""}


async def _upgrade_if_outdated(guard: GuardClient) -> None:
    """Make the guard re-exec as the installed program, if it runs another.

    Replicas keep running.
    """
    try:
        program = find_guard()
        if not is_run_by(guard.hello["pid"], program):
            await guard.upgrade(program)
            _log.info("upgraded the guard", program=str(program))
    except (GuardGone, GuardSilent):
        raise
    except ZLayerError as error:
        _log.warning(
            "the guard can't be upgraded, and keeps running its old version", why=str(error)
        )
