"""Attached services: handlers of this program under the runner, with a session of the test."""

import asyncio
import threading
from collections.abc import AsyncIterator
from typing import Any

import pytest

from tests.patience import PATIENCE
from tests.unit.replicas.fake_session import Session, replica
from zlayer_native.model.services import Service, to_spec
from zlayer_native.replicas.attached.assignment import Assignment, Handler, StopRequest
from zlayer_native.replicas.attached.attached_driver import AttachedDriver
from zlayer_native.replicas.attached.backoff import Backoff
from zlayer_native.replicas.runner import ServiceRunner


def attached(fence: int, **keys: Any) -> Any:
    return replica(fence, attached=True, **keys)


def serve(assignment: Assignment) -> None:
    assignment.ready()
    assignment.stopping.wait()


async def serve_async(assignment: Assignment) -> None:
    assignment.ready()
    await assignment.stopping.wait_async()


class Program:
    """A runner with handlers, in the background."""

    def __init__(self, **handlers: Handler) -> None:
        self.session = Session()
        self.runner = ServiceRunner(self.session, AttachedDriver(handlers, 1000))
        self.task = asyncio.create_task(self.runner.run())

    def assign(self, *replicas: Any) -> None:
        self.session.assign(*replicas)
        self.runner.wake()

    async def until(self, *states: str) -> list[Any]:
        """Wait until the replicas are in these states, in order of their fences."""
        report = await self.session.until(lambda seen: [seen[f] for f in sorted(seen)] == [*states])
        return sorted(report["replicas"], key=lambda one: one["fence"])

    async def stop(self) -> None:
        self.task.cancel()
        await asyncio.wait({self.task})
        async with asyncio.timeout(PATIENCE):
            await self.runner.stop(0)


@pytest.fixture
async def programs() -> AsyncIterator[list[Program]]:
    running: list[Program] = []
    yield running
    for program in running:
        await program.stop()


async def test_plain_functions_and_coroutines_run_until_they_are_stopped(
    programs: list[Program],
) -> None:
    programs.append(program := Program(web=serve, db=serve_async))
    program.assign(attached(1), attached(2, service="db"))
    await program.until("healthy", "healthy")
    program.assign(attached(2, service="db"))
    await program.until("healthy")
    program.assign()
    await program.until()
    assert not program.runner.has_replicas


async def test_a_handler_gets_its_assignment_and_is_healthy_once_it_calls_ready(
    programs: list[Program],
) -> None:
    given: list[Assignment] = []
    may_go_on = threading.Event()

    def run(assignment: Assignment) -> None:
        given.append(assignment)
        assert may_go_on.wait(PATIENCE)
        serve(assignment)

    programs.append(program := Program(web=run))
    program.assign(attached(7, ports={"http": "auto"}, env={"A": "b"}))
    (found,) = await program.until("starting")
    assert found["detail"] == "has not called ready() yet"
    may_go_on.set()
    (found,) = await program.until("healthy")
    assert found["detail"] == ""
    (one,) = given
    assert (one.service, one.slot, one.version, one.fence) == ("web", 0, 1, 7)
    assert one.ports == {"http": 21_007}
    known = {"A": "b", "PORT_HTTP": "21007", "ZLAYER_FENCE": "7", "ZLAYER_NODE_ID": "1000"}
    assert known.items() <= one.env.items()


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_handler_error_is_reported_and_the_handler_is_called_again(
    programs: list[Program], is_async: bool
) -> None:
    calls: list[Assignment] = []

    def fail_first(assignment: Assignment) -> None:
        calls.append(assignment)
        if len(calls) == 1:
            assignment.ready()
            raise LookupError("no model")

    def run(assignment: Assignment) -> None:
        fail_first(assignment)
        serve(assignment)

    async def run_async(assignment: Assignment) -> None:
        fail_first(assignment)
        await serve_async(assignment)

    programs.append(program := Program(web=run_async if is_async else run))
    reports = program.session.reports
    program.assign(attached(1, restart={"delay": "10ms"}))
    await program.session.until(
        lambda states: states == {1: "healthy"} and reports[-1]["replicas"][0]["restarts"] == 1
    )
    details = [one["detail"] for report in reports for one in report["replicas"]]
    assert "LookupError: no model" in details
    assert calls[0].fence == calls[1].fence


async def test_a_return_ends_a_replica_that_is_not_restarted(programs: list[Program]) -> None:
    programs.append(program := Program(web=lambda _: None, db=lambda _: 1 / 0))
    program.assign(
        attached(1, restart={"on": "failure"}), attached(2, service="db", restart={"on": "never"})
    )
    returned, failed = await program.until("ended", "ended")
    assert returned["detail"] == "the handler returned"
    assert failed["detail"] == "ZeroDivisionError: division by zero"


async def test_a_service_without_a_handler_ends_at_once(programs: list[Program]) -> None:
    programs.append(program := Program(web=serve))
    program.assign(attached(1, service="db"))
    (found,) = await program.until("ended")
    assert found["detail"] == "this program has no handler for db"


async def test_a_coroutine_that_does_not_return_is_cancelled(programs: list[Program]) -> None:
    async def run(assignment: Assignment) -> None:
        assignment.ready()
        await asyncio.Event().wait()

    programs.append(program := Program(web=run))
    program.assign(attached(1, stop={"timeout": "10ms"}))
    await program.until("healthy")
    program.assign()
    await program.until()


async def test_a_thread_that_does_not_return_is_reported(programs: list[Program]) -> None:
    may_end = threading.Event()

    def run(assignment: Assignment) -> None:
        assignment.ready()
        assert may_end.wait(PATIENCE)

    programs.append(program := Program(web=run))
    program.assign(attached(1, stop={"timeout": "10ms"}))
    await program.until("healthy")
    program.assign()
    late = "the handler is still running 0.01 s after the stop request: a thread"
    reports = program.session.reports
    await program.session.until(lambda _: reports[-1]["replicas"][0]["detail"].startswith(late))
    assert reports[-1]["replicas"][0]["state"] == "stopping"
    await program.stop()
    assert program.runner.has_replicas, "a goodbye would be a lie"
    may_end.set()


async def test_a_fenced_replica_does_not_outlive_the_lease(programs: list[Program]) -> None:
    programs.append(program := Program(web=serve))
    program.session.lease_ms = 0
    program.assign(attached(1, disconnect={"stop_on_worker_after": "10ms"}))
    (found,) = await program.until("starting")
    assert found["detail"] == "the worker has no valid lease from the servers"
    program.session.lease_ms = 1_000
    await program.until("healthy")
    program.session.lease_ms = 0
    (found,) = await program.until("ended")
    assert found["detail"] == "stopped: the worker's lease has ended"


async def test_an_attached_replica_has_no_log_of_its_own(programs: list[Program]) -> None:
    programs.append(program := Program(web=serve))
    asked: Any = {"id": 3, "service": "web", "slot": 0, "fence": 1, "cursor": 0}
    await program.runner.send_logs(asked)
    ((answer, _),) = program.session.logs
    assert answer["id"] == 3
    assert answer["error"] == "an attached replica writes where its program does"


async def test_a_stop_request_reaches_threads_and_every_event_loop() -> None:
    request = StopRequest()
    assert not request.wait(0)
    assert not await request.wait_async(0)
    # A plain function may run a loop of its own.
    other = asyncio.create_task(asyncio.to_thread(lambda: asyncio.run(request.wait_async())))
    thread = asyncio.create_task(asyncio.to_thread(request.wait))
    here = asyncio.create_task(request.wait_async())
    await asyncio.sleep(0)
    request.make()
    async with asyncio.timeout(PATIENCE):
        assert await asyncio.gather(other, thread, here) == [True, True, True]
    assert await request.wait_async()


def test_delays_grow_to_a_limit_and_start_over_after_a_good_run() -> None:
    declared = {"delay": "1s", "max_delay": "5s", "jitter": 0.5, "reset_after": "1m", "give_up": 4}
    spec: Any = to_spec(Service(name="web", attached=True, restart=declared))
    backoff = Backoff(spec["restart"], draw=lambda: 0.5)
    assert [backoff.next_secs(1, has_failed=True) for _ in range(5)] == [1, 2, 4, 5, None]
    assert backoff.next_secs(60, has_failed=False) == 1
    low = Backoff(spec["restart"], draw=lambda: 0.0)
    assert low.next_secs(1, has_failed=True) == 0.5


@pytest.mark.parametrize("is_shutdown", [False, True])
async def test_a_replica_is_reported_as_stopping_for_its_delay_before_it_is_told(
    programs: list[Program], is_shutdown: bool
) -> None:
    loop, told = asyncio.get_running_loop(), []

    async def web(assignment: Assignment) -> None:
        await serve_async(assignment)
        told.append((loop.time(), program.session.reports[-1]["replicas"][0]["state"]))

    programs.append(program := Program(web=web))
    program.session.stop_delays = {1: 300}
    program.assign(attached(1))
    await program.until("healthy")
    began = loop.time()
    if is_shutdown:
        program.task.cancel()
        await program.runner.stop(0.01)
    else:
        program.assign()
        await program.until()
    ((when, reported),) = told
    assert when - began >= 0.29
    assert reported == "stopping"
