"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

import os
from collections.abc import Sequence
from typing import Any

import zlayer_native.client.remote.raft as original
from zlayer_native._public import public_blocking
from zlayer_native.client.remote.raft import Backup, FeatureLevel, ServerInfo
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterRaft(ProcessBound):
    """The same as `zlayer_native.ClusterRaft`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterRaft = cluster.raft
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def peers(self) -> Sequence[ServerInfo]:
        """Return the servers, as the leader reports them."""
        return self._loop.run(self._inner.peers())

    def add(self, server_id: int, *, raft_addr: str, api_addr: str, learner: bool = False) -> None:
        """Add a running server that has this cluster's CA, to a cluster in mode `raft`."""
        self._loop.run(
            self._inner.add(server_id, raft_addr=raft_addr, api_addr=api_addr, learner=learner)
        )

    def remove(
        self, server_id: int, *, even_without_quorum: bool = False, abandon_volumes: bool = False
    ) -> None:
        """Remove a server permanently; its id is never used again."""
        self._loop.run(
            self._inner.remove(
                server_id, even_without_quorum=even_without_quorum, abandon_volumes=abandon_volumes
            )
        )

    def transfer_leadership(self, to: int | None = None) -> int:
        """Make another server the leader, by default the most up-to-date voter; return its id."""
        return self._loop.run(self._inner.transfer_leadership(to))

    def feature_level(self) -> FeatureLevel:
        """Return the active feature level, and the levels that each server supports."""
        return self._loop.run(self._inner.feature_level())

    def hold_feature_level(self) -> FeatureLevel:
        """Keep the feature level from rising, so that an upgrade can be rolled back."""
        return self._loop.run(self._inner.hold_feature_level())

    def release_feature_level(self) -> FeatureLevel:
        """Let the feature level rise to the highest that all servers support."""
        return self._loop.run(self._inner.release_feature_level())

    def save_snapshot(
        self, path: str | os.PathLike[str], *, artifacts: str | os.PathLike[str] | None = None
    ) -> Backup:
        """Save a backup of all projects to a new file. It needs the scope `admin`."""
        return self._loop.run(self._inner.save_snapshot(path, artifacts=artifacts))
