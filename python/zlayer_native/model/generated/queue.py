"""Requests about the queue and about usage, and their answers.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import NotRequired, TypedDict

from zlayer_native.model.generated.commands import Quota
from zlayer_native.model.generated.jobs import Amounts


class QueueQuery(TypedDict):
    """A part of the queue."""

    project: NotRequired[str | None]
    """Only this project; none for all."""
    owner: NotRequired[str | None]
    """Only the entries of this owner."""
    waiting: NotRequired[bool]
    """Only the entries that wait for something."""
    offset: NotRequired[int]
    """Entries to skip."""
    limit: NotRequired[int]
    """Maximum number of entries, up to 1,000; 0 returns only the totals."""


class AccountingQuery(TypedDict):
    """Usage from some time until now."""

    project: NotRequired[str | None]
    """Only this project; none for all."""
    since_ms: NotRequired[int]
    """Start of the period."""


class QueueEntry(TypedDict):
    """A run that has not ended, or a service that holds resources or waits for room."""

    position: int | None
    """
    Its position among all entries in the cluster that wait for capacity, from 1; null if it
    does not wait for capacity.
    """
    project: str
    owner: str
    """Name of the token that submitted it."""
    name: str
    """Name of the job or service in its project."""
    run: int | None
    """Null for a service."""
    priority: int | None
    """Null for a service, which comes before all runs."""
    preemptible: bool
    resources: Amounts
    """What each task or replica reserves."""
    running: int
    """Tasks or replicas that have a node."""
    waiting: int
    """Tasks or replicas that have yet to start."""
    created_ms: int
    """When the run or the service's version was created."""
    reason: str | None
    """What it waits for."""
    command: NotRequired[str]
    """Its program and arguments, cut after 200 characters; absent for an attached service."""
    expected_start_ms: NotRequired[int]
    """
    When its next task is expected to start, from the time limits of the running tasks. Absent
    unless capacity is reserved for it and those limits are known.
    """
    nodes: NotRequired[list[str]]
    """Names of the first 32 nodes that it runs on; absent if there are none."""
    title: NotRequired[str]
    """For a job, its Slurm name or the beginning of its command."""


class ProjectTotals(TypedDict):
    """What a project holds, and what it waits for."""

    project: str
    """Name of the project."""
    weight: int
    """Its share of a busy cluster, relative to other projects."""
    quota: Quota
    """The most that it may reserve."""
    held: Amounts
    """What its replicas and tasks have reserved."""
    unplaced: Amounts
    """
    Resources of the work that could start now if there were more nodes. Work that the quota
    holds back does not count.
    """
    unplaced_count: int
    """Number of the tasks and replicas in `unplaced`."""
    waiting: int
    """Runs and services that wait for room or for quota."""


class OwnerUsage(TypedDict):
    """
    The resources that one owner has reserved in one project, multiplied by the time for which
    they were reserved.
    """

    project: str
    owner: str
    cpu_seconds: float
    memory_gib_seconds: float
    device_seconds: dict[str, float]
    """By kind of device, such as `gpu`."""


class QueueView(TypedDict):
    """A part of the queue, and its totals."""

    items: list[QueueEntry]
    """
    First the entries that are fully placed, then those that wait for capacity in the
    scheduler's order, then those that wait for something else.
    """
    total: int
    """Number of entries that match the request, listed or not."""
    projects: list[ProjectTotals]
    """The requested project, or all, by name."""
    capacity: Amounts
    """Resources of all nodes that accept work."""
    held: Amounts
    """What all projects have reserved."""
    waiting: int
    """Runs and services of all projects that wait for room or for quota."""
    now_ms: int
    """The cluster's time."""


class UsageReport(TypedDict):
    """Usage by project and owner."""

    items: list[OwnerUsage]
    since_ms: int
    """
    The requested start, rounded down to the hour; if it is more than two days ago, to the day
    in UTC.
    """
    until_ms: int
