"""Calls of the core that block their own thread, instead of suspending on an event loop.

The coroutines here never suspend. So a coroutine that awaits only these runs to its end in one
step, and blocking code can use the same implementation of a call as asyncio does.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from zlayer_native._bridge.completions import Completions
from zlayer_native._native import ExpectedResponse
from zlayer_native.errors import Closed, CoreError, ZLayerError
from zlayer_native.model.values import ValueWrite


class BlockingCore(Protocol):
    """The methods of `ServerNode` and `ClusterClient` that blocking calls need."""

    def write(self, writes: list[tuple[int, ValueWrite]]) -> list[tuple[int, str]]: ...
    def expect_response(self, ticket: int) -> ExpectedResponse: ...
    def forget_response(self, ticket: int) -> None: ...


class BlockingCalls:
    """Sends requests from any thread, which then waits in the core with the GIL released."""

    def __init__(self, core: BlockingCore, completions: Completions) -> None:
        self._core = core
        self._completions = completions

    async def call(self, send: Callable[[int], None]) -> Any:
        """Send under a new ticket, and return the response. An interrupt undoes nothing."""
        ticket = self._completions.new_ticket()
        try:
            response = self._core.expect_response(ticket)
            send(ticket)
            return self._wait(response)
        except BaseException:
            self._forget([ticket])
            raise

    async def write(self, write: ValueWrite) -> int:
        """Perform a write, and return its revision."""

        def send(ticket: int) -> None:
            for _, reason in self._core.write([(ticket, write)]):
                raise CoreError(f"request: {reason}")

        revision: int = await self.call(send)
        return revision

    async def write_many(self, writes: Sequence[ValueWrite]) -> list[int]:
        """Perform independent writes, and return their revisions.

        The first error is raised once all writes have finished.
        """
        tickets = [self._completions.new_ticket() for _ in writes]
        results: list[Any] = []
        try:
            responses = [*map(self._core.expect_response, tickets)]
            unreadable = dict(self._core.write([*zip(tickets, writes, strict=True)]))
            for ticket, response in zip(tickets, responses, strict=True):
                try:
                    if ticket in unreadable:
                        raise CoreError(f"request: {unreadable[ticket]}")
                    results.append(self._wait(response))
                except ZLayerError as error:
                    results.append(error)
            for result in results:
                if isinstance(result, ZLayerError):
                    raise result
        except BaseException:
            self._forget(tickets)
            raise
        return results

    @staticmethod
    async def sleep(seconds: float) -> None:
        """Block for that long."""
        if seconds:
            time.sleep(seconds)  # noqa: ASYNC251 - there is no event loop to keep running

    def _wait(self, response: ExpectedResponse) -> Any:
        while (completion := response.wait()) is None:
            if self._completions.has_failed_pending:
                raise Closed(is_meanwhile=True)
        return self._completions.result(completion)

    def _forget(self, tickets: Sequence[int]) -> None:
        with contextlib.suppress(ZLayerError):  # A forked child has nothing to forget.
            for ticket in tickets:
                self._core.forget_response(ticket)
