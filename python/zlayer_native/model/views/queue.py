"""The queue and past usage as a cluster returns them: plain and frozen."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from zlayer_native._public import public
from zlayer_native.model.jobs.queue import amounts
from zlayer_native.model.views.replica import known_fields


@public
@dataclass(frozen=True)
class QueueEntry:
    """A run that has not ended, or a service that holds resources or waits for capacity.

    Attributes:
        position: its position among the entries that wait for capacity, from 1; None if it does not
            wait.
        project: name of its project.
        owner: name of the token that submitted it.
        name: name of the job or service.
        run: number of the run; None for a service.
        priority: priority of the run; None for a service, which comes before all runs.
        preemptible: whether its tasks may be stopped for a higher priority.
        resources: what each task or replica reserves: `cpu` in cores, `memory` in bytes, and
            devices by kind.
        running: tasks or replicas that have a node.
        waiting: tasks or replicas that have yet to start.
        created_ms: when it was submitted, in Unix milliseconds.
        reason: what it waits for.
        command: its program and arguments, truncated after 200 characters.
        nodes: names of the first 32 nodes that it runs on.
        expected_start_ms: when its next task is expected to start, in Unix milliseconds; None
            unless capacity is reserved for it and the running tasks have time limits.
    """

    position: int | None
    project: str
    owner: str
    name: str
    run: int | None
    priority: int | None
    preemptible: bool
    resources: Mapping[str, float] = field(hash=False)
    running: int
    waiting: int
    created_ms: int
    reason: str | None
    command: str = ""
    nodes: tuple[str, ...] = ()
    expected_start_ms: int | None = None

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> QueueEntry:
        """Create an instance from the core's view of an entry."""
        read = {"resources": amounts(view["resources"]), "nodes": tuple(view.get("nodes", ()))}
        return cls(**known_fields(cls, {"command": "", "expected_start_ms": None, **view, **read}))


@public
@dataclass(frozen=True)
class OwnerUsage:
    """What one owner's jobs and services have reserved in one project, over some time.

    Attributes:
        project: name of the project.
        owner: name of the token that submitted the work.
        cpu_seconds: cores times seconds.
        memory_gib_seconds: GiB times seconds.
        device_seconds: devices times seconds, by kind, such as `gpu`.
        since_ms: start of that time, in Unix milliseconds.
        until_ms: its end.
    """

    project: str
    owner: str
    cpu_seconds: float
    memory_gib_seconds: float
    device_seconds: Mapping[str, float] = field(hash=False)
    since_ms: int
    until_ms: int
