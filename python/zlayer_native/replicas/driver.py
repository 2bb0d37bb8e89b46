"""The interface through which the runner runs replicas: by the guard, or by embedded handlers."""

import asyncio
import time
from collections.abc import KeysView, Mapping, Sequence
from typing import Any, Protocol

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import (
    AssignedLane,
    LeftFiles,
    LogsAnswer,
    LogsAsked,
    NewReplica,
    ReplicaCause,
    ReplicaStatus,
    TaskOutcome,
    WrittenFiles,
)
from zlayer_native.replicas.additions import NOTHING, Additions
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.isolation.faults import Faults, is_expected, log_if_unexpected, text_of
from zlayer_native.replicas.status import NODE_FAULT


def boot_ms() -> int:
    """Return milliseconds of `CLOCK_BOOTTIME`, the clock of leases and deadlines."""
    return int(time.clock_gettime(time.CLOCK_BOOTTIME) * 1000)


class CannotStart(ZLayerError):
    """A replica can't be started on this node. With `is_early`, a later attempt may succeed."""

    def __init__(
        self, message: str, *, is_early: bool = False, cause: ReplicaCause = "version"
    ) -> None:
        super().__init__(message)
        self.is_early = is_early
        self.cause = cause

    @classmethod
    def of(cls, error: Exception) -> CannotStart:
        """Classify an error during a start. A bug fails the start; a node's fault is retried."""
        if isinstance(error, CannotStart):
            return error
        if isinstance(error, Unsupported):
            return cls(str(error), cause="unsupported")
        log_if_unexpected(error)
        return cls(f"{NODE_FAULT}{text_of(error)}", is_early=is_expected(error), cause="node")


class Driver(Protocol):
    """Runs replicas, and tracks their statuses.

    Every method may raise; the runner then retries that step. Starts, stops and removals of
    different replicas run concurrently.

    Attributes:
        changed: set when a status has changed. The runner also sets it to wake itself.
        faults: the errors of single replicas, which the runner adds to their statuses.
    """

    changed: asyncio.Event
    faults: Faults

    def fences(self) -> KeysView[int]:
        """Return the keys of `statuses`, without computing any status."""

    def statuses(self) -> Mapping[int, ReplicaStatus]:
        """Return the status of each replica that is not forgotten, by fence."""

    def live_names(self) -> Mapping[int, str]:
        """Return `service.slot.fence` of each replica that has not ended, by fence."""

    async def adopt(self) -> None:
        """Adopt the replicas that an earlier process of this worker started.

        Called before each step.
        """

    def needs_lease(self) -> bool:
        """Return whether any replica must not outlive the worker's lease."""

    async def follow_address(self, address: str) -> None:
        """Use this node address for everything that starts from now on. Called in each step."""

    async def hold_lease(self, until: int) -> None:
        """Record that the worker's lease lasts until this `boot_ms` time; 0 if it has ended.

        Replicas with `disconnect.stop_on_worker_after` are stopped that long after the lease ends,
        and are not started without a lease. Called every second while there are any.
        """

    async def start(self, replica: NewReplica, additions: Additions = NOTHING) -> None:
        """Start a replica, with what was prepared for it.

        If cancelled, it returns only once `statuses` has the replica, or the replica will never
        run.

        Raises:
            CannotStart: the replica was not started, and nothing else changed.
        """

    async def hand_tasks(self, lanes: Sequence[AssignedLane]) -> None:
        """Give the replicas of jobs (lanes) their tasks. Each step passes all assigned lanes."""

    def outcomes(self) -> list[TaskOutcome]:
        """Return the outcomes of the tasks from the last call of `hand_tasks`."""

    def left_files(self) -> list[LeftFiles]:
        """Return the reports on the files that tasks have left."""

    def written_files(self) -> list[WrittenFiles]:
        """Return the reports on the files that replicas of services have written."""

    async def stop(self, fence: int) -> None:
        """Ask a replica to stop; it is done when its state is `ended`."""

    async def forget(self, fence: int) -> None:
        """Drop an ended replica."""

    async def read_logs(self, request: LogsAsked, **options: Any) -> tuple[LogsAnswer, bytes]:
        """Return the requested part of a replica's output, and its data.

        `options` are further arguments of `GuardClient.logs`.
        """

    async def stop_all(self) -> None:
        """Stop every replica, and wait for them. One that can't be stopped keeps its status."""

    async def wait_until_stored(self) -> None:
        """Wait until the servers have the checkpoints and outputs of the tasks that have ended."""

    async def close(self) -> None:
        """Detach from the replicas without stopping them."""


def no_logs(request: LogsAsked, reason: str) -> LogsAnswer:
    """Return the response to a request for output that does not exist."""
    return {
        "id": request["id"],
        "fence": request["fence"],
        "next": request["cursor"],
        "skipped": 0,
        "ended": True,
        "error": reason,
        "records": [],
    }
