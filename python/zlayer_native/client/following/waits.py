"""Waits that survive a leader election. Each yields the states that it reads."""

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from typing import Any, cast

from zlayer_native.client.following.read_backend import (
    RETRY_SECS,
    Backend,
    TransientErrors,
    find_service,
)
from zlayer_native.errors import ZLayerError
from zlayer_native.model.jobs import runs
from zlayer_native.model.services import rollout
from zlayer_native.system.supervision import start
lazy from zlayer_native.client.generated.documents import JobShown, Node, ReplicaView, ServiceShown

#: Long-poll timeout for a job. It is short because a run's reason can change without a new
#: revision.
_JOB_MS = 2000
#: Seconds between two checks of a drain. A replica takes longer than that to move.
DRAIN_SECS = 0.2
#: Seconds for which the start of a moved replica is watched.
START_SECS = 300.0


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


async def polled[T](
    backend: Backend,
    timeout: float | None,
    poll: Callable[[T | None], Awaitable[T]],
    pause: Callable[[T], Awaitable[None]],
) -> AsyncGenerator[T]:
    """Call `poll` with its previous result and yield each new one; raise `Late` on timeout."""
    deadline = time.monotonic() + (math.inf if timeout is None else timeout)
    trouble = TransientErrors(backend.note)
    state = None
    least = backend.least_secs

    def limit(least: float) -> asyncio.Timeout:
        remaining = max(deadline - time.monotonic(), least)
        return asyncio.timeout(None if remaining == math.inf else remaining)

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
            async with asyncio.timeout(0 if watching[0].done() else most - least):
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


async def start_failure(backend: Backend, name: str, slot: int | None, node_id: int) -> str | None:
    """Wait for the leader's verdict on a slot's replica on a node, or on all if `slot` is None.

    Return None once the replicas have passed, or if there is no such service. Otherwise say which
    replica fails, or why there is no verdict after `START_SECS`.
    """
    states = polled(
        backend,
        START_SECS,
        lambda _: find_service(backend, name),
        lambda _: asyncio.sleep(DRAIN_SECS),
    )
    try:
        async with contextlib.aclosing(states):
            async for service in states:
                if not service or service["intent"] != "run" or service["wanted"] <= (slot or 0):
                    break
                replicas = [
                    replica
                    for replica in service["replicas"]
                    if replica["node_id"] == node_id and slot in (None, replica["slot"])
                ]
                for replica in replicas:
                    if _trial(replica) == "failed":
                        failure = replica["detail"] or "it has exited"
                        return f"{replica['name']} fails on node {replica['node_name']}: {failure}"
                if {*map(_trial, replicas)} == {"passed"}:
                    break
    except Late as late:
        found = cast("ServiceShown | None", late.found)
        reason = found["message"] if found else late.trouble
        return f"{name} has not started within {START_SECS:.0f} s: {reason}"
    return None


def _trial(replica: ReplicaView) -> str:
    """Return the leader's verdict on a replica. A leader of 0.6.0 gives none."""
    return replica.get("trial") or ("passed" if replica["state"] == "healthy" else "pending")


async def first[T](items: AsyncGenerator[T], is_wanted: Callable[[T], object]) -> T:
    """Return the first item that satisfies `is_wanted`, and close the generator."""
    async with contextlib.aclosing(items):
        while not is_wanted(item := await anext(items)):
            pass
    return item
