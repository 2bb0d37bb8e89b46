"""Reports the progress of a preparation, in the replica's state and in its log."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from typing import Literal

State = Literal["fetching", "installing", "starting"]
#: Lines of output that are remembered, so that further attempts do not repeat them.
_REMEMBERED_MAX = 2000


class Progress:
    """The progress of one preparation.

    Args:
        changed: wakes the runner.
        write: appends to a stream of the replica's log; never fails.
        prefix: put before each note.

    Attributes:
        state: as `service ps` shows it.
        detail: returns what `service ps` shows beside the state.
    """

    def __init__(
        self,
        changed: asyncio.Event,
        write: Callable[[str, str], Awaitable[None]],
        prefix: str = "",
    ) -> None:
        self.changed = changed
        self._write = write
        self._prefix = prefix
        self.state: State = "starting"
        self.detail: Callable[[], str] = str
        self._written: set[int] = set()
        self._repeated: frozenset[int] = frozenset()

    def begin_again(self) -> None:
        """Start a new attempt, whose output omits the lines that earlier attempts wrote."""
        self._repeated = frozenset(self._written)

    def enter(self, state: State, detail: Callable[[], str] = str) -> None:
        """Go on to the next step."""
        self.state, self.detail = state, detail
        self.changed.set()

    async def note(self, line: str) -> None:
        """Write a line from the worker itself to the log."""
        await self._write("guard", f"{self._prefix}{line}\n")

    async def output(self, text: str) -> None:
        """Write the output of a tool into the log."""
        # Ignore durations and temporary folder names, which differ on each attempt.
        line_hash = hash(re.sub(r"[\d.]+m?s\b|[0-9a-f]{16}|\.tmp\w+", "", text))
        if len(self._written) < _REMEMBERED_MAX:
            self._written.add(line_hash)
        if line_hash not in self._repeated:
            await self._write("stderr", text)
