"""Calls of the core that block their own thread, instead of suspending on an event loop.

The coroutines here never suspend. So a coroutine that awaits only these runs to its end in one
step, and blocking code can use the same implementation of a call as asyncio does.
"""

import contextlib
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from zlayer_native._bridge.completions import Completions
from zlayer_native._native import ExpectedResponse
from zlayer_native.errors import Closed, CoreError, NoLeader, ZLayerError
from zlayer_native.model.values import ValueWrite

#: Longest wait in the core, in milliseconds. Python runs its signal handlers between two waits.
WAIT_MS = 50
#: The same for the later waits of a thread that runs no signal handlers.
_QUIET_WAIT_MS = 1000


class BlockingCore(Protocol):
    """The methods of `ServerNode` and `ClusterClient` that blocking calls need."""

    def write(
        self, writes: list[tuple[int, ValueWrite]], timeout_ms: int | None
    ) -> list[tuple[int, str]]: ...
    def expect_response(self, ticket: int) -> ExpectedResponse: ...
    def forget_response(self, ticket: int) -> None: ...


class BlockingCalls:
    """Sends requests from any thread, which then runs them in the core with the GIL released."""

    def __init__(self, core: BlockingCore, completions: Completions) -> None:
        self._core = core
        self._completions = completions

    def call(
        self, send: Callable[[int], None], timeout_ms: int | None, *, gives_up: bool = False
    ) -> Any:
        """Send under a new ticket, and return the response. An interrupt undoes nothing.

        Args:
            send: passes the request to the core.
            timeout_ms: the request's timeout, if it has one.
            gives_up: raise `NoLeader` at that timeout, which the core does not know.
        """
        ticket = self._completions.new_ticket()
        try:
            response = self._core.expect_response(ticket)
            send(ticket)
            return self._wait(response, timeout_ms, gives_up)
        except BaseException:
            self._forget([ticket])
            raise

    async def write(self, write: ValueWrite, timeout_ms: int | None) -> int:
        """Perform a write, and return its revision."""

        def send(ticket: int) -> None:
            for _, reason in self._core.write([(ticket, write)], timeout_ms):
                raise CoreError(f"request: {reason}")

        revision: int = self.call(send, timeout_ms)
        return revision

    async def write_many(
        self, writes: Sequence[ValueWrite], timeout_ms: int | None
    ) -> list[int | BaseException]:
        """Perform independent writes; return each revision or error."""
        tickets = [self._completions.new_ticket() for _ in writes]
        results: list[Any] = []
        try:
            responses = [*map(self._core.expect_response, tickets)]
            unreadable = dict(self._core.write([*zip(tickets, writes, strict=True)], timeout_ms))
            for ticket, response in zip(tickets, responses, strict=True):
                try:
                    if ticket in unreadable:
                        raise CoreError(f"request: {unreadable[ticket]}")
                    results.append(self._wait(response, timeout_ms))
                except ZLayerError as error:
                    results.append(error)
            if any(isinstance(result, ZLayerError) for result in results):
                self._forget(tickets)
        except BaseException:
            self._forget(tickets)
            raise
        return results

    @staticmethod
    async def sleep(seconds: float) -> None:
        """Block for that long."""
        if seconds:
            time.sleep(seconds)  # noqa: ASYNC251 - there is no event loop to keep running

    def _wait(
        self, response: ExpectedResponse, timeout_ms: int | None, gives_up: bool = False
    ) -> Any:
        if timeout_ms is None:
            completion = response.wait(WAIT_MS, True)
        else:  # No timeout could end a sync in this thread.
            deadline = time.monotonic() + timeout_ms / 1000
            completion = response.wait(min(timeout_ms, WAIT_MS), False)
        while completion is None:
            if self._completions.has_failed_pending:
                raise Closed(is_meanwhile=True)
            is_main = threading.current_thread() is threading.main_thread()
            limit_ms = WAIT_MS if is_main else _QUIET_WAIT_MS
            if gives_up and timeout_ms is not None:
                limit_ms = min(limit_ms, round((deadline - time.monotonic()) * 1000))
                if limit_ms <= 0:
                    raise NoLeader("no leader has answered in time")
            completion = response.wait(limit_ms, False)
        return self._completions.result(completion)

    def _forget(self, tickets: Sequence[int]) -> None:
        with contextlib.suppress(ZLayerError):  # A forked child has nothing to forget.
            for ticket in tickets:
                self._core.forget_response(ticket)
