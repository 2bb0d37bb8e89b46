"""The calls of `Cluster` that are the same in the serving process and in its guests."""

import asyncio
import contextlib
from abc import abstractmethod
from collections.abc import AsyncIterator
from pathlib import Path

from zlayer_native.errors import NoLeader, NotSupported
from zlayer_native.library.locks.election import Campaign, Leadership
from zlayer_native.library.values.kv import KV
from zlayer_native.library.values.lifetime import LockLifetime
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.scalars.arguments import Duration, checked_key, optional_seconds
from zlayer_native.model.views.locks import LockHolder
from zlayer_native.node.cluster.base import Cluster
from zlayer_native.node.folder.shared_folder import SharedFolder
from zlayer_native.system.files import presence
from zlayer_native.system.forks import close_if_dormant
lazy from zlayer_native._bridge.client import Client
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.node.cluster.self_session import stop_replicas

#: Seconds between read attempts while there is no leader.
_RETRY_SECS = 0.02


class RunningCluster(Cluster):
    """A `Cluster` whose locks and values go through a core: a server's, or a guest's client."""

    core: Server | Client

    def _call_through(self, core: Server | Client, timeout: float | None) -> KV:
        """Set up locks and values; return the values."""
        #: For the program's locks and values; a server's own work keeps the default timeouts.
        self._requests: Coordination = core if timeout is None else core.with_timeout(timeout)
        self._lifetime = LockLifetime(self._requests, self.node_id)
        return KV(self._requests, self._lifetime)

    def _describe(self) -> str:
        return f"{self.mode} {self.node_id} {self.core.state}"

    @abstractmethod
    async def _read_barrier(self) -> None:
        """Wait until the server has caught up with the leader; raises `NoLeader`."""

    @abstractmethod
    def _describe_missing_servers(self) -> str:
        """Say why there is no leader."""

    @abstractmethod
    def _serves_api(self) -> bool:
        """Whether the server serves the HTTP API."""

    @abstractmethod
    async def _stop(self) -> None:
        """Stop everything, after the locks have been released."""

    async def wait_ready(self, timeout: Duration | None = None) -> None:
        """Wait for a leader; see `Cluster.wait_ready`."""
        limit = optional_seconds(timeout, "timeout")
        try:
            async with asyncio.timeout(limit):
                while True:
                    with contextlib.suppress(NoLeader):
                        await self._read_barrier()
                        return
                    await asyncio.sleep(_RETRY_SECS)
        except TimeoutError:
            reason = self._describe_missing_servers()
            raise NoLeader(f"no leader after {limit:g} s; {reason}") from None

    def _coordination(self) -> Coordination:
        return self._requests

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Return who holds a lock; see `Cluster.lock_holder`."""
        return await self._requests.lock_holder(checked_key(name, "name"))

    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Campaign; see `Cluster.elect`."""
        return Campaign(self._requests, name, ttl)

    async def ui_link(self, *, read_only: bool = False, ttl: Duration = "12h") -> str:
        """Return a link to the dashboard; see `Cluster.ui_link`."""
        if not self._serves_api():
            raise NotSupported(
                "this server has no dashboard: open it with `Cluster.open(…, serve_api=True)`"
            )
        return await super().ui_link(read_only=read_only, ttl=ttl)

    async def close(self) -> None:
        """Shut down gracefully; see `Cluster.close`."""
        if close_if_dormant(self):
            return
        self._lifetime.close()
        try:
            await self.core.close_locks()
        finally:
            await self._stop()


async def stop_abandoned_replicas(data_dir: Path) -> None:
    """Stop the replicas that were kept for guests, if the last of those has left meanwhile."""
    replicas = data_dir / "services"
    if not presence.exists(replicas / "guard.sock"):
        return
    with contextlib.closing(SharedFolder(data_dir)) as folder:
        record = folder.read_record()
        is_last = record and not record.is_daemon and folder.is_own and not folder.has_guests()
        if record and is_last and folder.try_lock():
            await stop_replicas(replicas, record.node_id)
