"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Sequence
from typing import Any

import zlayer_native.client.remote.routes as original
from zlayer_native._public import public_blocking
from zlayer_native.client.remote.routes import RouteInfo
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterRoutes(ProcessBound):
    """The same as `zlayer_native.ClusterRoutes`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterRoutes = cluster.routes
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def list(self, *, all_projects: bool = False) -> Sequence[RouteInfo]:
        """Return the routes, sorted by project, host and path."""
        return self._loop.run(self._inner.list(all_projects=all_projects))
