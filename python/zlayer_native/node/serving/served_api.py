"""The HTTP API on the network: its ports, and the admin secret of this machine."""

import os
from collections.abc import Coroutine
from typing import Any

from starlette.applications import Starlette

from zlayer_native._bridge.server import Server
from zlayer_native.api.security.auth import TokenFile
from zlayer_native.node.config import Config
from zlayer_native.node.config.announced import api_address
from zlayer_native.node.serving.addresses import Addresses
from zlayer_native.node.serving.admin_token import AdminSecret, api_tokens
from zlayer_native.node.serving.api_ports import ApiPorts
from zlayer_native.node.serving.host import Host
from zlayer_native.node.serving.refusal_summary import summarize_refusals
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.node.serving.static_api import StaticApi
from zlayer_native.system.files import private_files as files
from zlayer_native.system.supervision import restarted


class ServedApi:
    """The HTTP API of a server. Made with `bind`, before the core starts.

    Attributes:
        ports: the addresses that it listens at.
        http: the HTTP server.
        tokens: the secrets in this server's data folder.
    """

    def __init__(self, config: Config, host: Host, ports: ApiPorts, tokens: TokenFile) -> None:
        self.ports = ports
        self.http = ports.listener
        self.tokens = tokens
        self._config = config
        self._host = host
        self._secret = AdminSecret(config.data_dir, tokens)
        self._is_published = False

    @classmethod
    async def bind(cls, config: Config, host: Host) -> ServedApi:
        """Bind the ports, and create the admin secret if there is none.

        Raises:
            ConfigError: no address can be used, or this server is already running.
            IdentityError: the data folder, or the file of the tokens, can't be used.
        """
        files.make_private_dir(config.data_dir)
        ports = ApiPorts.open(config)
        try:
            return cls(config, host, ports, api_tokens(config.data_dir))
        except BaseException:
            await ports.listener.stop()
            raise

    @property
    def announced_address(self) -> str:
        """`host:port` at which others reach the API."""
        return api_address(self._config, self.ports.address)

    def static_api(self) -> StaticApi:
        """Return what the core of a static node needs to share its port with the API."""
        return StaticApi(
            listen=self.ports.placement.shared,
            socket=self.ports.handover.path if self.ports.handover else None,
            secret_hash=self._secret.hash(),
        )

    def start(self, app: Starlette, server: RunningServer) -> None:
        """Answer requests, and publish the addresses to the commands on this machine.

        Raises:
            ConfigError: the certificate or its key can't be used.
            IdentityError: the file of the addresses can't be written.
        """
        self.http.start(app, self.ports.issue_certificate(server))
        Addresses(
            pid=os.getpid(),
            cluster_id=server.authority.cluster_id,
            api=self.http.url,
            workers=server.core.address,
        ).write(self._config.data_dir)
        self._is_published = True

    def tasks(self, app: Starlette, server: RunningServer) -> list[Coroutine[Any, Any, None]]:
        """Return the work that must run in the background while the API is served."""
        core = server.core
        tasks = [
            summarize_refusals(lambda: {**core.metrics(), **self.http.gate.metrics()}),
            app.state.history.record(),
            self._open_api_addr(),
        ]
        if server.mode != "single-node":
            tasks.append(self._share_secret(core, server.node_id))
        return tasks

    @restarted("the record of the admin secret")
    async def _share_secret(self, core: Server, node_id: int) -> None:
        """Keep this machine's admin secret valid on the other servers."""
        await self._secret.share(core, node_id)

    @restarted("the listener at api_addr")
    async def _open_api_addr(self) -> None:
        await self.ports.keep_trying(self._host.report_status)

    async def stop(self) -> None:
        """Finish the requests in flight, and close the ports. Safe to call more than once."""
        if self._is_published:
            self._is_published = False
            Addresses.withdraw(self._config.data_dir)
        await self.http.stop()
