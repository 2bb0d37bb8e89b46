"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Sequence
from typing import Any

import zlayer_native.client.remote.ca as original
from zlayer_native._public import public_blocking
from zlayer_native.client.remote.ca import CaStatus, Certificate
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterCa(ProcessBound):
    """The same as `zlayer_native.ClusterCa`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterCa = cluster.ca
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def status(self) -> CaStatus:
        """Return the trusted CAs, and what a rotation is waiting for."""
        return self._loop.run(self._inner.status())

    def rotate(self, *, spread: Duration = "10m") -> CaStatus:
        """Start replacing the CA."""
        return self._loop.run(self._inner.rotate(spread=spread))

    def wait(self, timeout: Duration | None = None) -> CaStatus:
        """Wait until no rotation is under way. If one was cancelled, `signing` is the old CA."""
        return self._loop.run(self._inner.wait(timeout))

    def advance(self) -> CaStatus:
        """Continue a rotation without the nodes and join tokens that it is waiting for."""
        return self._loop.run(self._inner.advance())

    def cancel(self) -> CaStatus:
        """Cancel a rotation. That is possible only until the new CA has signed a certificate."""
        return self._loop.run(self._inner.cancel())

    def certificates(self, limit: int = 20) -> Sequence[Certificate]:
        """Return the CA's and servers' certificates, and the `limit` others that expire first."""
        return self._loop.run(self._inner.certificates(limit))
