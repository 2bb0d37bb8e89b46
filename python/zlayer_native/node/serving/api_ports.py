"""Opens the HTTP API's ports when a server starts, and logs any problems with them."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace

from zlayer_native.errors import ConfigError
from zlayer_native.model.scalars.addresses import is_loopback, is_wildcard, split
from zlayer_native.node.config import Config
from zlayer_native.node.serving.http.handover import Handover
from zlayer_native.node.serving.http.issued_tls import IssuedTls
from zlayer_native.node.serving.http.listener import HttpListener
from zlayer_native.node.serving.http.placement import Placement, machine_addresses
from zlayer_native.node.serving.http.sockets import outward_addresses
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger

#: Maximum number of this machine's addresses to offer to clients, which try them in turn.
_OFFERED_MAX = 3
#: Seconds between attempts to listen at `api_addr`.
_RETRY_SECS = 2.0
_ONLY_LOOPBACK = "its name stands for loopback on this machine"

_log = get_logger("zlayer.server")


@dataclass
class ApiPorts:
    """The ports of the HTTP API. Made with `open`, before anything else runs.

    Attributes:
        config: the server's configuration.
        listener: owns the sockets.
        placement: the addresses that are in use.
        handover: receives connections from the core, in mode `static`.
        why_closed: why the API does not listen at `api_addr` yet; empty if it does, or need not.
    """

    config: Config
    listener: HttpListener
    placement: Placement
    handover: Handover | None
    why_closed: str = ""

    @classmethod
    def open(cls, config: Config) -> ApiPorts:
        """Bind the ports of the HTTP API.

        If the operator has not set `http.bind`, the API may listen both at its default and at
        `api_addr`. It is then enough that one of the two addresses can be bound.

        Raises:
            ConfigError: no address can be used, or this server is already running.
        """
        wanted = Placement.of(config)
        listener = HttpListener([], config.http)
        failure = None
        try:
            listener = HttpListener.bind(config.http) if wanted.bind else listener
        except ConfigError as error:
            failure = error
            wanted = replace(wanted, bind="")
        closed_reason = ""
        if wanted.extra:
            host, _ = split(wanted.extra)
            try:
                listener.add(wanted.extra)
                if not is_loopback(host) and not outward_addresses(host):
                    closed_reason = _ONLY_LOOPBACK
            except OSError as error:
                closed_reason = error.strerror or str(error)
            if closed_reason:
                _log.warning(
                    "the HTTP API can't listen at api_addr: correct it, or set http.bind to an"
                    " address of this machine; it keeps trying",
                    api_addr=wanted.extra,
                    why=closed_reason,
                )
        else:
            _warn_if_api_addr_unused(config, wanted)
        if failure is not None:
            if not (listener.address or wanted.shared):
                raise failure
            _log.warning("commands on this machine need --addr", why=str(failure))
        handover = None
        if wanted.shared:
            files.make_private_dir(config.data_dir / "run")
            handover = Handover(config.data_dir / "run")
            listener.add(wanted.shared, handover)
        if wanted.is_open and not closed_reason and "bind" not in config.http.model_fields_set:
            _log.warning(
                "the HTTP API is open to other machines at api_addr, with TLS and API tokens;"
                " to keep it on this machine, set http.bind to 127.0.0.1:3669",
                api_addr=wanted.api_addr,
            )
        return cls(config, listener, wanted, handover, closed_reason)

    def notes(self) -> list[str]:
        """Return a note for operators if the API is not listening at `api_addr` yet."""
        line = f"the HTTP API can't listen at {self.placement.extra}: {self.why_closed}"
        return [line] if self.why_closed else []

    async def keep_trying(self, report_status: Callable[[str], None]) -> None:
        """Listen at `api_addr` as soon as that is possible, and report the progress."""
        while self.why_closed:
            report_status(*self.notes())
            await asyncio.sleep(_RETRY_SECS)
            self.why_closed = await self._listen()
            if not self.why_closed:
                _log.info("the HTTP API listens at api_addr now", api_addr=self.placement.extra)
                report_status(f"the HTTP API listens at {self.placement.extra}")

    async def _listen(self) -> str:
        """Listen on the usable IP addresses of `api_addr`; return "", or why none is usable."""
        host, port = split(self.placement.extra)
        try:
            ips = [host] if is_loopback(host) else await asyncio.to_thread(outward_addresses, host)
        except OSError as error:
            return error.strerror or str(error)
        failures = []
        for ip in ips:
            try:
                self.listener.add(f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}")
            except OSError as error:
                failures.append(error.strerror or str(error))
        return "" if len(failures) < len(ips) else next(iter(failures), _ONLY_LOOPBACK)

    @property
    def address(self) -> str:
        """`host:port` that is announced to other servers; it may be a wildcard."""
        return self.placement.extra or self.listener.address

    def issue_certificate(self, server: RunningServer) -> IssuedTls | None:
        """Issue the API's TLS certificate from the cluster's CA; return None if none is needed."""
        config = self.config
        if config.http.cert_file or not (self.placement.is_open or self.placement.shared):
            return None
        return IssuedTls(
            server.authority,
            getattr(config.cluster, "worker_ca_dir", None) or config.data_dir / "cluster",
            server.node_id,
            lambda: self.placement.certified_hosts(config),
            config.data_dir / "run" / "api.pem",
        )

    def remote_urls(self, server: RunningServer) -> list[str]:
        """Return all servers' URLs for remote clients; none if this server is only local."""
        if self.why_closed or not (self.placement.is_open or self.config.http.advertise):
            return []
        placement = self.placement
        listening = placement.api_addr if placement.is_at_api_addr else self.address
        own_addresses = [self.config.http.advertise or listening]
        host, port = split(own_addresses[0])
        if placement.is_on_every_interface and (is_wildcard(host) or is_loopback(host)):
            ips = machine_addresses()[:_OFFERED_MAX]
            own_addresses = [f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}" for ip in ips]
        members = server.core.members()["items"]
        others = [member["api_addr"] for member in members if member["id"] != server.node_id]
        addresses = dict.fromkeys(filter(None, (*own_addresses, *others)))
        return [f"https://{address}" for address in addresses if not is_loopback(split(address)[0])]


def _warn_if_api_addr_unused(config: Config, placement: Placement) -> None:
    """Warn if `api_addr` is meant for other machines, but `http.bind` keeps them out."""
    is_api_addr_remote = placement.api_addr and not is_loopback(split(placement.api_addr)[0])
    if is_api_addr_remote and not placement.is_open and not config.http.advertise:
        _log.warning(
            "the HTTP API is not listening at api_addr, because http.bind is local only;"
            " leave http.bind out to open it",
            api_addr=placement.api_addr,
            bind=config.http.bind,
        )
