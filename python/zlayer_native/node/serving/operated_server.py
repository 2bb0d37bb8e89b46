"""A server with everything that its operator needs: the API, backups, and warnings."""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING

from zlayer_native.api.operations.backup_scratch import remove_backups
from zlayer_native.errors import NotSupported
from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.backups.schedule import BackupSchedule
from zlayer_native.node.config import Config, Raft, WorkerTierServer
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.membership_watch import watch_membership
from zlayer_native.node.serving.peer_notes import listed_servers
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.supervision import background_tasks, restarted

if TYPE_CHECKING:
    from starlette.applications import Starlette

    from zlayer_native.api.security.auth import Authenticator
    from zlayer_native.node.serving.served_api import ServedApi


class OperatedServer:
    """The whole of a server, which is the same in `zlayerd server` and behind `Cluster.open`.

    Args:
        config: the configuration.
        server: the core, which has just started.
        host: the process that runs the server.
        served: the HTTP API's ports, if the API is served.
        program: authenticates the program that embeds the server, if there is one.
    """

    def __init__(
        self,
        config: Config,
        server: RunningServer,
        host: Host,
        served: ServedApi | None,
        program: Authenticator | None,
    ) -> None:
        self.server = server
        self.served = served
        self._config = config
        self._host = host
        self._program = program
        self._stopping = asyncio.Event()
        # The program may change its working directory before the application is built.
        self._scratch = config.data_dir.absolute() / "run"
        self._backups = BackupSchedule(
            server.core, config, server.authority.cluster_id, server.node_id
        )

    async def start(self) -> None:
        """Start the API and the background tasks; raises as `ServedApi.start`."""
        remove_backups(self._scratch)
        exits = self.server.exits
        if self.served is not None:
            exits.push_async_callback(self.served.stop)
            self.served.start(self.application, self.server)
            tasks = self.served.tasks(self.application, self.server)
            await exits.enter_async_context(background_tasks(*tasks))
        await exits.enter_async_context(
            background_tasks(self._make_backups(), self._watch_membership())
        )

    @functools.cached_property
    def application(self) -> Starlette:
        """The application of the HTTP API. It is built at its first use, as many never need it.

        Raises:
            NotSupported: the installation lacks the API's libraries.
        """
        try:
            from zlayer_native.node.serving.application import create_application
        except ModuleNotFoundError as error:
            raise missing_library_error(error) from None
        return create_application(
            self._config,
            self.server,
            self._host,
            self.served,
            program=self._program,
            scratch=self._scratch,
            stopping=self._stopping,
            backup_metrics=self._backups.metrics,
        )

    @property
    def raft_addr(self) -> str:
        """`host:port` at which other servers dial this one; empty without Raft."""
        cluster, listening = self._config.cluster, self.server.core.raft_address
        if not isinstance(cluster, WorkerTierServer | Raft) or listening is None:
            return ""
        own_peer = next(peer for peer in cluster.peers if peer.id == cluster.node_id)
        takes_any_port = split(cluster.raft_bind or own_peer.raft_addr)[1] == 0
        return listening if takes_any_port else own_peer.raft_addr

    @restarted("watch of the membership")
    async def _watch_membership(self) -> None:
        """Report problems with this server's membership. A failure here stops nothing else."""
        if self.raft_addr:
            listed = listed_servers(self._config.cluster)
            await watch_membership(self.server, self.raft_addr, listed, self._host)

    @restarted("the scheduled backups")
    async def _make_backups(self) -> None:
        await self._backups.run()

    async def stop(self) -> None:
        """Stop all parts. Workers are asked to reconnect; none is recorded as lost."""
        self._stopping.set()
        await self.server.exits.aclose()


def missing_library_error(error: ModuleNotFoundError) -> NotSupported:
    """Return the error for an installation that has only the dependencies of a worker."""
    return NotSupported(
        f"administration and the HTTP API need the package {error.name}, which is not installed:"
        " install zlayer-native with all of its dependencies"
    )
