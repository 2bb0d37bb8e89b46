"""One replica that a handler of this program runs."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Mapping
from typing import Any, Literal

from zlayer_native._bridge.spec import fencing_of
from zlayer_native.model.generated.session import NewReplica, ReplicaStatus
from zlayer_native.replicas.assigned import name_of, ports_of
from zlayer_native.replicas.attached.assignment import Assignment, Handler
from zlayer_native.replicas.attached.backoff import Backoff
from zlayer_native.replicas.attached.handler_call import HandlerCall
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

#: Maximum characters of a status's detail; the cluster keeps 256 bytes.
_DETAIL_MAX = 250

type _State = Literal["starting", "healthy", "unhealthy", "stopping", "ended"]

_log = get_logger("zlayer_native.replicas.attached_replica")


class AttachedReplica:
    """Calls a handler, and restarts it by the service's `restart` policy until it is stopped.

    Args:
        replica: the assignment.
        handler: the handler that runs the replica.
        env: returns what a process would have in its environment now.
        on_change: called when the status has changed.
    """

    def __init__(
        self,
        replica: NewReplica,
        handler: Handler,
        env: Callable[[], Mapping[str, str]],
        on_change: Callable[[], object],
    ) -> None:
        spec = replica["spec"]
        self._replica = replica
        self.name = name_of(replica)
        self._handler = handler
        self._env = env
        self._on_change = on_change
        self._loop = asyncio.get_running_loop()
        self._state: _State = "starting"
        self._detail = "has not called ready() yet"
        self._restarts = 0
        self._assignment = self._new_assignment()
        self._stopping = asyncio.Event()
        self._stop_reason = ""
        #: Seconds that the handler has to return after a stop request.
        self.stop_secs: float = spec["update"]["stop_within_ms"] / 1000
        #: When to stop the replica after the worker's lease ends; None for never.
        self.fencing = fencing_of(spec)
        #: Done once the handler has ended and will not be restarted.
        self.task = spawn(self._run(), f"zlayer-{self.name}")

    def status(self) -> ReplicaStatus:
        """Return the status to report to the cluster."""
        status: ReplicaStatus = {
            "fence": self._replica["fence"],
            "state": self._state,
            "restarts": self._restarts,
            "detail": self._detail[:_DETAIL_MAX],
        }
        if self._detail:
            status["cause"] = "node" if self._detail == self._stop_reason else "version"
        return status

    def note_lease_lost(self, since_ms: float) -> None:
        """Stop the handler if the worker's lease has been lost for longer than it allows."""
        fencing = self.fencing
        if fencing is not None and since_ms > fencing.after_ms:
            self.stop_secs = fencing.grace_ms / 1000
            self.stop("stopped: the worker's lease has ended")

    def stop(self, reason: str = "") -> None:
        """Ask the handler to return, and do not restart it.

        Args:
            reason: the reason for the status; "" if the cluster requested the stop.
        """
        if self._state != "ended" and not self._stopping.is_set():
            self._stop_reason = reason
            self._stopping.set()
            self._assignment.stopping.make()
            self._set_state("stopping", reason)

    async def _run(self) -> None:
        backoff = Backoff(self._replica["spec"]["restart"])
        while True:
            began = time.monotonic()
            error = await self._call()
            if error is not None:
                _log.error("a handler has failed", exc_info=error, replica=self.name)
            end = "the handler returned" if error is None else _error_text(error)
            wait = backoff.next_secs(time.monotonic() - began, has_failed=error is not None)
            if wait is not None and not self._stopping.is_set():
                self._set_state("unhealthy", end)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(wait):
                        await self._stopping.wait()
            if wait is None or self._stopping.is_set():
                self._set_state("ended", self._stop_reason or end)
                return
            self._restarts += 1
            self._assignment = self._new_assignment()
            self._set_state("starting", end)

    async def _call(self) -> BaseException | None:
        """Run the handler until it ends; return its error, if any."""
        call = HandlerCall(self._handler, self._assignment, self.name)
        stopping = spawn(self._stopping.wait(), "zlayer-stop-request")
        first: set[asyncio.Future[Any]] = {call.ended, stopping}
        try:
            await asyncio.wait(first, return_when=asyncio.FIRST_COMPLETED)
            if not call.ended.done():
                await asyncio.wait({call.ended}, timeout=self.stop_secs)
            if not call.ended.done():
                text = f"the handler is still running {self.stop_secs:g} s after the stop request"
                if not call.cancel():
                    text += ": a thread runs until it returns or the program exits"
                _log.warning(text, replica=self.name)
                self._set_state("stopping", text)
            return await call.ended
        finally:
            stopping.cancel()

    def _new_assignment(self) -> Assignment:
        replica, ports = self._replica, ports_of(self._replica)

        def note_ready() -> None:
            with contextlib.suppress(RuntimeError):  # The loop has ended.
                self._loop.call_soon_threadsafe(self._on_ready, assignment)

        assignment = Assignment(
            service=replica["service"],
            slot=replica["slot"],
            version=replica["version"],
            fence=replica["fence"],
            ports=ports,
            env=self._env(),
            on_ready=note_ready,
        )
        return assignment

    def _on_ready(self, assignment: Assignment) -> None:
        # Ignore `ready()` from an earlier run.
        if assignment is self._assignment and self._state == "starting":
            self._set_state("healthy", "")

    def _set_state(self, state: _State, detail: str) -> None:
        self._state, self._detail = state, detail
        self._on_change()


def _error_text(error: BaseException) -> str:
    """Format an error like the last line of its traceback."""
    return f"{type(error).__name__}: {error}".removesuffix(": ")
