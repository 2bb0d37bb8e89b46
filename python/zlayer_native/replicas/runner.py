"""Carries out what the cluster assigns to this worker, with a driver, and reports it.

    session ──> plan ──> driver: stop, forget, (prepare,) start
       ^                   │
       └──── report <── statuses

Everything takes the same path: a new assignment, a replica that ended, a restart of this process
and a guard that died all trigger the next step, which compares what is running with what is
assigned. A single replica can neither delay a step for long nor make it fail: see `isolation/`.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Iterator
from functools import partial
from operator import itemgetter
from typing import Protocol

from zlayer_native.model.generated.session import (
    LogsAnswer,
    LogsAsked,
    NewReplica,
    NodeReport,
    Plan,
    ReplicaStatus,
    SessionEvent,
    SessionState,
    StreamAsked,
)
from zlayer_native.replicas.additions import NOTHING, Additions
from zlayer_native.replicas.assigned import name_of, volume_slots
from zlayer_native.replicas.driver import CannotStart, Driver, boot_ms
from zlayer_native.replicas.isolation.bulkhead import slow_activities
from zlayer_native.replicas.isolation.faults import NODE, printable
from zlayer_native.replicas.isolation.operations import Operations
from zlayer_native.replicas.lanes import is_any_awaited
from zlayer_native.replicas.port_claims import PortClaims
from zlayer_native.replicas.settings import STORE_AT_STOP_SECS
from zlayer_native.replicas.status import NODE_FAULT
from zlayer_native.replicas.stop_delays import StopDelays
from zlayer_native.replicas.streams.serving import StreamServer
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import first_of, spawn, start
lazy from zlayer_native.replicas.deferred_deletions import DeferredDeletions
lazy from zlayer_native.replicas.guard_health import GuardHealth
lazy from zlayer_native.replicas.network.networks import Networks
lazy from zlayer_native.replicas.storage.volume_disk import VolumeDisk
lazy from zlayer_native.replicas.supplying.preparer import Preparer

#: Seconds between steps while something needs a retry, or the driver needs lease updates. A tenth
#: of the shortest default TTL.
_RETRY_SECS = 1.0
#: Seconds of pause after a step for each operation in progress, and the longest pause. A step
#: handles all replicas, so a step for each finished start would delay the remaining starts.
_PAUSE_SECS, _PAUSE_MAX_SECS = 0.001, 0.5
#: Seconds between checks while a stop waits for replicas to move.
_POLL_SECS = 0.2
#: `_ANNOUNCE_SECS` is the timeout for telling the servers about a restart, and `_ACK_POLL_SECS` the
#: time between checks for their acknowledgement.
_ANNOUNCE_SECS, _ACK_POLL_SECS = 1.0, 0.02
#: Seconds that a stop waits for the last task outcomes to be recorded: enough for an election.
_RECORD_SECS = 3.0
#: Seconds that a stop waits for checkpoints and outputs to be stored while no server is reachable.
_STORE_OFFLINE_SECS = 10.0

_log = get_logger(__name__)


class PlanningSession(Protocol):
    """The part of a session that the runner uses."""

    def state(self) -> SessionState: ...  # noqa: D102 - see Session
    def plan(self, running: list[int]) -> Plan | None: ...  # noqa: D102
    def set_replicas(self, report: NodeReport) -> None: ...  # noqa: D102
    def send_logs(self, answer: LogsAnswer, data: bytes) -> None: ...  # noqa: D102
    def open_stream(self, asked: StreamAsked) -> int: ...  # noqa: D102


class ServiceRunner:
    """Runs the replicas that are assigned to this worker.

    Args:
        session: has the assignments and takes the reports.
        driver: runs the replicas.
        preparer: provides what replicas need before they start; None if they need nothing.
        refused: the kinds of stream that the configuration turns off.
        disk: the named volumes of this machine; None if it doesn't support any.
        guard_health: the health of the driver's guard; None if it has no guard.
        deletions: the folders that wait for an unmount; None where replicas have no folders.
        networks: the private networks of this machine; None if it doesn't support any.
        before_task_stop: called before a lane with tasks is stopped, with its fence and the cause.
    """

    def __init__(
        self,
        session: PlanningSession,
        driver: Driver,
        preparer: Preparer | None = None,
        refused: Collection[str] = (),
        disk: VolumeDisk | None = None,
        *,
        guard_health: GuardHealth | None = None,
        deletions: DeferredDeletions | None = None,
        networks: Networks | None = None,
        before_task_stop: Callable[[int, str], Awaitable[None]] | None = None,
    ) -> None:
        self._guard_health = guard_health
        self._deletions = deletions
        self._before_task_stop = before_task_stop
        self._disk = disk
        self._networks = networks
        self._streams = StreamServer(driver, self._assignment, refused)
        self._session = session
        self._driver = driver
        self._preparer = preparer
        #: The status of each replica that could not be started, by fence. The state is `ended` if
        #: the failure is permanent.
        self._unstarted: dict[int, ReplicaStatus] = {}
        #: Names of the replicas that are being started, by fence.
        self._starting: dict[int, str] = {}
        self._faults = driver.faults
        self._operations = Operations(self._faults, self.wake)
        self._stopping: set[int] = set()
        self._delays = StopDelays(self.wake)
        self._ports = PortClaims()
        self._has_adopted_assignments = False
        self._reported: NodeReport | None = None
        self._is_draining = False

    def wake(self) -> None:
        """Trigger another step."""
        self._driver.changed.set()

    @property
    def has_replicas(self) -> bool:
        """Whether any replica may still be starting or running."""
        if self._starting.keys() & self._operations.fences:
            return True
        return any(status["state"] != "ended" for status in self._driver.statuses().values())

    async def run(self) -> None:
        """Carry out the assignments until cancelled. Cancelling leaves the replicas running."""
        with contextlib.ExitStack() as exits:
            if self._guard_health is not None:
                probing = self._guard_health.watch(self._report_silence)
                exits.callback(spawn(probing, "zlayer-guard-probes").cancel)
            if self._deletions is not None:
                exits.callback(spawn(self._deletions.watch(self.wake), "zlayer-deletions").cancel)
            await self._take_steps()

    def _report_silence(self, is_silent: bool) -> None:
        """Amend the last report, since a step that is blocked on the guard sends no new one."""
        if self._reported is not None:
            self._reported = {**self._reported, "guard_silent": is_silent}
            self._session.set_replicas(self._reported)

    async def _take_steps(self) -> None:
        while True:
            self._driver.changed.clear()
            must_retry = await self._try_step()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RETRY_SECS if must_retry else None):
                    if in_progress := len(self._operations.fences):
                        await asyncio.sleep(min(in_progress * _PAUSE_SECS, _PAUSE_MAX_SECS))
                    await self._driver.changed.wait()

    def take(self, request: SessionEvent) -> None:
        """Answer the cluster's request for output or for a stream, in the background."""
        if request["type"] == "logs":
            start(self.send_logs(request), "zlayer-logs")
        elif request["type"] == "stream":
            # If descriptors or threads have run out, the caller gets no answer.
            with contextlib.suppress(OSError):
                self._streams.serve(self._session.open_stream(request))

    def _assignment(self, fence: int) -> NewReplica | None:
        plan = self._session.plan(sorted(self._driver.fences() - {fence}))
        return next(
            (replica for replica in (plan["start"] if plan else ()) if replica["fence"] == fence),
            None,
        )

    async def send_logs(self, asked: LogsAsked) -> None:
        """Answer the cluster's request for output of a replica."""
        answer, data = await self._driver.read_logs(asked)
        self._session.send_logs(answer, data)

    async def stop(self, secs: float) -> None:
        """Let the cluster move the replicas to other nodes, then stop those that are left.

        Args:
            secs: time allowed for the move; with 0 they are stopped at once.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(secs):
                if secs > 0 and self.has_replicas:
                    _log.info("moving replicas to other nodes before stopping", secs=secs)
                self._is_draining = True
                while self.has_replicas:
                    await self._try_step()
                    await asyncio.sleep(_POLL_SECS)
        await self._operations.close()
        if self.has_replicas:
            _log.warning("stopping replicas that could not move to another node")
            if secs > 0:
                await self._leave_endpoints()
        if self._preparer is not None:
            await self._preparer.close()
        await self._driver.stop_all()
        self._ports.keep_only(())
        if self._networks is not None:
            await self._networks.close(removes=True)
        await self._wait_until_stored()
        if self._preparer is not None:
            self._preparer.keep_only(set(), self._driver.live_names().keys())
        # Report that no replica is left, so that the cluster needn't wait for them after this node
        # has left.
        self._unstarted = {fence: _stopping_status(fence) for fence in self._starts_under_way()}
        if (plan := self._session.plan(sorted(self._driver.statuses()))) is not None:
            self._report(plan)
            await self._wait_until_recorded()

    async def _wait_until_stored(self) -> None:
        """Wait for the stopped tasks' files to be stored, as long as a server is reachable."""

        async def give_up() -> bool:
            last_connected = time.monotonic()
            deadline = last_connected + STORE_AT_STOP_SECS
            while (now := time.monotonic()) < min(deadline, last_connected + _STORE_OFFLINE_SECS):
                if self._session.state()["state"] == "connected":
                    last_connected = now
                await asyncio.sleep(_POLL_SECS)
            _log.warning("stopping before the checkpoints and outputs of all tasks are stored")
            return True

        await first_of(self._driver.wait_until_stored(), give_up())

    async def _wait_until_recorded(self) -> None:
        """Wait for the cluster to record the last outcomes, before this node leaves it."""
        outcomes = self._driver.outcomes()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RECORD_SECS):
                while outcomes and (plan := self._session.plan([])) is not None:
                    if not is_any_awaited(plan.get("lanes", ()), outcomes):
                        return
                    await asyncio.sleep(_ACK_POLL_SECS)

    async def _leave_endpoints(self) -> None:
        """Report all replicas as stopping, and wait for as long as their services ask."""
        statuses = self._driver.statuses()
        if (plan := self._session.plan(sorted(statuses))) is not None:
            plan["stop"] = sorted(statuses)
            if self._delays.delayed(plan, statuses):
                self._report(plan)
                await self._delays.wait()

    async def announce_restart(self) -> None:
        """Tell the cluster that the replicas keep serving while this process is replaced."""
        if self._reported is None or not self.has_replicas:
            return
        sent = self._session.state()["beats"]
        self._session.set_replicas({**self._reported, "restarting": True})
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_ANNOUNCE_SECS):
                acks = self._session.state()["acks"]
                while (state := self._session.state())["state"] == "connected":
                    await asyncio.sleep(_ACK_POLL_SECS)
                    if state["beats"] > sent and state["acks"] > acks:
                        return

    async def close(self) -> None:
        """Detach from the replicas and leave them running."""
        await self._operations.close()
        self._ports.keep_only(())
        await self._streams.close()
        if self._preparer is not None:
            await self._preparer.close()
        if self._networks is not None:
            await self._networks.close()
        await self._driver.close()

    async def _try_step(self) -> bool:
        """Take a step; return whether another one is needed even if nothing changes."""
        is_due = await self._faults.wait(NODE, "comparing replicas with assignments", self._step)
        return bool(is_due or self._faults.by_fence() or self._operations.fences)

    async def _step(self) -> bool:
        try:
            await self._driver.adopt()
        finally:
            self._streams.has_adopted.set()
        # Note the operations in progress before planning. One may finish after the plan is made,
        # and its replica must not be started again.
        busy = {*self._operations.fences}
        ended = (fence for fence, status in self._unstarted.items() if status["state"] == "ended")
        plan = self._session.plan(sorted({*self._driver.fences(), *ended}))
        losses = self._guard_losses
        if self._networks is not None:
            await self._networks.follow(is_needed=bool(plan and plan.get("uses_networks")))
        if plan is None:
            return False  # Without a plan, stop nothing.
        assigned = set(plan["assigned"])
        wanted = {replica["fence"] for replica in plan["start"]}
        await self._cancel_starts(wanted)
        self._unstarted = {
            fence: status
            for fence, status in self._unstarted.items()
            if fence in (assigned if status["state"] == "ended" else wanted)
        } | {fence: _stopping_status(fence) for fence in self._starts_under_way().keys() - wanted}
        await self._stop_unwanted(plan, assigned)
        needs_lease = await self._hold_lease(plan["start"])
        for replica in plan["start"]:
            if replica["fence"] not in busy:
                self._begin_start(replica, assigned)
        await self._operations.settle()
        if address := plan.get("address"):
            follow = partial(self._driver.follow_address, address)
            await self._faults.wait(NODE, "passing on the node's address", follow)
        hand_out = partial(self._driver.hand_tasks, plan.get("lanes", ()))
        await self._faults.wait(NODE, "handing out tasks", hand_out)
        knows_disk = await self._read_disk(plan)
        is_preparing = self._faults.call(NODE, "preparing", self._follow_preparations, plan)
        self._faults.call(NODE, "adopting replicas", self._adopt_assignments)
        self._faults.call(NODE, "claiming ports", self._update_port_claims)
        # If the guard has died since the plan, this report would list its replicas as ended,
        # although the next step restarts them.
        if knows_disk and losses == self._guard_losses:
            self._report(plan)
        return (
            needs_lease
            or is_preparing
            or any(status["state"] != "ended" for status in self._unstarted.values())
        )

    @property
    def _guard_losses(self) -> int:
        return 0 if self._guard_health is None else self._guard_health.losses

    async def _read_disk(self, plan: Plan) -> bool:
        """Scan the volumes if needed, and return whether they are known.

        A report that is sent before the first scan would claim that this node has no volumes.
        """
        if self._disk is None:
            return True
        starting = {slot for replica in plan["start"] for slot in volume_slots(replica)}
        if starting or self._disk.is_stale:
            self._operations.begin(NODE, "reading volumes", partial(self._disk.refresh, starting))
            await self._operations.settle()
        return self._disk.is_known

    def _adopt_assignments(self) -> None:
        """Claim the ports of adopted replicas, and tell the preparer their assignments, once."""
        if not self._has_adopted_assignments:
            self._has_adopted_assignments = True
            if self._driver.fences() and (plan := self._session.plan([])):
                for replica in plan["start"]:
                    self._ports.claim(replica, is_running=True)
                if self._preparer is not None:
                    self._preparer.note_assignments(plan["start"])

    def _update_port_claims(self) -> None:
        """Release the ports of replicas that have ended."""
        if self._ports:
            self._ports.keep_only({*self._driver.live_names(), *self._starts_under_way()})

    def _starts_under_way(self) -> dict[int, str]:
        fences = self._starting.keys() & self._operations.fences
        self._starting = {fence: self._starting[fence] for fence in fences}
        return self._starting

    async def _cancel_starts(self, wanted: set[int]) -> None:
        if unwanted := self._starts_under_way().keys() - wanted:
            for fence in unwanted - self._driver.fences():
                self._operations.cancel(fence)
            await self._operations.settle()

    def _follow_preparations(self, plan: Plan) -> bool:
        """Cancel the preparations that the plan no longer needs, and start those for new versions.

        Returns whether a version that will replace a running replica is still being prepared.
        """
        if self._preparer is None:
            return False
        waiting = {fence for fence, status in self._unstarted.items() if status["state"] != "ended"}
        self._preparer.note_assignments([*plan["start"], *plan.get("successors", ())])
        self._preparer.keep_only(waiting, self._driver.live_names().keys())
        return self._preparer.prepare_successors(plan.get("successors", ()))

    async def _stop_unwanted(self, plan: Plan, assigned: set[int]) -> None:
        statuses = self._driver.statuses() if plan["stop"] else {}
        self._stopping &= self._driver.fences()
        delayed = self._delays.delayed(plan, statuses)
        causes = {stop["fence"]: stop["cause"] for stop in plan.get("stop_causes", ())}
        busy = {lane["fence"] for lane in plan.get("lanes", ()) if lane["lane"]["tasks"]}
        names = self._driver.live_names() if plan["stop"] else {}
        for fence in plan["stop"]:
            is_running = fence in statuses and statuses[fence]["state"] != "ended"
            if is_running and fence not in self._stopping and fence not in delayed:
                cause = causes.get(fence, "unknown" if fence in assigned else "unassigned")
                stop = partial(self._stop, fence, names.get(fence), cause, has_tasks=fence in busy)
                self._operations.begin(fence, "stopping it", stop)
        await self._operations.settle()
        if self._driver.fences() <= assigned:
            return
        for fence, status in self._driver.statuses().items():
            if status["state"] == "ended" and fence not in assigned:
                self._operations.begin(fence, "removing it", partial(self._driver.forget, fence))
        await self._operations.settle()

    async def _stop(self, fence: int, name: str | None, cause: str, *, has_tasks: bool) -> None:
        if has_tasks and self._before_task_stop and cause != "unknown":
            await self._before_task_stop(fence, cause)
        await self._driver.stop(fence)
        self._stopping.add(fence)
        _log.info("a replica is stopped", replica=name, fence=fence, cause=cause)

    async def _hold_lease(self, starting: list[NewReplica]) -> bool:
        """Send the lease to the driver if a replica or lane needs it; return whether any does."""
        needs_lease = self._driver.needs_lease() or any(
            replica["spec"]["disconnect"]["stop_on_worker_after_ms"] is not None
            or replica.get("lane") is not None
            for replica in starting
        )
        if needs_lease:
            # Read the clock before the remaining time, so that a pause in between can't extend the
            # lease.
            now = boot_ms()
            left_ms = self._session.state()["lease_remaining_ms"]
            await self._driver.hold_lease(now + left_ms if left_ms else 0)
        return needs_lease

    def _begin_start(self, replica: NewReplica, assigned: set[int]) -> None:
        fence = replica["fence"]
        with self._catch_start_failure(replica):
            prepared = NOTHING if self._preparer is None else self._preparer.prepare(replica)
            if not isinstance(prepared, Additions):
                self._unstarted[fence] = prepared
                return
            self._check_predecessors(replica, assigned)
            if self._networks is not None:
                self._networks.check_ports(replica)
            self._ports.claim(replica)
            # Keep the last attempt's failure during this one, because the leader measures how long
            # it lasts.
            if "cause" not in self._unstarted.get(fence, ()):
                self._unstarted[fence] = {**_stopping_status(fence), "state": "starting"}
            self._starting[fence] = name_of(replica)
            self._operations.begin(fence, "starting it", partial(self._start, replica, prepared))

    async def _start(self, replica: NewReplica, prepared: Additions) -> None:
        with self._catch_start_failure(replica):
            await self._driver.start(replica, prepared)
            self._unstarted.pop(replica["fence"], None)
            _log.info("a replica is started", replica=name_of(replica), version=replica["version"])

    @contextlib.contextmanager
    def _catch_start_failure(self, replica: NewReplica) -> Iterator[None]:
        """Record any error from the block as the status of the replica that failed to start."""
        try:
            yield
        except Exception as raised:
            fence, error = replica["fence"], CannotStart.of(raised)
            status: ReplicaStatus = {
                "fence": fence,
                "state": "starting" if error.is_early else "ended",
                "restarts": 0,
                "detail": str(error)[:250],
                "cause": error.cause,
            }
            if replica.get("lane") and error.cause == "node" and not error.is_early:
                # For a job's replica, the cause `node` would make the cluster count the task as
                # lost and drop this error message.
                status["cause"] = "version"
            is_new_volume = not all(
                volume["made"] for volume in replica.get("volumes", {}).values()
            )
            is_expected = is_new_volume and error.is_early and error.cause == "version"
            if status != self._unstarted.get(fence) and not is_expected:  # Don't log every attempt.
                name = f"{replica['service']}.{replica['slot']}.{fence}"
                _log.warning("a replica can't be started", replica=name, why=str(error))
            self._unstarted[fence] = status

    def _check_predecessors(self, replica: NewReplica, assigned: set[int]) -> None:
        """Raise `CannotStart` while an earlier run that must exit first is still running here.

        The cluster orders the runs that it has assigned. It knows nothing of the others, such as
        those from before a restore.
        """
        is_singleton = replica["spec"]["singleton"]
        for fence, name in {**self._driver.live_names(), **self._starting}.items():
            service, slot, _ = name.rsplit(".", 2)
            is_stray_of_slot = fence not in assigned and int(slot) == replica["slot"]
            if service == replica["service"] and (is_singleton or is_stray_of_slot):
                raise CannotStart(f"waiting for {name} to exit", is_early=True)

    def _report(self, plan: Plan) -> None:
        wanted = set(plan["assigned"]) - set(plan["stop"])
        statuses = self._driver.statuses()
        replicas = [
            _unwanted_status(status) if fence not in wanted else status
            for fence, status in statuses.items()
        ]
        if self._preparer is not None:
            replicas = self._preparer.add_successors(replicas)
        if self._networks is not None:
            replicas = self._networks.add_faults(replicas)
        replicas += [status for fence, status in self._unstarted.items() if fence not in statuses]
        replicas.sort(key=itemgetter("fence"))  # Concurrent starts finish in any order.
        self._faults.keep_only(statuses)
        faults, slow = self._faults.by_fence(), slow_activities()
        report: NodeReport = {
            "revision": plan["revision"],
            "replicas": [_with_explanation(status, faults, slow) for status in replicas],
            "draining": self._is_draining,
        }
        if outcomes := self._driver.outcomes():
            report["outcomes"] = outcomes
        if left := self._faults.call(NODE, "listing kept files", self._driver.left_files):
            report["left"] = left
        if written := self._driver.written_files():
            report["written"] = written
        if self._disk is not None and self._disk.copies:
            report["volumes"] = self._disk.copies
        if self._deletions is not None and self._deletions.waiting:
            report["deferred_deletions"] = self._deletions.waiting
        if self._networks is not None and (network := self._networks.report):
            report["network"] = network
        if self._guard_health is not None:
            self._guard_health.add_to(report, plan)
        if report != self._reported:
            self._session.set_replicas(report)
            self._reported = report


def _stopping_status(fence: int) -> ReplicaStatus:
    """Return the status `stopping`, for a cancelled start that may have reached the guard."""
    return {"fence": fence, "state": "stopping", "restarts": 0, "detail": ""}


def _with_explanation(
    status: ReplicaStatus, faults: dict[int, str], slow: dict[int, str]
) -> ReplicaStatus:
    """Add a replica's fault or slow operation to its detail.

    The text is made printable, because one string that isn't UTF-8 would invalidate the report.
    """
    fence, detail = status["fence"], status["detail"]
    if fence in faults:
        return {**status, "detail": f"{NODE_FAULT}{faults[fence]}"[:250], "cause": "node"}
    if fence in slow and not detail and status["state"] not in ("fetching", "installing"):
        return {**status, "detail": printable(slow[fence])[:250]}
    return status if detail.isascii() else {**status, "detail": printable(detail)}


def _unwanted_status(status: ReplicaStatus) -> ReplicaStatus:
    """Return the status of a replica that the cluster wants stopped."""
    return status if status["state"] == "ended" else {**status, "state": "stopping"}
