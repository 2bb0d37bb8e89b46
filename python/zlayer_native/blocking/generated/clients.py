"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Sequence
from typing import Any

import zlayer_native.client.remote.clients as original
from zlayer_native._public import public_blocking
from zlayer_native.client.remote.clients import ClientInfo
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterClients(ProcessBound):
    """The same as `zlayer_native.ClusterClients`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterClients = cluster.clients
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def list(self) -> Sequence[ClientInfo]:
        """Return the clients, sorted by id."""
        return self._loop.run(self._inner.list())

    def remove(self, client: int | str) -> None:
        """Remove a client, given by its id or its unique name. Its certificate stops working."""
        self._loop.run(self._inner.remove(client))
