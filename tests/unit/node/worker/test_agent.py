"""The agent with a fake session and a fake registrar."""

import asyncio
import threading
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from tests.unit.node.worker.fakes import Clock, FakeRegistrar, FakeSession, Issuer
from tests.unit.replicas.fake_session import replica
from zlayer_native.enrollment.instance_lock import InstanceLock
from zlayer_native.enrollment.renewal import Timing
from zlayer_native.enrollment.token_source import TokenSource
from zlayer_native.errors import (
    CoreError,
    CoreStopped,
    EnrollmentError,
    IdentityError,
    IdentityInUse,
    WorkerRemoved,
    ZLayerError,
)
from zlayer_native.identity.store import Identity, IdentityStore
from zlayer_native.node.worker.agent import Agent, Settings
from zlayer_native.node.worker.state import Phase
from zlayer_native.replicas.attached.assignment import Assignment
from zlayer_native.replicas.settings import ServiceSettings


@pytest.fixture(scope="module")
def issuer(tmp_path_factory: pytest.TempPathFactory) -> Issuer:
    return Issuer(tmp_path_factory.mktemp("agent"))


class Running:
    """An agent that runs in a task."""

    def __init__(
        self,
        root: Path,
        *answers: Identity | ZLayerError,
        timing: Timing | None = None,
        services: ServiceSettings | None = None,
        labels: dict[str, str] | None = None,
    ) -> None:
        self.settings = Settings(
            servers=("a:1", "b:1"),
            identity_dir=root / "identity",
            data_dir=root,
            name="w1",
            labels=labels or {"zone": "a"},
            token=TokenSource(line="token"),
            services=services,
        )
        self.registrar = FakeRegistrar(IdentityStore(root / "identity"), *answers)
        self.sessions: list[FakeSession] = []
        self.changes: list[Phase] = []
        self.changed = asyncio.Event()
        self.agent = Agent(
            self.settings,
            registrar=self.registrar,
            start_session=self._start_session,
            timing=timing,
            on_change=self._note_change,
        )
        self.task = asyncio.create_task(self.agent.run())

    def _note_change(self) -> None:
        self.changes.append(self.agent.state().phase)
        self.changed.set()

    def _start_session(self, options: dict[str, Any]) -> FakeSession:
        self.sessions.append(FakeSession(options))
        return self.sessions[-1]

    @property
    def session(self) -> FakeSession:
        return self.sessions[0]

    async def connected(self) -> FakeSession:
        await self.agent.enrolled.wait()
        self.session.emit(type="connected", server="a:1")
        await self.agent.is_connected.wait()
        return self.session

    async def cancelled(self) -> None:
        self.task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await self.task


@pytest.fixture
async def running(tmp_path: Path, issuer: Issuer) -> AsyncIterator[Running]:
    agent = Running(tmp_path, issuer.identity())
    yield agent
    agent.task.cancel()
    await asyncio.gather(agent.task, return_exceptions=True)


async def test_the_agent_enrols_starts_a_session_and_reports(running: Running):
    session = await running.connected()
    member = running.agent.member
    assert member is not None
    assert session.options["node_id"] == member.identity.node_id == 1000
    assert session.options["cluster_id"] == member.identity.cluster_id
    assert session.options["servers"] == ["a:1", "b:1"]
    assert session.options["certificate_pem"] == member.identity.cert_pem
    assert 0 < session.options["incarnation"] < 2**63
    assert member.labels == {"zone": "a"}
    assert session.options["usage"]["memory_bytes"] > 0
    assert running.changes == [Phase.CONNECTING, Phase.CONNECTED]


async def test_other_labels_are_asked_for_once_a_server_answers(tmp_path: Path, issuer: Issuer):
    first = Running(tmp_path, issuer.identity())
    await first.connected()
    await first.cancelled()
    again = Running(tmp_path, labels={"zone": "b"})
    await again.agent.enrolled.wait()
    assert again.agent.member is not None
    assert (again.agent.member.labels, again.registrar.changes) == ({"zone": "a"}, [])
    await again.connected()
    while again.agent.member.labels != {"zone": "b"}:
        again.changed.clear()
        await again.changed.wait()
    assert first.registrar.changes == []
    await again.cancelled()


async def test_learned_servers_are_kept_for_the_next_start(running: Running, tmp_path: Path):
    session = await running.connected()
    assert session.options["learned"] == []
    session.emit(type="servers", servers=["b:1", "c:1"])
    running.changed.clear()
    session.emit(type="disconnected", why="no answer")
    await running.changed.wait()
    await running.cancelled()
    again = Running(tmp_path)
    await again.agent.enrolled.wait()
    assert again.session.options["servers"] == ["a:1", "b:1"]
    assert again.session.options["learned"] == ["b:1", "c:1"]
    await again.cancelled()


async def test_the_agents_state_reflects_its_session(running: Running):
    await running.connected()
    state = running.agent.state()
    assert state.phase is Phase.CONNECTED
    assert (state.node_id, state.server, state.ttl_ms) == (1000, "a:1", 10_000)
    assert (state.beats, state.acks, state.reconnects) == (3, 2, 1)
    assert state.certificate_not_after is not None
    await running.cancelled()
    assert running.agent.state().phase is Phase.STOPPED
    assert running.agent.state().lease_left_ms is None


async def test_cancelling_the_agent_leaves_the_cluster(running: Running):
    session = await running.connected()
    await running.cancelled()
    assert session.goodbyes == [5.0]
    assert session.is_stopped
    InstanceLock(running.settings.identity_dir).release()


async def test_the_session_ends_even_if_stopping_the_services_is_cancelled(running: Running):
    session = await running.connected()

    async def cancelled(_session):
        raise asyncio.CancelledError

    running.agent._stop_services = cancelled
    await running.cancelled()
    assert session.is_stopped
    assert session.goodbyes == []  # Its replicas may still run.


async def test_the_goodbye_timeout_is_short_without_a_connection(running: Running):
    await running.agent.enrolled.wait()
    await running.cancelled()
    assert running.session.goodbyes == [1.0]


@pytest.mark.parametrize("returns", [True, False])
async def test_the_goodbye_comes_after_the_last_handler_or_not_at_all(
    tmp_path: Path, issuer: Issuer, returns: bool
):
    called, may_end = threading.Event(), threading.Event()

    def run(replica: Assignment) -> None:
        called.set()
        assert (replica.stopping if returns else may_end).wait(60)

    services = ServiceSettings(ports=(20_000, 20_009), stop_secs=0.0, handlers={"web": run})
    running = Running(tmp_path, issuer.identity(), services=services)
    session = await running.connected()
    assert session.options["inventory"]["attached"] == ["web"]
    session.assigned = [replica(1, attached=True, stop={"timeout": "1m" if returns else "10ms"})]
    session.emit(type="assignments", revision=1)
    assert await asyncio.to_thread(called.wait, 60)
    await running.cancelled()
    # A handler that runs on would be taken for ended.
    assert session.goodbyes == ([5.0] if returns else [])
    assert session.reports[-1]["replicas"][0]["state"] == ("ended" if returns else "stopping")
    may_end.set()


async def test_cancelling_during_enrolment_leaves_nothing_behind(tmp_path: Path, issuer: Issuer):
    running = Running(tmp_path)
    entering = asyncio.Event()

    async def enrol(*_: Any) -> dict[str, str]:
        entering.set()
        await asyncio.Event().wait()
        raise AssertionError

    running.registrar.enrol = enrol  # type: ignore[method-assign]
    await entering.wait()
    assert running.agent.state().phase is Phase.ENROLLING
    await running.cancelled()
    assert running.sessions == []
    InstanceLock(running.settings.identity_dir).release()


async def test_a_removed_node_ends_without_a_goodbye(running: Running):
    session = await running.connected()
    session.emit(type="refused", why="the node was removed", removed=True)
    with pytest.raises(WorkerRemoved, match=f"move {running.settings.identity_dir}"):
        await running.task
    assert session.goodbyes == []
    assert session.is_stopped
    assert running.agent.state().phase is Phase.REMOVED
    assert "was removed" in str(running.agent.state().last_error)
    assert IdentityStore(running.settings.identity_dir).load() is not None


async def test_a_session_that_a_copy_took_over_ends_it_and_says_no_goodbye(running: Running):
    session = await running.connected()
    session.emit(type="refused", why="another session took over", removed=False, superseded=True)
    with pytest.raises(IdentityInUse, match=f"{running.settings.identity_dir}.*data folder aside"):
        await running.task
    assert session.goodbyes == []
    assert session.is_stopped
    state = running.agent.state()
    assert state.phase is Phase.REFUSED
    assert "another process has the identity" in str(state.last_error)


async def test_a_session_that_ends_by_itself_ends_the_agent(running: Running):
    (await running.connected()).end()
    with pytest.raises(CoreStopped):
        await running.task
    assert running.agent.state().phase is Phase.STOPPED


async def test_a_refused_enrolment_is_raised(tmp_path: Path):
    running = Running(tmp_path, EnrollmentError("no uses left", code="RESOURCE_EXHAUSTED"))
    with pytest.raises(EnrollmentError, match="no uses left"):
        await running.task
    assert running.sessions == []
    assert running.agent.state().phase is Phase.STOPPED
    assert running.agent.state().last_error == "no uses left"


async def test_a_session_that_can_t_start_is_raised(tmp_path: Path, issuer: Issuer):
    running = Running(tmp_path, issuer.identity())

    def start(_: dict[str, Any]) -> FakeSession:
        raise CoreError("bad option")

    running.agent._start_session = start
    with pytest.raises(CoreError, match="bad option"):
        await running.task
    InstanceLock(running.settings.identity_dir).release()


async def test_a_folder_that_another_worker_has_is_not_touched(tmp_path: Path, issuer: Issuer):
    lock = InstanceLock(tmp_path / "identity")
    try:
        running = Running(tmp_path, issuer.identity())
        with pytest.raises(IdentityError, match="another Worker"):
            await running.task
        assert running.registrar.asked == []
    finally:
        lock.release()


async def test_a_new_certificate_goes_to_the_session_that_stands(tmp_path: Path, issuer: Issuer):
    first, second = issuer.identity(), issuer.identity(timedelta(days=5))
    clock = Clock(now=datetime.now(UTC))
    clock.stop_after = clock.at + timedelta(days=1)
    running = Running(tmp_path, first, second, timing=clock.timing)
    session = await running.connected()
    await session.renewed.wait()
    assert session.identities == [second.cert_pem]
    assert len(running.sessions) == 1
    assert running.agent.member is not None
    assert running.agent.member.identity == second
    assert running.agent.member.labels == {"zone": "a"}
    running.task.cancel()
    await asyncio.gather(running.task, return_exceptions=True)


async def test_a_renewal_that_learns_of_the_removal_ends_it_too(tmp_path: Path, issuer: Issuer):
    clock = Clock(now=datetime.now(UTC))
    gone = WorkerRemoved("a:1: this node was removed from the cluster")
    running = Running(tmp_path, issuer.identity(), gone, timing=clock.timing)
    with pytest.raises(WorkerRemoved):
        await running.task
    assert running.session.is_stopped
    assert running.agent.state().phase is Phase.REMOVED


async def test_leaving_from_another_thread_is_not_an_error(running: Running):
    session = await running.connected()
    await asyncio.to_thread(running.agent.leave_blocking, 2.0)
    session.end()  # As the real one does then.
    await running.task
    assert session.goodbyes == [2.0]
    assert session.is_stopped
    assert running.agent.error is None
