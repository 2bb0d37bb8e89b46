"""The request that a stream is opened for."""

from collections.abc import Callable
from typing import NamedTuple

from zlayer_native.errors import Refused
from zlayer_native.model.scalars.projects import local_name
lazy from zlayer_native.model.generated.session import NewReplica
lazy from zlayer_native.replicas.driver import Driver
lazy from zlayer_native.replicas.guarded.guard_driver import GuardDriver


class Call(NamedTuple):
    """A caller's request, with the parts of the worker that serve it."""

    kind: str
    #: `NAME.SLOT.FENCE`; empty for a kind that covers all replicas.
    replica: str
    driver: "Driver"
    #: Looks up the assignment with a given fence; None if there is none.
    assignment: "Callable[[int], NewReplica | None]"
    #: The job replicas (by fence) whose leftover task files the caller may read; None for all.
    lanes: list[int] | None = None

    @property
    def fence(self) -> int:
        """The replica's fence. Raises `Refused` unless it is running here."""
        fence = int(self.replica.rpartition(".")[2])
        if self.driver.live_names().get(fence) != self.replica:
            raise Refused(f"{self.label} is not running", code="not_running")
        return fence

    @property
    def is_replica_here(self) -> bool:
        """Whether it names a replica that this worker runs."""
        return self.replica in self.driver.live_names().values()

    @property
    def has_left_files(self) -> bool:
        """Whether this worker keeps files of the replica's job."""
        lanes = self.driver.kept.store.lanes if isinstance(self.driver, GuardDriver) else ()
        job = self.replica.rsplit(".", 2)[0]
        return any(lane.rsplit(".", 2)[0] == job for lane in lanes)

    @property
    def label(self) -> str:
        """The replica's name as shown in messages."""
        return local_name(self.replica).rpartition(".")[0]

    @property
    def processes(self) -> GuardDriver:
        """The driver. Raises `Refused` unless its replicas are processes."""
        if not isinstance(self.driver, GuardDriver):
            raise Refused("it is attached: it runs within its worker's program", code="invalid")
        return self.driver
