"""A server's process: the cluster core and the HTTP API.

Each part starts after its dependencies, and the parts stop in reverse order.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from zlayer_native._bridge import logs as core_logs
from zlayer_native._bridge.server import Server
from zlayer_native.api import ApiOptions, Callers, TokenFile, create_app
from zlayer_native.api.dashboard.history import History
from zlayer_native.api.routes.servers import remove_backups
from zlayer_native.errors import NotSupported
from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.backups.schedule import BackupSchedule
from zlayer_native.node.cluster.bootstrap import api_address, dialable_address, has_leader
from zlayer_native.node.cluster.certificates import shown_certificates
from zlayer_native.node.cluster.core import CoreCluster
from zlayer_native.node.cluster.modes.open import open_cluster
from zlayer_native.node.cluster.modes.static_api import StaticApi
from zlayer_native.node.cluster.peer_notes import listed_servers, peer_notes
from zlayer_native.node.cluster.server_runtime import raise_open_files_limit
from zlayer_native.node.config import (
    ClusterMode,
    Config,
    HttpConfig,
    Raft,
    RaftPeer,
    WorkerTierServer,
)
from zlayer_native.node.daemon import log_queue, logs, notify, stop_time
from zlayer_native.node.daemon.addresses import Addresses
from zlayer_native.node.daemon.admin_token import AdminSecret, api_tokens
from zlayer_native.node.daemon.api_ports import ApiPorts
from zlayer_native.node.daemon.http.listener import HttpListener
from zlayer_native.node.daemon.membership_watch import watch_membership
from zlayer_native.node.daemon.refusal_summary import summarize_refusals
from zlayer_native.node.identity.hardening import forbid_core_dumps
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger
from zlayer_native.system.machine.durability import why_ephemeral
from zlayer_native.system.processes import soft_limits
from zlayer_native.system.supervision import background_tasks, restarted, start

#: Seconds between polls of the core's tick counter. The core ticks ten times a second.
_TICK_SECS = 0.15

_log = get_logger("zlayer.server")


class ServerProcess:
    """Parts of a running server. Made with `start`."""

    def __init__(
        self, data_dir: Path, server: CoreCluster, http: HttpListener, tokens: TokenFile
    ) -> None:
        self._data_dir = data_dir
        self._server = server
        self._core = server.core
        self._http = http
        self._tokens = tokens
        #: `host:port` at which other servers dial this one; empty if it can't have peers.
        self._raft_addr = ""
        self._listed: Sequence[RaftPeer] = ()
        self._stopping = asyncio.Event()
        self._history: History | None = None
        self._backups: BackupSchedule | None = None
        self._ports: ApiPorts | None = None

    @classmethod
    async def start(cls, config: Config) -> ServerProcess:
        """Start a server; it answers workers and operators when this returns.

        Raises:
            NotSupported: the configuration is a worker's.
            ConfigError: an address can't be used.
            IdentityError: the CA's files, or the data directory, can't be used.
            CoreError: the worker port or the control log can't be used.
        """
        cluster = require_server_config(config)
        soft_limits.remember()
        forbid_core_dumps(keep_hard_limit=True)
        raise_open_files_limit()
        files.make_private_dir(config.data_dir)
        if reason := why_ephemeral(config.data_dir):
            _log.warning(
                "the state of this server will be lost: put data_dir on a disk or a volume",
                data_dir=str(config.data_dir),
                why=reason,
            )
        # Bind first, so that a second server on the same address fails before changing anything.
        ports = ApiPorts.open(config)
        http = ports.listener
        async with contextlib.AsyncExitStack() as undo:
            undo.push_async_callback(http.stop)
            tokens = api_tokens(config.data_dir)
            static_api = StaticApi(
                listen=ports.placement.shared,
                socket=ports.handover.path if ports.handover else None,
                secret_hash=AdminSecret(config.data_dir, tokens).hash(),
            )
            api_addr = api_address(config, ports.address)
            server = await open_cluster(config, api_addr=api_addr, static_api=static_api)
            undo.push_async_callback(server.close)
            core = server.core
            process = cls(config.data_dir, server, http, tokens)
            process._raft_addr = _raft_address(cluster, core)
            process._listed = listed_servers(cluster)
            process._ports = ports
            remove_backups(config.data_dir / "run")
            backups = BackupSchedule(core, config, server.authority.cluster_id, server.node_id)
            process._backups = backups
            options = ApiOptions(
                hosts=ports.placement.hosts(config),
                remote_urls=lambda: ports.remote_urls(server),
                https_ca=lambda: "" if config.http.cert_file else server.authority.ca_pem,
                join_address=_join_address(cluster, core.address),
                token_max_ttl=cluster.token_max_ttl
                if isinstance(cluster, WorkerTierServer)
                else ApiOptions.token_max_ttl,
                scratch=config.data_dir / "run",
                is_ready=lambda: not process._stopping.is_set() and has_leader(core),
                stopping=process._stopping,
                authority=server.authority if isinstance(cluster, WorkerTierServer) else None,
                secret_key=server.authority.secret_key,
                certificates=lambda: shown_certificates(
                    server, http.certificate_not_after, is_http_issued=not config.http.cert_file
                ),
                peer_notes=lambda members: peer_notes(members, process._listed) + ports.notes(),
                mode=server.mode,
                node_id=server.node_id,
                is_tls=bool(config.http.cert_file),
                set_log_level=logs.set_level,
                metrics=lambda: {
                    **server.extra_metrics(),
                    **server.certificates.metrics(),
                    **http.metrics(),
                    **backups.metrics(),
                    "log_lines_dropped_total": core_logs.lines_dropped()
                    + log_queue.lines_dropped(),
                },
            )
            addresses = Addresses(
                pid=os.getpid(),
                cluster_id=server.authority.cluster_id,
                api=http.url,
                workers=core.address,
            )
            callers = Callers(tokens, core, server.node_id)
            app = create_app(core, callers, server.authority.token_signer, options)
            process._history = app.state.history
            http.start(app, ports.issue_certificate(server))
            addresses.write(config.data_dir)
            undo.pop_all()
        return process

    @property
    def core(self) -> Server:
        """The running core."""
        return self._core

    @property
    def url(self) -> str:
        """URL of the HTTP API."""
        return self._http.url

    def announce(self, config: Config) -> None:
        """Log the addresses and the data directory."""
        _log.info(
            "the server is up",
            workers=self._core.address,
            api=self.url,
            data_dir=str(config.data_dir),
            pid=os.getpid(),
        )

    async def wait(self, stopping: asyncio.Event) -> None:
        """Wait until `stopping` is set.

        Raises:
            CoreStopped: the core stopped unexpectedly.
            ZLayerError: the HTTP API stopped unexpectedly.
        """
        stop = start(stopping.wait())
        http_failed = start(self._http.wait_failed())
        awaited: set[asyncio.Future[Any]] = {stop, self._core.failed, http_failed}
        try:
            async with background_tasks(
                summarize_refusals(self._metrics),
                self._watch_membership(),
                self._share_secret(),
                self._feed_watchdog(),
                self._record_history(),
                self._open_api_addr(),
                self._make_backups(),
            ):
                await asyncio.wait(awaited, return_when=asyncio.FIRST_COMPLETED)
        finally:
            stop.cancel()
            http_failed.cancel()
        if self._core.failed.done():
            raise self._core.failed.result()
        if http_failed.done() and not http_failed.cancelled():
            raise http_failed.result()

    def _metrics(self) -> dict[str, float]:
        return {**self._core.metrics(), **self._http.gate.metrics()}

    @restarted("watch of the membership")
    async def _watch_membership(self) -> None:
        """Report problems with this server's membership. A failure here stops nothing else."""
        if self._raft_addr:
            await watch_membership(self._core, self._server.node_id, self._raft_addr, self._listed)

    @restarted("the record of the admin secret")
    async def _share_secret(self) -> None:
        """Keep this machine's admin secret valid on the other servers."""
        if self._raft_addr or self._server.mode == "static":
            secret = AdminSecret(self._data_dir, self._tokens)
            await secret.share(self._core, self._server.node_id)

    @restarted("the listener at api_addr")
    async def _open_api_addr(self) -> None:
        if self._ports is not None:
            await self._ports.keep_trying()

    @restarted("the scheduled backups")
    async def _make_backups(self) -> None:
        if self._backups is not None:
            await self._backups.run()

    async def _record_history(self) -> None:
        if self._history is not None:
            await self._history.record()

    @restarted("systemd's watchdog")
    async def _feed_watchdog(self) -> None:
        await notify.feed_watchdog(self._wait_tick)

    async def _wait_tick(self) -> None:
        """Wait for the core's next periodic tick."""
        ticks = self._core.metrics()["ticks_total"]
        # polled, as there is no event for it
        while self._core.metrics()["ticks_total"] == ticks:  # noqa: ASYNC110
            await asyncio.sleep(_TICK_SECS)

    def reload(self, http: HttpConfig) -> None:
        """Read the API's tokens and the https certificate again; `http` names its files."""
        self._tokens.reload()
        self._http.reload(http)

    def keep_replicas(self) -> None:
        """Keep this server's replicas running after `stop`, for the next process to adopt."""
        self._server.keep_replicas()

    async def stop(self) -> None:
        """Stop all parts. Workers are asked to reconnect; none is recorded as lost."""
        self._stopping.set()
        Addresses.withdraw(self._data_dir)
        await self._http.stop()
        async with background_tasks(stop_time.extend_stop(self._data_dir / "services")):
            await self._server.close()


def require_server_config(config: Config) -> ClusterMode:
    """Return the `cluster` block, after checking that it configures a server.

    Raises:
        NotSupported: it configures a worker.
    """
    cluster = config.cluster
    if cluster.is_worker_tier_worker():
        raise NotSupported("this configuration is for a worker: run `zlayerd worker`")
    return cluster


def _raft_address(cluster: ClusterMode, core: Server) -> str:
    """Return the `host:port` at which other servers dial this one; empty without Raft."""
    if not isinstance(cluster, WorkerTierServer | Raft) or core.raft_address is None:
        return ""
    own_peer = next(peer for peer in cluster.peers if peer.id == cluster.node_id)
    takes_any_port = split(cluster.raft_bind or own_peer.raft_addr)[1] == 0
    return core.raft_address if takes_any_port else own_peer.raft_addr


def _join_address(cluster: ClusterMode, listening: str) -> str:
    """Return the `host:port` that workers are told to dial; empty in a mode without workers."""
    if not isinstance(cluster, WorkerTierServer):
        return ""
    return str(cluster.worker_advertise or dialable_address(listening))
