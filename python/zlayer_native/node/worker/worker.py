"""`Worker`: makes any Python process a member of a cluster."""

import asyncio
import atexit
import os
import platform
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Self

from zlayer_native._public import public
from zlayer_native.errors import ConfigError, ZLayerError
from zlayer_native.library.access import ClusterAccess
from zlayer_native.model.scalars.arguments import (
    Duration,
    optional_seconds,
    request_timeout,
    seconds,
)
from zlayer_native.model.scalars.labels import NAME_EXPECTED, is_name
from zlayer_native.node.worker.agent import Agent, Settings
from zlayer_native.node.worker.coordination import WorkerCoordination
from zlayer_native.node.worker.options import parse_advertise, settings_of
from zlayer_native.node.worker.state import Phase, WorkerState
from zlayer_native.node.worker.thread import LoopThread
from zlayer_native.replicas.attached.assignment import Handler
from zlayer_native.replicas.settings import ServiceSettings
from zlayer_native.system.process_bound import check_process
from zlayer_native.system.supervision import spawn, start

#: Seconds to wait for the worker's thread to end after it has left the cluster.
_JOIN_SECS = 5.0
#: Seconds allowed for leaving the cluster at interpreter exit, if the worker was not stopped.
_EXIT_SECS = 2.0


@public
class Worker(WorkerCoordination):
    """A worker node embedded in this program: a context manager, or use `start` and `stop`.

    ```python
    with zl.Worker(servers=["10.0.0.1:3670"], token_file="/etc/zlayer/token"):
        train()
    ```

    The first start redeems the token and saves the identity in `identity_dir`; later ones need no
    token. Heartbeats run on a Rust thread: they need neither an event loop nor the GIL. The worker
    leaves the cluster when the block exits, even on an exception. If an operator removes the node,
    the block keeps running: see `state` and `wait_ready`.

    `with` works everywhere, including notebooks, but blocks while the machine enrols. In a
    coroutine, `async with` avoids that. Do not mix the two on one object.

    SIGTERM kills a Python program at once, and its node counts as lost. The library installs no
    signal handlers. To leave gracefully, make Python treat SIGTERM like Ctrl-C:
    `signal.signal(signal.SIGTERM, signal.default_int_handler)`.

    `lock`, `elect`, `values`, `nodes` and `watch_nodes` need grants from the token's `--allow`;
    `client` returns their asynchronous versions.

    Args:
        servers: server addresses, as `host:port`. They are tried in turn, followed by servers
            learned from the cluster.
        token_file: file with the join token; `-` is standard input. Read only if there is no
            identity yet.
        token: the join token itself, instead of a file.
        labels: labels for placement; the token says which are allowed.
        name: name of the node; this host's name unless set.
        identity_dir: `<data_dir>/worker/identity` unless set. One worker at a time can use it.
        data_dir: `/var/lib/zlayerd` for root, `~/.local/share/zlayerd` for everybody else.
        enrol_timeout: how long to keep trying to enrol, or to renew an expired certificate, while
            servers can't be reached; None retries indefinitely.
        leave_timeout: how long `stop` waits for the cluster to acknowledge the departure.
            If no server answers at all, `stop` gives up within 2 s.
        ports: first and last port that replicas of attached services are given. Workers on one
            machine need different ones.
        drain_timeout: time that `stop` gives the cluster to move such replicas to other nodes.
        advertise: IP address at which others reach such replicas; None uses the local address of
            the route to the servers.
        timeout: limit of each request. By default, a request is retried for 10 s, and a write that
            was sent waits up to 20 s for its response.

    Raises:
        ConfigError: an address, a name, a label or the ports can't be used; or two tokens were
            given.
    """

    def __init__(
        self,
        *,
        servers: Sequence[str],
        token_file: Path | str | None = None,
        token: str | None = None,
        labels: Mapping[str, str] | None = None,
        name: str | None = None,
        identity_dir: Path | str | None = None,
        data_dir: Path | str | None = None,
        enrol_timeout: Duration | None = 60.0,
        leave_timeout: Duration = 5.0,
        ports: tuple[int, int] = (20_000, 29_999),
        drain_timeout: Duration = 30.0,
        advertise: str | None = None,
        timeout: Duration | None = None,
    ) -> None:
        super().__init__()
        self._settings: Settings = settings_of(
            servers=servers,
            token_file=token_file,
            token=token,
            labels=labels or {},
            name=name,
            identity_dir=identity_dir,
            data_dir=data_dir,
            enrol_secs=optional_seconds(enrol_timeout, "enrol_timeout"),
            leave_secs=seconds(leave_timeout, "leave_timeout"),
            ports=ports,
        )
        self._ports = ports
        self._advertise = parse_advertise(advertise)
        self._drain_secs = seconds(drain_timeout, "drain_timeout")
        self._timeout = None if timeout is None else request_timeout(timeout)
        self._handlers: dict[str, Handler] = {}
        self._process = 0
        self._agent: Agent | None = None
        self._thread: LoopThread | None = None
        self._task: asyncio.Task[None] | None = None

    def _describe(self) -> str:
        name = self._settings.name or platform.node()
        if self._agent is None:
            return f"{name!r} not started"
        is_this_process = os.getpid() == self._process
        return f"{name!r} {self.node_id} " + (
            self._agent.state().phase if is_this_process else f"of process {self._process}"
        )

    # --- for threads and coroutines -----------------------------------------------------------

    def service[Function: Handler](self, name: str) -> Callable[[Function], Function]:
        """Register the decorated function to run replicas of an attached service on this node.

        It is called once for each replica, with an `Assignment`, and must return when its
        `stopping` is set. A plain function is called in a thread of its own, a coroutine function
        on the event loop of `async with`, or of the worker's own thread with `with`.
        docs/guides/attached-services.md says what happens when it returns, raises or is stopped.

        Args:
            name: name of the service, which is declared with `attached: true`.

        Raises:
            ConfigError: the name is not a valid service name.
            ZLayerError: the worker is already running, or the service already has a handler.
        """
        if not is_name(name):
            raise ConfigError(f"service {name!r}: expected {NAME_EXPECTED}")
        if self._thread is not None or self._task is not None:
            raise ZLayerError(
                f"service {name!r}: the worker is already running: register handlers before "
                "starting it"
            )
        if name in self._handlers:
            raise ZLayerError(f"service {name!r} already has a handler")

        def register(handler: Function) -> Function:
            self._handlers[name] = handler
            return handler

        return register

    @property
    def node_id(self) -> int | None:
        """Id of this node, the same after every restart; None before the first enrolment."""
        member = None if self._agent is None else self._agent.member
        return None if member is None else member.identity.node_id

    @property
    def labels(self) -> dict[str, str]:
        """Granted labels; the requested ones before the enrolment."""
        member = None if self._agent is None else self._agent.member
        return dict(self._settings.labels if member is None else member.labels)

    def state(self) -> WorkerState:
        """Return the current state. Takes microseconds, and is thread-safe.

        Raises:
            ForkedProcess: this is a forked child.
        """
        if self._agent is None:
            return WorkerState(phase=Phase.STOPPED)
        self._check_process()
        return self._agent.state()

    # --- for threads ----------------------------------------------------------------------------

    def start(self) -> None:
        """Enrol if needed and start the session, which connects in the background.

        Raises:
            ZLayerError: it is already running.
            ConfigError: there is neither an identity nor a token.
            IdentityError: the identity folder or the token file can't be used.
            TokenInvalid: the token is malformed.
            EnrollmentError: the cluster did not admit this machine, or not in time.
        """
        agent = self._create_agent()
        thread = self._thread = LoopThread(agent.run)
        thread.start()
        try:
            enrolled = thread.wait_for(agent.enrolled)
        except BaseException:  # Such as Ctrl-C.
            self.stop()
            raise
        if not enrolled:
            self._finish()
            thread.ended.result()
            raise ZLayerError("the worker was stopped while it was starting")

    def stop(self) -> None:
        """Release all locks, leave the cluster and stop. Does nothing if the worker is not running.

        Replicas of attached services are first moved to other nodes or stopped; that takes
        `drain_timeout` and the service's `stop.timeout` at most.

        Raises:
            ForkedProcess: this is a forked child; the parent's worker keeps running.
        """
        thread = self._thread
        if self._task is not None:
            raise ZLayerError(
                "the worker was started in a coroutine: use `await worker.stop_async()`"
            )
        if thread is None:
            return
        self._check_process()
        if self._handlers:
            thread.cancel()  # It sends the goodbye once the last replica has stopped.
            thread.join()
        elif self._agent is not None:
            self._agent.leave_blocking(self._settings.leave_secs)
        thread.cancel()
        thread.join(_JOIN_SECS)
        self._finish()

    def wait_ready(self, timeout: Duration | None = None) -> bool:
        """Wait up to `timeout` for a server to answer; return whether one did.

        Raises:
            EnrollmentError: the membership has ended; `state().last_error` says why.
            ZLayerError: it was not started.
            ForkedProcess: this is a forked child.
        """
        timeout = optional_seconds(timeout, "timeout")
        agent, thread = self._agent, self._thread
        if agent is None or thread is None:
            raise ZLayerError("the worker was not started with `start` or `with`")
        self._check_process()
        is_ready = agent.is_connected.is_set() or thread.wait_for(agent.is_connected, timeout)
        if not is_ready and thread.ended.done():
            raise _stopped_error(agent)
        return is_ready

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        # A forked child that leaves the block must not stop its parent's worker.
        if self._process == os.getpid():
            self.stop()

    # --- for coroutines -------------------------------------------------------------------------

    async def start_async(self) -> None:
        """Asynchronous version of `start`."""
        agent = self._create_agent()
        task = self._task = spawn(agent.run(), "zlayer-worker")
        try:
            await _wait_for_event_or_task(agent.enrolled, task)
        except asyncio.CancelledError:
            await self.stop_async()
            raise
        if task.done():
            self._finish()
            await task

    async def stop_async(self) -> None:
        """Asynchronous version of `stop`."""
        if self._thread is not None:
            raise ZLayerError("the worker was started by synchronous code: call `worker.stop()`")
        if self._task is None:
            return
        self._check_process()
        self._task.cancel()
        # If the membership ended earlier, `state` reports that; stopping does not raise it.
        await asyncio.gather(self._task, return_exceptions=True)
        self._finish()

    async def wait_ready_async(self, timeout: Duration | None = None) -> bool:
        """Asynchronous version of `wait_ready`."""
        timeout = optional_seconds(timeout, "timeout")
        agent, task = self._agent, self._task
        if agent is None or task is None:
            raise ZLayerError("the worker was not started with `start_async` or `async with`")
        self._check_process()
        is_ready = agent.is_connected.is_set() or await _wait_for_event_or_task(
            agent.is_connected, task, timeout
        )
        if not is_ready and task.done():
            raise _stopped_error(agent)
        return is_ready

    async def __aenter__(self) -> Self:
        await self.start_async()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._process == os.getpid():
            await self.stop_async()

    # --- internals ----------------------------------------------------------------------------

    def _create_agent(self) -> Agent:
        pid = os.getpid()
        if self._process != pid:  # Inherited through a fork; they only run in the parent.
            self._thread = self._task = None
            self._forget_access()
        if self._thread is not None or self._task is not None:
            raise ZLayerError("the worker is already running")
        self._process = pid
        services = ServiceSettings(
            ports=self._ports,
            stop_secs=self._drain_secs,
            advertise=self._advertise,
            handlers=dict(self._handlers),
        )
        self._agent = Agent(
            replace(self._settings, services=services) if self._handlers else self._settings
        )
        atexit.register(self._at_exit)
        return self._agent

    def _new_access(self) -> ClusterAccess:
        if self._agent is None or (self._thread is None and self._task is None):
            raise ZLayerError("the worker is not running")
        self._check_process()
        return self._agent.access(self._timeout)

    def _finish(self) -> None:
        self._end_access()
        self._thread = self._task = None
        atexit.unregister(self._at_exit)

    def _at_exit(self) -> None:
        """Leave the cluster quickly when the interpreter exits without a call of `stop`."""
        agent, thread = self._agent, self._thread
        if agent is None or self._process != os.getpid():
            return
        if self._handlers:
            agent.hurry()
        else:
            agent.leave_blocking(_EXIT_SECS)
        if thread is not None:
            thread.cancel()
            thread.join(_EXIT_SECS)

    def _check_process(self) -> None:
        check_process(self._process, "start a worker there, with an identity_dir of its own")


async def _wait_for_event_or_task(
    event: asyncio.Event, task: asyncio.Task[None], timeout: float | None = None
) -> bool:
    """Wait for the event or the task's end; return whether the event was set in time."""
    waiting = start(event.wait())
    try:
        await asyncio.wait({waiting, task}, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        return waiting.done()
    finally:
        waiting.cancel()


def _stopped_error(agent: Agent) -> Exception:
    """Return the error for a wait that can't succeed any more."""
    return agent.error or ZLayerError("the worker was stopped")
