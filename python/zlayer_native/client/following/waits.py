"""Waits that survive a leader election. Each yields the states that it reads."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar, cast

from zlayer_native.client.following.backend import RETRY_SECS, Backend, TransientErrors
from zlayer_native.errors import ZLayerError
from zlayer_native.model.jobs import runs
from zlayer_native.model.services import rollout
from zlayer_native.system.supervision import start
from zlayer_native.system.time_limits import TimeLimit, time_limit

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import JobShown, Node, ReplicaView, ServiceShown

#: Long-poll timeout for a job. It is short because a run's reason can change without a new
#: revision.
_JOB_MS = 2000
#: Seconds between two checks of a drain. A replica takes longer than that to move.
DRAIN_SECS = 0.2
#: Seconds for which the start of a moved replica is watched.
START_SECS = 300.0
#: Milliseconds after which a healthy replica counts as started. Without a probe, a replica is
#: healthy until it exits.
_STARTED_MS = 2000

_T = TypeVar("_T")


class Late(TimeoutError):
    """A wait has timed out.

    Attributes:
        found: the last state that the wait yielded, to be cast to its type; None if no
            server is responding.
        trouble: the reason why no server responds.
    """

    def __init__(self, found: object, trouble: str) -> None:
        super().__init__()
        self.found = found
        self.trouble = trouble or "no server has answered"


async def polled(
    backend: Backend,
    timeout: float | None,
    poll: Callable[[_T | None], Awaitable[_T]],
    pause: Callable[[_T], Awaitable[None]],
) -> AsyncGenerator[_T]:
    """Call `poll` with its previous result and yield each new one; raise `Late` on timeout."""
    deadline = time.monotonic() + (math.inf if timeout is None else timeout)
    trouble = TransientErrors(backend.note)
    state = None
    least = backend.least_secs

    def limit(least: float) -> TimeLimit:
        remaining = max(deadline - time.monotonic(), least)
        return time_limit(None if remaining == math.inf else remaining)

    with contextlib.suppress(TimeoutError):
        while True:
            try:
                async with limit(least):
                    state = await poll(state)
            except ZLayerError as error:
                trouble.take(error)
            else:
                trouble.end()
                yield state
            async with limit(0):
                await (asyncio.sleep(RETRY_SECS) if trouble.text or state is None else pause(state))
            least = 0
    raise Late(None if trouble.text else state, trouble.text)


async def service_states(
    backend: Backend, name: str, timeout: float | None
) -> AsyncGenerator[ServiceShown]:
    """Yield a service now and after each change."""
    changed = asyncio.Event()
    watching: list[asyncio.Task[None]] = []

    async def watch() -> None:
        # If the error persists, the next read of the service reports it.
        with contextlib.suppress(ZLayerError):
            async with contextlib.aclosing(backend.service_news([name])) as parts:
                async for part in parts:
                    if part["changes"] or part["reset"]:
                        changed.set()
        changed.set()

    async def read_state(_: object) -> ServiceShown:
        changed.clear()
        return await backend.show("services", name)

    async def pause(service: ServiceShown) -> None:
        if not watching:
            watching.append(start(watch()))
        least, most = rollout.pause(service)
        await asyncio.sleep(least)
        with contextlib.suppress(TimeoutError):
            async with time_limit(0 if watching[0].done() else most - least):
                await changed.wait()

    try:
        async for service in polled(backend, timeout, read_state, pause):
            yield service
    finally:
        for task in watching:
            task.cancel()


def job_states(
    backend: Backend,
    name: str,
    run: int | None,
    timeout: float | None,
    seen: int | None = None,
    **query: Any,
) -> AsyncGenerator[JobShown]:
    """Yield a job now and after each change, with the run `run` (by default the newest now).

    If `seen` is given, even the first read waits for a revision newer than `seen`.
    """

    async def read_state(last: JobShown | None) -> JobShown:
        parameters: dict[str, int | None] = {"max_lanes": 0, "run": run, **query}
        if last is not None:
            parameters |= {"after_revision": last["revision"], "wait_ms": _JOB_MS}
            parameters["run"] = last["run"]["run"] if last["run"] and not last["removing"] else None
        elif seen is not None:
            parameters |= {"after_revision": seen, "wait_ms": _JOB_MS}
        return await backend.show("jobs", name, **parameters)

    return polled(backend, timeout, read_state, lambda job: asyncio.sleep(runs.pause(job["run"])))


def busy_nodes(
    backend: Backend, node_ids: Sequence[int], timeout: float | None
) -> AsyncGenerator[list[Node]]:
    """Poll the nodes, and yield those that still have replicas."""

    async def read_state(_: object) -> list[Node]:
        nodes = [await backend.node(node_id) for node_id in node_ids]
        return [node for node in nodes if node["replicas"]]

    return polled(backend, timeout, read_state, lambda _: asyncio.sleep(DRAIN_SECS))


async def start_trouble(backend: Backend, name: str, slot: int | None, node_id: int) -> str | None:
    """Watch a slot of a service start on a node, or all of its slots if `slot` is None.

    Return None once the replicas have started. Otherwise say which replica fails, or why the
    start is unconfirmed after `START_SECS`.
    """

    async def read_state(_: object) -> ServiceShown:
        return await backend.show("services", name)

    def has_started(replica: ReplicaView) -> bool:
        return replica["state"] == "healthy" and (replica["since_ms_ago"] or 0) >= _STARTED_MS

    states = polled(backend, START_SECS, read_state, lambda _: asyncio.sleep(DRAIN_SECS))
    try:
        async with contextlib.aclosing(states):
            async for service in states:
                replicas = [
                    replica
                    for replica in service["replicas"]
                    if replica["node_id"] == node_id and slot in (None, replica["slot"])
                ]
                for replica in replicas:
                    if replica["restarts"] or replica["state"] in ("unhealthy", "failed"):
                        failure = replica["detail"] or "it has exited"
                        return f"{replica['name']} fails on node {replica['node_name']}: {failure}"
                is_wanted = service["intent"] == "run" and service["wanted"] > (slot or 0)
                if not is_wanted or (replicas and all(map(has_started, replicas))):
                    break
    except Late as late:
        found = cast("ServiceShown | None", late.found)
        reason = found["message"] if found else late.trouble
        return f"{name} has not started within {START_SECS:.0f} s: {reason}"
    return None


async def first(items: AsyncGenerator[_T], is_wanted: Callable[[_T], object]) -> _T:
    """Return the first item that satisfies `is_wanted`, and close the generator."""
    async with contextlib.aclosing(items):
        while not is_wanted(item := await anext(items)):
            pass
    return item
