"""The agent: one run of a worker, from enrolment until it leaves the cluster.

    Enroller ──> Identity ──> session (Rust: dials, heartbeats, reconnects by itself)
                              ├── SessionMonitor   what the session tells
                              ├── CertificateRenewer   a new certificate, in time
                              ├── ResourceSampler    cpu, memory, disk
                              └── ServiceRunner      what the cluster assigns, with a driver

Runs on any event loop. Heartbeats are sent by Rust: a blocked loop delays log lines, resource
samples and renewals, and no heartbeat.
"""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from random import SystemRandom
from typing import Protocol, cast

from zlayer_native._bridge.session import Session
from zlayer_native._bridge.version import BUILD
from zlayer_native.enrollment import profile as machine
from zlayer_native.enrollment.enroll_subprocess import FailureCallback
from zlayer_native.enrollment.enroller import Enroller, LoadIdentity, Membership
from zlayer_native.enrollment.instance_lock import InstanceLock
from zlayer_native.enrollment.registrar import Registrar, SubprocessRegistrar
from zlayer_native.enrollment.renewal import CertificateRenewer, Timing
from zlayer_native.enrollment.server_list import ServerList
from zlayer_native.enrollment.settings import EnrollmentSettings
from zlayer_native.errors import (
    ForkedProcess,
    IdentityInUse,
    WorkerRemoved,
    ZLayerError,
)
from zlayer_native.identity.store import Identity, IdentityStore
from zlayer_native.model.generated.session import (
    LogsAnswer,
    NodeReport,
    Plan,
    SessionEvent,
    SessionOptions,
    SessionState,
    StreamAsked,
    UsageOptions,
)
from zlayer_native.node.worker.guard_folder import GuardFolder
from zlayer_native.node.worker.resources import ResourceSampler, ResourceUsage
from zlayer_native.node.worker.session_lifetime import SessionLifetime
from zlayer_native.node.worker.session_monitor import SessionMonitor
from zlayer_native.node.worker.state import Phase, WorkerState
from zlayer_native.replicas.attached.attached_driver import AttachedDriver
from zlayer_native.replicas.containers.support import find_support, keep_testing
from zlayer_native.replicas.isolation.bulkhead import end_threads
from zlayer_native.replicas.network.support import NetworkOffer, find_offer
from zlayer_native.replicas.process_runner import process_runner
from zlayer_native.replicas.runner import ServiceRunner
from zlayer_native.replicas.settings import ServiceSettings, runnable
from zlayer_native.system.log import get_logger
from zlayer_native.system.machine.gpus import FoundGpus, find_gpus
from zlayer_native.system.supervision import start
lazy from zlayer_native._bridge.client import Client
lazy from zlayer_native.library.access import ClusterAccess
lazy from zlayer_native.model.generated.inventory import ContainerSupport

#: Time limit of one renewal call, in seconds. Later retries are scheduled separately.
_RENEW_SECS = 60.0
#: Seconds to wait for the acknowledgement of a leave message while the session is disconnected.
_LEAVE_DISCONNECTED_SECS = 1.0

#: Phase after an error that ended the membership.
_PHASES: dict[type | None, Phase] = {WorkerRemoved: Phase.REMOVED, IdentityInUse: Phase.REFUSED}

_log = get_logger("zlayer_native.worker.agent")


@dataclass(frozen=True, kw_only=True)
class Settings(EnrollmentSettings):
    """Settings of one worker.

    Attributes:
        is_host_name: whether `name` was derived from the host name; such a name never renames the
            node.
        labels: requested at enrolment, and again whenever the configured labels change.
        leave_secs: how long to wait for the cluster to acknowledge the departure.
        services: how this worker runs services; None runs none.
    """

    is_host_name: bool = False
    labels: Mapping[str, str] = field(default_factory=dict)
    leave_secs: float = 5.0
    services: ServiceSettings | None = None


class SessionLike(Protocol):
    """The part of `zlayer_native._bridge.session.Session` that the agent uses."""

    def state(self) -> SessionState: ...  # noqa: D102 - see Session
    def set_resources(  # noqa: D102
        self, cpu_millicores: int, memory_bytes: int, disk_bytes: int, disk_free_bytes: int
    ) -> None: ...
    def set_identity(self, certificate_pem: str, key_pem: str, ca_pem: str) -> None: ...  # noqa: D102
    def set_containers(self, support: ContainerSupport) -> None: ...  # noqa: D102
    def set_replicas(self, report: NodeReport) -> None: ...  # noqa: D102
    def plan(self, running: Sequence[int]) -> Plan | None: ...  # noqa: D102
    def send_logs(self, answer: LogsAnswer, data: bytes) -> None: ...  # noqa: D102
    def open_stream(self, asked: StreamAsked) -> int: ...  # noqa: D102
    async def next_event(self) -> SessionEvent: ...  # noqa: D102
    async def leave(self, timeout: float = 5.0) -> bool: ...  # noqa: D102
    def leave_blocking(self, timeout: float = 5.0) -> bool: ...  # noqa: D102
    def stop(self) -> None: ...  # noqa: D102
    def client(self) -> Client: ...  # noqa: D102
    async def thread_answers(self) -> None: ...  # noqa: D102


class Agent:
    """One run of one worker. Cancel `run` to leave.

    Args:
        settings: what to run.
        registrar: calls the Enrollment service; None uses subprocesses.
        start_session: starts a session from its options.
        timing: clocks and randomness.
        on_wait: called with the error of every failed round of enrolment.
        on_change: called after enrolment, and whenever the session's state changes.
        load_identity: passed to the `Enroller` as `load`.
    """

    def __init__(
        self,
        settings: Settings,
        *,
        registrar: Registrar | None = None,
        start_session: Callable[[SessionOptions], SessionLike] = Session.start,
        timing: Timing | None = None,
        on_wait: FailureCallback = lambda _: None,
        on_change: Callable[[], None] = lambda: None,
        load_identity: LoadIdentity | None = None,
    ) -> None:
        self._settings = replace(settings, services=runnable(settings.services))
        self._timing = timing or Timing()
        self._start_session = start_session
        self._store = IdentityStore(settings.identity_dir)
        self._server_list = ServerList(settings.identity_dir)
        self._enroller = Enroller(
            self._store,
            registrar or SubprocessRegistrar(settings.servers, settings.identity_dir),
            settings.token,
            machine.describe(settings.name, settings.labels, settings.data_dir),
            secs=settings.enrol_secs,
            on_wait=on_wait,
            load=load_identity,
        )
        self._renewer = CertificateRenewer(self._renew, self._use_identity, self._timing)
        self._monitor = SessionMonitor(
            settings.identity_dir,
            on_change,
            self._server_list.save,
            self._wake_runner,
            self._pass_request_to_runner,
            self._renewer.hurry,
        )
        self._guard_folder = GuardFolder(settings.data_dir)
        self._runner: ServiceRunner | None = None
        self._gpus = FoundGpus()
        self._containers: ContainerSupport | None = "no_crun"
        self._network = NetworkOffer()
        self._keeps_replicas = False
        self._has_crashed = False
        self._skips_handover = False
        self._on_change = on_change
        self._session: SessionLike | None = None
        self._lifetime: SessionLifetime | None = None
        self._left_by_thread = False
        self.member: Membership | None = None
        self.enrolled = asyncio.Event()
        self.error: Exception | None = None

    @property
    def is_connected(self) -> asyncio.Event:
        """Event that is set while the session is connected."""
        return self._monitor.is_connected

    async def run(self) -> None:
        """Enrol, keep the session until cancelled, then leave.

        Raises:
            ZLayerError: the machine was not admitted, or was removed; see `Enroller.ensure_member`,
                `SessionMonitor.run` and `CertificateRenewer.run`.
        """
        try:
            await self._run_session()
        except ForkedProcess:
            return  # A forked child is unwinding; the parent's worker keeps running.
        except Exception as error:
            if self._left_by_thread:  # `leave_blocking` ended the session on purpose.
                return
            self.error = error
            if self.enrolled.is_set():
                _log.error("this worker is no longer a member", why=str(error))
            raise

    async def _run_session(self) -> None:
        lock = InstanceLock(self._settings.identity_dir)
        async with contextlib.AsyncExitStack() as exits:
            exits.callback(lock.release)
            exits.callback(self._guard_folder.release)
            if self._settings.services is not None:
                exits.push_async_callback(end_threads)
            if self._uses_guard and not self._guard_folder.claim():
                self._settings = replace(self._settings, services=None)
            self.member = await self._enrol_and_test_containers()
            if self._uses_guard and self.member.is_new:
                await self._guard_folder.end_former_replicas()
            identity = self.member.identity
            sampler = ResourceSampler(self._settings.data_dir)
            usage = sampler.sample()
            if self._settings.services is not None:
                self._gpus = await find_gpus()
                await self._find_network(identity.node_id, self._settings.services)
            session = self._session = self._start_session(self._options(identity, usage))
            exits.callback(session.stop)
            lifetime = self._lifetime = SessionLifetime(identity.node_id, session)
            try:
                self.enrolled.set()
                self._on_change()
                async with asyncio.TaskGroup() as group:
                    group.create_task(self._monitor.run(session))
                    group.create_task(self._monitor.report_disconnection(session))
                    group.create_task(self._renewer.run(identity))
                    group.create_task(sampler.report(session))
                    group.create_task(self._update_node(identity))
                    group.create_task(lifetime.keep_values())
                    if self._containers is None:
                        folder = self._guard_folder.path.parent
                        group.create_task(keep_testing(folder, session.set_containers))
                    if (services := self._settings.services) is not None:
                        self._runner = self._new_runner(session, identity.node_id, services)
                        group.create_task(self._runner.run())
            except BaseExceptionGroup as errors:
                self._has_crashed = self._is_crash(_first_error(errors), session)
                raise _first_error(errors) from None
            finally:
                await self._stop_services(session)
                await self._leave(session)

    def _is_crash(self, error: BaseException, session: SessionLike) -> bool:
        """Whether to treat an error like a kill, and leave the replicas to the next process."""
        is_expected = isinstance(error, WorkerRemoved | IdentityInUse | ForkedProcess)
        return self._uses_guard and not (
            is_expected or self._left_by_thread or _is_refused(session)
        )

    async def _enrol_and_test_containers(self) -> Membership:
        """Enrol, and test container support concurrently so that the test adds no time."""
        if not self._uses_guard:
            return await self._enroller.ensure_member(self._timing.now())
        test = start(find_support(self._guard_folder.path.parent))
        try:
            member = await self._enroller.ensure_member(self._timing.now())
            self._containers = await test
        finally:
            if test.cancel():
                await asyncio.wait([test])
        return member

    async def _find_network(self, node_id: int, services: ServiceSettings) -> None:
        if self._uses_guard:
            self._network = await find_offer(self._guard_folder.path, node_id, services.network)

    @property
    def _uses_guard(self) -> bool:
        services = self._settings.services
        return services is not None and not services.handlers

    def _new_runner(
        self, session: SessionLike, node_id: int, services: ServiceSettings
    ) -> ServiceRunner:
        if services.handlers:
            return ServiceRunner(session, AttachedDriver(services.handlers, node_id, self._gpus))
        folder, data_dir = self._guard_folder.path, self._settings.data_dir.absolute()
        return process_runner(
            session,
            folder,
            node_id,
            self._gpus,
            data_dir=data_dir,
            services=services,
            tunnel_key=self._network.private_key,
        )

    def _wake_runner(self) -> None:
        if self._runner is not None:
            self._runner.wake()

    def _pass_request_to_runner(self, request: SessionEvent) -> None:
        if self._runner is not None:
            self._runner.take(request)

    def keep_replicas(self) -> None:
        """Keep the replicas running when this worker stops, for a process that follows soon.

        No leave message is sent: the node is briefly disconnected, and the next process adopts its
        replicas.
        """
        self._keeps_replicas = True

    def hurry(self) -> None:
        """Stop the replicas immediately at shutdown, without waiting for them to be moved."""
        self._skips_handover = True

    async def _stop_services(self, session: SessionLike) -> None:
        services = self._settings.services
        self._keeps_replicas |= self._has_crashed
        if self._runner is None or services is None:
            return
        # A removed node's replicas are no longer wanted, so there is no handover to wait for.
        secs = 0.0 if self._skips_handover or _is_refused(session) else services.stop_secs
        try:
            if self._has_crashed:
                _log.warning("this worker has failed; its replicas keep running")
            elif self._keeps_replicas:
                await self._runner.announce_restart()
            else:
                await self._runner.stop(secs)
                # A leave message would make the cluster believe that the remaining replicas have
                # stopped.
                self._keeps_replicas = self._runner.has_replicas
        finally:
            await self._runner.close()

    def _options(self, identity: Identity, usage: ResourceUsage) -> SessionOptions:
        services = self._settings.services
        return {
            "cluster_id": identity.cluster_id,
            "servers": list(self._settings.servers),
            "learned": self._server_list.read(),
            "node_id": identity.node_id,
            "certificate_pem": identity.cert_pem,
            "key_pem": identity.key_pem,
            "ca_pem": identity.ca_pem,
            "incarnation": SystemRandom().getrandbits(63) | 1,
            "version": BUILD,
            "machine": machine.machine_fingerprint(self._settings.identity_dir),
            "usage": cast("UsageOptions", asdict(usage)),
            "inventory": None
            if services is None
            else machine.inventory(
                services.ports,
                self._gpus,
                services.handlers,
                address=services.advertise,
                containers=self._containers or "failed",
                gpu_model=self._gpus.model,
                network=self._network.announced,
            ),
        }

    async def _renew(self) -> Identity:
        return await self._enroller.renew(_RENEW_SECS)

    async def _update_node(self, identity: Identity) -> None:
        """Once connected, request the currently configured name and labels."""
        await self._monitor.is_connected.wait()
        labels = await self._enroller.change_labels(identity)
        if labels is not None and self.member is not None:
            self.member = Membership(self.member.identity, labels)
            self._on_change()
        if self._settings.name is None or self._settings.is_host_name:
            self._enroller.note_name(identity)
        else:
            await self._enroller.change_name(identity)

    def _use_identity(self, identity: Identity) -> None:
        """Pass a new certificate to the session, which stays connected."""
        if self._session is not None:
            self._session.set_identity(identity.cert_pem, identity.key_pem, identity.ca_pem)
        if self.member is not None:
            self.member = Membership(identity, self.member.labels)

    async def _leave(self, session: SessionLike) -> None:
        # Do not announce the departure if the server has refused this worker. Either the node was
        # removed, or another process has taken over its identity, and leaving would end the session
        # of that process.
        if not self._left_by_thread and not _is_refused(session) and not self._keeps_replicas:
            _log_departure(await session.leave(self._leave_secs(session)))

    def leave_blocking(self, secs: float) -> None:
        """Leave the cluster from another thread. The caller must then cancel `run`.

        This works even if the event loop has ended.

        Args:
            secs: maximum wait for the acknowledgement.
        """
        session = self._session
        if session is not None and self.error is None and not self._left_by_thread:
            self._left_by_thread = True
            _log_departure(session.leave_blocking(min(secs, self._leave_secs(session))))

    def _leave_secs(self, session: SessionLike) -> float:
        is_connected = session.state()["state"] == Phase.CONNECTED.value
        return self._settings.leave_secs if is_connected else _LEAVE_DISCONNECTED_SECS

    def access(self, timeout: float | None = None) -> ClusterAccess:
        """Return locks, values and nodes for the running loop, on the session's connection.

        Args:
            timeout: limit of each request in seconds; None for the defaults.

        Raises:
            ZLayerError: the worker has no session.
        """
        session, member, lifetime = self._session, self.member, self._lifetime
        if session is None or member is None or lifetime is None:
            raise ZLayerError("the worker has not enrolled yet")
        node_id = member.identity.node_id
        core = session.client()
        core = core if timeout is None else core.with_timeout(timeout)
        return ClusterAccess(core, node_id, lifetime.get())

    async def core_answers(self) -> None:
        """Wait until the session's thread responds. Returns immediately before enrolment."""
        if self._session is not None:
            await self._session.thread_answers()

    def state(self) -> WorkerState:
        """Return the current state. Thread-safe."""
        member, session = self.member, self._session
        error = None if self.error is None else str(self.error)
        ended = _PHASES.get(type(self.error), Phase.STOPPED)
        if member is None or session is None:
            phase = Phase.ENROLLING if self.error is None else ended
            return WorkerState(phase=phase, last_error=error)
        view = session.state()
        phase = Phase(view["state"]) if self.error is None else ended
        return WorkerState(
            phase=phase,
            node_id=member.identity.node_id,
            server=view["server"],
            is_draining=view["draining"],
            ttl_ms=view["ttl_ms"] or None,
            next_beat_in_ms=view["next_beat_in_ms"],
            lease_left_ms=None if phase == Phase.STOPPED else view["lease_remaining_ms"],
            beats=view["beats"],
            acks=view["acks"],
            reconnects=view["reconnects"],
            certificate_not_after=member.identity.not_after,
            last_error=error or view["last_error"],
        )


def _log_departure(is_acknowledged: bool) -> None:
    _log.info(
        "left" if is_acknowledged else "stopped; the cluster may not know that this worker has left"
    )


def _is_refused(session: SessionLike) -> bool:
    """Whether the cluster rejects this worker: it was removed, or its identity is in use."""
    return session.state()["state"] in (Phase.REMOVED.value, Phase.REFUSED.value)


def _first_error(errors: BaseExceptionGroup) -> BaseException:
    """Return the error that ended a task group; the other tasks were only cancelled."""
    first = errors.exceptions[0]
    return _first_error(first) if isinstance(first, BaseExceptionGroup) else first
