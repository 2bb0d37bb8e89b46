"""A server with everything that its operator needs: the API, backups, and warnings."""

import asyncio
import functools
import os

lazy from starlette.applications import Starlette

from zlayer_native._bridge.version import VERSION
from zlayer_native.api.operations.backup_scratch import remove_backups
from zlayer_native.errors import NotSupported
from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.config.default_config import DefaultConfig, as_model
from zlayer_native.node.folder.serving_record import ServingRecord, plain_config
from zlayer_native.node.folder.shared_folder import SharedFolder
from zlayer_native.node.serving.guest_sockets import GuestSockets
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.program_token import ProgramToken
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.supervision import background_tasks, restarted
lazy from zlayer_native.node.backups.schedule import BackupSchedule
lazy from zlayer_native.node.config import Config, Raft, WorkerTierServer
lazy from zlayer_native.node.serving.membership_watch import watch_membership
lazy from zlayer_native.node.serving.peer_notes import listed_servers
lazy from zlayer_native.node.serving.served_api import ServedApi


class OperatedServer:
    """The whole of a server, which is the same in `zlayerd server` and behind `Cluster.open`.

    Args:
        config: the configuration.
        server: the core, which has just started.
        host: the process that runs the server.
        served: the HTTP API's ports, if the API is served.
        folder: the data folder, which this process has locked.

    Attributes:
        loop: the event loop that the server runs on.
        program: the API token of the programs that have the folder open.
        has_kept_replicas: whether the replicas were left running for a guest that takes over.
    """

    def __init__(
        self,
        config: Config | DefaultConfig,
        server: RunningServer,
        host: Host,
        served: ServedApi | None,
        folder: SharedFolder,
    ) -> None:
        self.server = server
        self.served = served
        self._config = config
        self._host = host
        self.folder = folder
        self.loop = asyncio.get_running_loop()
        self.program = ProgramToken()
        self.has_kept_replicas = False
        self._guests = GuestSockets(folder, self.ready_application, self.program.secret)
        self._stopping = asyncio.Event()
        # The program may change its working directory before the application is built.
        self._scratch = config.data_dir.absolute() / "run"
        self._backups: BackupSchedule | None = None
        if not isinstance(config, DefaultConfig):  # By default, there are no backups.
            self._backups = self._new_schedule(config)

    def _new_schedule(self, config: Config) -> BackupSchedule:
        server = self.server
        return BackupSchedule(server.core, config, server.authority.cluster_id, server.node_id)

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
        if not self._host.is_daemon:
            self.server.keep_replicas_if(self._has_successor)
        exits.push_async_callback(self._guests.close_api)
        self._guests.open(self.server.core, self._record())

    def _has_successor(self) -> bool:
        self.has_kept_replicas = self.folder.has_guests()
        return self.has_kept_replicas

    def _record(self) -> ServingRecord:
        is_static = self.server.mode == "static"
        return ServingRecord(
            pid=os.getpid(),
            version=VERSION,
            is_daemon=self._host.is_daemon,
            mode=self.server.mode,
            node_id=self.server.node_id,
            cluster_id=self.server.core.cluster_id,
            api_url="" if self.served is None else self.served.http.url,
            config=plain_config(self._config, only_set=True),
            settings=plain_config(self._config, only_set=False),
            refusal="mode static has no locks or values to share" if is_static else "",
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
        config = as_model(self._config)
        return create_application(
            config,
            self.server,
            self._host,
            self.served,
            program=self.program,
            scratch=self._scratch,
            stopping=self._stopping,
            backup_metrics=(self._backups or self._new_schedule(config)).metrics,
        )

    async def ready_application(self) -> Starlette:
        """Return `application`, once the server can answer all of its requests."""
        if self.server.need_node is not None:
            await self.server.need_node()
        return self.application

    @property
    def raft_addr(self) -> str:
        """`host:port` at which other servers dial this one; empty without Raft."""
        cluster, listening = self._config.cluster, self.server.core.raft_address
        if listening is None or not isinstance(cluster, WorkerTierServer | Raft):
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
        if self._backups is not None:
            await self._backups.run()

    async def stop(self) -> None:
        """Stop all parts. Workers are asked to reconnect; none is recorded as lost."""
        self._stopping.set()
        try:
            await self.server.exits.aclose()
        finally:
            if not self.folder.is_closed:
                self._guests.remove()
                self.folder.close()


def missing_library_error(error: ModuleNotFoundError) -> NotSupported:
    """Return the error for an installation that has only the dependencies of a worker."""
    return NotSupported(
        f"administration and the HTTP API need the package {error.name}, which is not installed:"
        " install zlayer-native with all of its dependencies"
    )
