"""The lifetime of a worker's bound values, which all its threads and event loops share."""

import asyncio
import contextlib
import threading
from typing import Protocol

lazy from zlayer_native._bridge.client import Client
lazy from zlayer_native.library.values.lifetime import NodeLifetime
lazy from zlayer_native.model.generated.session import SessionState


class _Session(Protocol):
    def state(self) -> SessionState: ...
    def client(self) -> Client: ...


class SessionLifetime:
    """Creates the lifetime at its first use, and keeps its values on the session's event loop."""

    def __init__(self, node_id: int, session: _Session) -> None:
        self._node_id = node_id
        self._session = session
        self._loop = asyncio.get_running_loop()
        self._creating = threading.Lock()
        self._lifetime: NodeLifetime | None = None
        self._is_used = asyncio.Event()

    def get(self) -> NodeLifetime:
        """Return the lifetime, in any thread."""
        with self._creating:
            if self._lifetime is None:
                self._lifetime = NodeLifetime(self._node_id, self._lapses)
                with contextlib.suppress(RuntimeError):  # The loop is closed.
                    self._loop.call_soon_threadsafe(self._is_used.set)
            return self._lifetime

    def _lapses(self) -> int | None:
        state = self._session.state()
        return state["lapses"] if state["lease_remaining_ms"] else None

    async def keep_values(self) -> None:
        """Write the bound values again after each outage, until cancelled."""
        await self._is_used.wait()
        lifetime = self.get()
        with contextlib.closing(self._session.client()) as core:
            await lifetime.bound_values.keep(core, lifetime.lease)
