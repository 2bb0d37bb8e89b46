"""The load of the cluster and of its nodes.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import TypedDict

from zlayer_native.model.generated.jobs import Amounts


class ResourceLoad(TypedDict):
    """The resources of a node, or of all nodes that are up."""

    capacity: Amounts
    """What is offered to replicas and tasks."""
    reserved: Amounts
    """What replicas and tasks have reserved."""
    used: Amounts | None
    """
    The measured CPU and memory use of the whole machines; null if none has reported it.
    Devices are not measured.
    """


class TaskCounts(TypedDict):
    """Numbers of tasks in the runs that have not ended."""

    running: int
    waiting: int
    """Tasks that have yet to start."""


class WorkOnNode(TypedDict):
    """The replicas of a service, or the tasks of a job, on one node."""

    name: str
    """
    Name of the service or job; `project NAME` for all work of a project that the caller may
    not see.
    """
    title: str | None
    """For a job, its Slurm name or the beginning of its command; null for other work."""
    count: int
    """Number of replicas or tasks."""
    reserved: Amounts
    """What they reserve together."""


class ClusterLoad(TypedDict):
    """The load of the whole cluster."""

    resources: ResourceLoad
    tasks: dict[str, TaskCounts]
    """By project; a project without an unfinished run is omitted."""


class NodeLoad(TypedDict):
    """The load of one node."""

    id: int
    name: str
    resources: ResourceLoad
    work: list[WorkOnNode]
    """The 12 services and jobs that reserve the most there, the largest first."""
    work_omitted: int
    """Number of services and jobs that are not listed in `work`."""


class NodeLoads(TypedDict):
    """The load of some nodes, in the requested order."""

    items: list[NodeLoad]
