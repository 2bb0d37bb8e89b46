"""Resolves a target such as `web`, `web.3` or `sweep.7` to a replica on a node."""

from collections.abc import Sequence
from typing import NamedTuple

from zlayer_native.client.following.read_backend import (
    Backend,
    find_job,
    find_service,
    run_of,
)
from zlayer_native.errors import InvalidRequest, Refused, ServiceNotFound, ZLayerError
from zlayer_native.model.scalars.labels import is_name
from zlayer_native.model.streams.stream import Stream
lazy from zlayer_native.client.generated.documents import JobShown, LaneView, ReplicaView

#: States in which a replica's program runs, the best first.
_RUNNING = ("healthy", "starting", "unhealthy")


class Target(NamedTuple):
    """A replica of a service, or the replica of a job (a lane) that runs a task."""

    #: The name shown to users, such as `web.3`.
    label: str
    node_id: int
    #: The name that the worker uses: `NAME.SLOT.FENCE`.
    replica: str

    @classmethod
    def of(cls, name: str, view: ReplicaView | LaneView) -> Target:
        """Create a target from the API's description of a service's or a job's replica."""
        label = f"{name}.{view.get('task', view['slot'])}"
        return cls(label, view["node_id"], f"{name}.{view['slot']}.{view['fence']}")

    async def open(self, backend: Backend, kind: str) -> Stream:
        """Open a stream to the replica. An error names it."""
        try:
            return await backend.open_stream(self.node_id, kind, self.replica)
        except ZLayerError as error:
            error.args = (f"{self.label}: {error}",)
            raise


class EndedTask(NamedTuple):
    """A task that is not running, and the nodes where it may have left files."""

    task: int
    #: Its job, with its run.
    job: "JobShown"
    #: One entry for each node, newest first: a replica of the job that may have run the task there,
    #: and the fencing tokens that identify all such replicas on that node.
    places: list[tuple[Target, list[int]]]

    @property
    def is_single(self) -> bool:
        """Whether this is the run's only task, so that each replica was one attempt of it."""
        return bool(run_of(self.job)["count"] == 1)

    def lacks(self, error: ZLayerError) -> Refused:
        """Return the error for a task whose files no node has; `error` is one worker's response."""
        name, run, spec = self.job["name"], run_of(self.job), self.job["spec"]
        message = f"{name}.{self.task} is not running, and {error}"
        if spec.get("workdir") and not spec.get("image"):
            message = (
                f"{name}.{self.task} has ended; its files are in {spec['workdir']} on its node"
            )
        elif run.get("outputs"):
            task = self.task
            which = f" --run {run['run']}"
            message += f"; `zlayerd job get {name} {task}{which}` has its outputs"
        return Refused(message, code="not_running")


async def find(backend: Backend, target: str, run: int | None = None) -> Target:
    """Return the replica that `target` names; without a number, the first running one.

    Raises:
        ServiceNotFound: no service or job has the name.
        Refused: that replica does not run.
    """
    for name, index in _interpretations(target):
        if service := await find_service(backend, name):
            if run is not None:
                raise InvalidRequest(f"{name} is a service, which has no runs", code="invalid")
            views = [replica for replica in service["replicas"] if index in (None, replica["slot"])]
            return _first_running_target(target, name, views, "service")
        if job := await _running_job(backend, name, index, run):
            busy = [lane for lane in job["lanes"] if lane["task"] is not None]
            lanes = [lane for lane in busy if index in (None, lane["task"])]
            return _first_running_target(target, name, lanes, "job")
    message = f"there is no service or job {target}: see `zlayerd service ls` and `zlayerd job ls`"
    raise ServiceNotFound(message, code="service_not_found")


async def find_ended(backend: Backend, target: str, run: int | None) -> EndedTask | None:
    """Return the task that `target` names, in `run` or in the newest run that started it.

    Return None if there is no such task.

    Raises:
        InvalidRequest: the job has several tasks, and none is named.
    """
    for name, index in _interpretations(target):
        if await find_service(backend, name):
            return None
        if not (job := await find_job(backend, name, max_lanes=0)):
            continue
        for item in job["runs"]:
            if run not in (None, item["run"]):
                continue
            if index is None and item["count"] > 1:
                message = f"{name} is not running: name one of its tasks, such as {name}.0"
                raise InvalidRequest(message, code="invalid")
            task = index or 0
            shown = await find_job(backend, name, run=item["run"], task=task, max_lanes=10_000)
            places: dict[int, tuple[Target, list[int]]] = {}
            for lane in sorted(shown["lanes"] if shown else (), key=lambda lane: -lane["fence"]):
                first = Target.of(name, {**lane, "task": task})
                places.setdefault(lane["node_id"], (first, []))[1].append(lane["fence"])
            if shown and places:
                return EndedTask(task, shown, [*places.values()])
        return None
    return None


def _interpretations(target: str) -> list[tuple[str, int | None]]:
    """Return the possible (name, index) interpretations of a target, the exact name first."""
    choices: list[tuple[str, int | None]] = [(target, None)]
    name, _, number = target.rpartition(".")
    if number.isascii() and number.isdigit() and len(number) < 10:
        choices.append((name, int(number)))
    return [choice for choice in choices if is_name(choice[0])]


async def _running_job(
    backend: Backend, name: str, task: int | None, chosen: int | None
) -> JobShown | None:
    """Return a job with the run `chosen`, or else the newest run that is running the task.

    If no run is running the task, the job comes with its newest run.
    """
    if chosen is not None:
        return await find_job(backend, name, run=chosen, task=task, max_lanes=10_000)
    if not (job := await find_job(backend, name, max_lanes=0)):
        return None
    for run in [
        item["run"] for item in job["runs"] if item["running"] and (task or 0) < item["count"]
    ]:
        shown = await find_job(backend, name, run=run, task=task, max_lanes=10_000)
        if shown and any(task in (None, lane["task"]) for lane in shown["lanes"]):
            return shown
    return await find_job(backend, name, task=task, max_lanes=10_000)


def _first_running_target(
    target: str, name: str, views: Sequence[ReplicaView | LaneView], noun: str
) -> Target:
    if running := [view for state in _RUNNING for view in views if view["state"] == state]:
        return Target.of(name, running[0])
    state = f" ({views[0]['state']})" if views else ""
    raise Refused(
        f"{target} is not running{state}: see `zlayerd {noun} ps {name}`", code="not_running"
    )
