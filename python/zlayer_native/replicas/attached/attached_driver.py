"""Replicas of attached services: the program that embeds the worker runs them itself."""

import asyncio
from collections.abc import KeysView, Mapping, Sequence
from typing import Any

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
from zlayer_native.replicas.additions import NOTHING, Additions
from zlayer_native.replicas.assigned import variables_of
from zlayer_native.replicas.attached.assignment import Handler
from zlayer_native.replicas.attached.attached_replica import AttachedReplica
from zlayer_native.replicas.driver import CannotStart, boot_ms, no_logs
from zlayer_native.replicas.isolation.faults import Faults
from zlayer_native.system.machine.gpus import Gpus

#: Extra seconds to wait after a handler's stop timeout. A coroutine handler is cancelled at that
#: timeout, and needs time to end.
_CANCEL_SECS = 1.0


class AttachedDriver:
    """A `Driver` that runs replicas with this program's handlers. They end with the program.

    Args:
        handlers: the handlers, by service name.
        node_id: id of this worker.
        gpus: all GPUs of this worker.
    """

    def __init__(
        self, handlers: Mapping[str, Handler], node_id: int, gpus: Gpus | None = None
    ) -> None:
        self.changed = asyncio.Event()
        self.faults = Faults()
        self._handlers = handlers
        self._node_id = node_id
        self._address = ""
        self._gpus = gpus or {}
        self._replicas: dict[int, AttachedReplica] = {}
        #: The `boot_ms` time at which the worker's lease ends, or ended.
        self._lease_until = 0

    def fences(self) -> KeysView[int]:  # noqa: D102 - see Driver
        return self._replicas.keys()

    def statuses(self) -> Mapping[int, ReplicaStatus]:  # noqa: D102 - see Driver
        return {fence: replica.status() for fence, replica in self._replicas.items()}

    def live_names(self) -> Mapping[int, str]:  # noqa: D102 - see Driver
        replicas = self._replicas.items()
        return {
            fence: replica.name
            for fence, replica in replicas
            if replica.status()["state"] != "ended"
        }

    async def adopt(self) -> None:
        """Do nothing: replicas end with their process."""

    def needs_lease(self) -> bool:  # noqa: D102 - see Driver
        return any(replica.fencing is not None for replica in self._replicas.values())

    async def follow_address(self, address: str) -> None:  # noqa: D102 - see Driver
        self._address = address

    async def hold_lease(self, until: int) -> None:  # noqa: D102 - see Driver
        self._lease_until = max(self._lease_until, until)
        lost_ms = boot_ms() - self._lease_until
        for replica in self._replicas.values():
            replica.note_lease_lost(lost_ms)

    async def start(self, replica: NewReplica, additions: Additions = NOTHING) -> None:  # noqa: D102
        handler = self._handlers.get(replica["service"])
        if handler is None:
            raise CannotStart(f"this program has no handler for {replica['service']}")
        is_fenced = replica["spec"]["disconnect"]["stop_on_worker_after_ms"] is not None
        if is_fenced and boot_ms() >= self._lease_until:
            raise CannotStart("the worker has no valid lease from the servers", is_early=True)
        self._address = replica.get("address", "")

        def env() -> dict[str, str]:
            present: NewReplica = {**replica, "address": self._address}
            return variables_of(present, self._node_id, self._gpus, {})

        env()  # Fails the start if a variable is not set.
        self._replicas[replica["fence"]] = AttachedReplica(replica, handler, env, self.changed.set)

    async def hand_tasks(self, lanes: Sequence[AssignedLane]) -> None:
        """Do nothing: a job can't be attached."""

    def outcomes(self) -> list[TaskOutcome]:  # noqa: D102 - see Driver
        return []

    async def wait_until_stored(self) -> None:
        """Do nothing: a handler runs no tasks."""

    def left_files(self) -> list[LeftFiles]:  # noqa: D102 - see Driver
        return []

    def written_files(self) -> list[WrittenFiles]:  # noqa: D102 - see Driver
        return []

    async def stop(self, fence: int) -> None:  # noqa: D102 - see Driver
        self._replicas[fence].stop()

    async def forget(self, fence: int) -> None:  # noqa: D102 - see Driver
        del self._replicas[fence]

    async def read_logs(self, request: LogsAsked, **options: Any) -> tuple[LogsAnswer, bytes]:  # noqa: D102
        return no_logs(request, "an attached replica writes where its program does"), b""

    async def stop_all(self) -> None:
        """Ask every handler to return, and wait for up to their stop timeout."""
        replicas = self._replicas.values()
        for replica in replicas:
            replica.stop()
        if replicas:
            secs = max(replica.stop_secs for replica in replicas) + _CANCEL_SECS
            await asyncio.wait({replica.task for replica in replicas}, timeout=secs)

    async def close(self) -> None:
        """Do nothing: there is no connection to end."""
