"""From a name such as `web`, `web.3` or `sweep.7` to a replica on a node."""

from __future__ import annotations

from typing import NamedTuple

from zlayer_native.config.labels import is_name
from zlayer_native.errors import Refused, ServiceNotFound, ZLayerError
from zlayer_native.following.backend import Backend, Document, Kind, code_of
from zlayer_native.streams.stream import Stream

#: States in which a replica's program runs, the best first.
_RUNNING = ("healthy", "starting", "unhealthy")


class Target(NamedTuple):
    """A replica of a service, or the lane of a task."""

    #: As people call it.
    label: str
    node_id: int
    #: As its worker calls it: `NAME.SLOT.FENCE`.
    replica: str

    @classmethod
    def of(cls, name: str, view: Document) -> Target:
        """Make a target of the view of a replica or a lane."""
        label = f"{name}.{view.get('task', view['slot'])}"
        return cls(label, view["node_id"], f"{name}.{view['slot']}.{view['fence']}")

    async def open(self, backend: Backend, kind: str) -> Stream:
        """Open a stream to the replica. An error names it."""
        try:
            return await backend.open_stream(self.node_id, kind, self.replica)
        except ZLayerError as error:
            error.args = (f"{self.label}: {error}",)
            raise


async def find(backend: Backend, target: str) -> Target:
    """Return the replica that is meant; without a number, the first one that runs.

    Raises:
        ServiceNotFound: no service or job has the name.
        Refused: that replica does not run.
    """
    choices: list[tuple[str, int | None]] = [(target, None)]
    name, _, number = target.rpartition(".")
    if number.isascii() and number.isdigit() and len(number) < 10:
        choices.append((name, int(number)))
    for name, index in choices:
        if not is_name(name):
            continue
        if service := await _show(backend, "services", name):
            views = [one for one in service["replicas"] if index in (None, one["slot"])]
            return _running(target, name, views, "service")
        if job := await _running_job(backend, name, index):
            views = [one for one in job["lanes"] if one["task"] is not None]
            return _running(target, name, [v for v in views if index in (None, v["task"])], "job")
    why = f"there is no service or job {target}: see `zlayerd service ls` and `zlayerd job ls`"
    raise ServiceNotFound(why, code="service_not_found")


async def _running_job(backend: Backend, name: str, task: int | None) -> Document | None:
    """Return a job with its newest run in which the task has a lane, or else with its newest."""
    if not (job := await _show(backend, "jobs", name, max_lanes=0)):
        return None
    for run in [one["run"] for one in job["runs"] if one["running"] and (task or 0) < one["count"]]:
        shown = await _show(backend, "jobs", name, run=run, task=task, max_lanes=10_000)
        if shown and any(task in (None, one["task"]) for one in shown["lanes"]):
            return shown
    return await _show(backend, "jobs", name, task=task, max_lanes=10_000)


async def _show(backend: Backend, kind: Kind, name: str, **query: int | None) -> Document | None:
    try:
        return await backend.show(kind, name, **query)
    except ZLayerError as error:
        if code_of(error) != f"{kind[:-1]}_not_found":
            raise
        return None


def _running(target: str, name: str, views: list[Document], noun: str) -> Target:
    if running := [one for state in _RUNNING for one in views if one["state"] == state]:
        return Target.of(name, running[0])
    state = f" ({views[0]['state']})" if views else ""
    raise Refused(
        f"{target} is not running{state}: see `zlayerd {noun} ps {name}`", code="not_running"
    )
