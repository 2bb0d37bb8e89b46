"""The process of `zlayerd server`: its limits, its logs and systemd, around the server itself."""

import asyncio
import os
from pathlib import Path
from typing import Any

from zlayer_native._bridge import logs as core_logs
from zlayer_native._bridge.server import Server
from zlayer_native.errors import NotSupported
from zlayer_native.identity.hardening import forbid_core_dumps
from zlayer_native.node.cluster.modes.start import start_server
from zlayer_native.node.cluster.server_runtime import raise_open_files_limit
from zlayer_native.node.config import (
    ClusterMode,
    Config,
    HttpConfig,
)
from zlayer_native.node.daemon import log_queue, logs, notify, stop_time

# An embedded server loads these on demand. A daemon that lacks their libraries must not start.
from zlayer_native.node.serving import application, served_api  # noqa: F401
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.operated_server import OperatedServer
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger
from zlayer_native.system.machine.durability import why_ephemeral
from zlayer_native.system.processes import soft_limits
from zlayer_native.system.supervision import background_tasks, restarted, start

#: Seconds between polls of the core's tick counter. The core ticks ten times a second.
_TICK_SECS = 0.15

_DAEMON = Host(
    is_daemon=True,
    report_status=notify.status,
    set_log_level=logs.set_level,
    log_lines_dropped=lambda: core_logs.lines_dropped() + log_queue.lines_dropped(),
)

_log = get_logger("zlayer.server")


class ServerProcess:
    """A running server, with the duties of a daemon. Made with `start`."""

    def __init__(self, data_dir: Path, operated: OperatedServer) -> None:
        assert operated.served is not None  # noqa: S101 - a daemon always serves the API.
        self._data_dir = data_dir
        self._operated = operated
        self._core = operated.server.core
        self._served = operated.served

    @classmethod
    async def start(cls, config: Config) -> ServerProcess:
        """Start a server; it answers workers and operators when this returns.

        Raises:
            NotSupported: the configuration is a worker's.
            ConfigError: an address can't be used.
            IdentityError: the CA's files, or the data directory, can't be used.
            CoreError: the worker port or the control log can't be used.
        """
        require_server_config(config)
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
        return cls(config.data_dir, await start_server(config, _DAEMON, serve_api=True))

    @property
    def core(self) -> Server:
        """The running core."""
        return self._core

    @property
    def url(self) -> str:
        """URL of the HTTP API."""
        return self._served.http.url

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
        http_failed = start(self._served.http.wait_failed())
        awaited: set[asyncio.Future[Any]] = {stop, self._core.failed, http_failed}
        try:
            async with background_tasks(self._feed_watchdog()):
                await asyncio.wait(awaited, return_when=asyncio.FIRST_COMPLETED)
        finally:
            stop.cancel()
            http_failed.cancel()
        if self._core.failed.done():
            raise self._core.failed.result()
        if http_failed.done() and not http_failed.cancelled():
            raise http_failed.result()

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
        self._served.tokens.reload()
        self._served.http.reload(http)

    def keep_replicas(self) -> None:
        """Keep this server's replicas running after `stop`, for the next process to adopt."""
        self._operated.server.keep_replicas_if(lambda: True)

    async def stop(self) -> None:
        """Stop all parts. Workers are asked to reconnect; none is recorded as lost."""
        async with background_tasks(stop_time.extend_stop(self._data_dir / "services")):
            await self._operated.stop()


def require_server_config(config: Config) -> ClusterMode:
    """Return the `cluster` block, after checking that it configures a server.

    Raises:
        NotSupported: it configures a worker.
    """
    cluster = config.cluster
    if cluster.is_worker_tier_worker():
        raise NotSupported("this configuration is for a worker: run `zlayerd worker`")
    return cluster
