"""Derives the HTTP API's listen addresses and host names from the configuration.

`http.bind` decides if it is set. Otherwise the API listens on loopback for this machine's own
commands, and at this server's `api_addr` for everybody else.
"""

import ipaddress
import platform
import socket
from dataclasses import dataclass

lazy import psutil

from zlayer_native.model.scalars.addresses import covers, is_loopback, is_wildcard, split
from zlayer_native.node.config import Config, Static
from zlayer_native.node.config.announced import api_address

_LOCAL_HOSTS = frozenset({"localhost", "127.0.0.1", "::1"})


@dataclass(frozen=True, kw_only=True)
class Placement:
    """The addresses of a server's HTTP API, each `host:port`; empty where there is none.

    Attributes:
        bind: `http.bind`, unless the core listens there.
        api_addr: this server's `api_addr` in `cluster.peers`.
        extra: `api_addr`, if it needs a socket in addition to `bind`.
        shared: in mode `static`, where the core listens for both the probes and the API.
    """

    bind: str
    api_addr: str
    extra: str = ""
    shared: str = ""

    @classmethod
    def of(cls, config: Config) -> Placement:
        """Derive the addresses from a configuration."""
        http, cluster = config.http, config.cluster
        peers = getattr(cluster, "peers", ())
        node_id = getattr(cluster, "node_id", None)
        api_addr = next((peer.api_addr for peer in peers if peer.id == node_id), "")
        is_static = isinstance(cluster, Static)
        if api_addr and covers(http.bind, api_addr):
            if is_static:
                return cls(bind="", api_addr=api_addr, shared=http.bind)
        elif api_addr and "bind" not in http.model_fields_set and not http.advertise:
            if is_static:
                return cls(bind=http.bind, api_addr=api_addr, shared=api_addr)
            # `api_addr` may name one of the core's ports.
            taken = (getattr(cluster, key, None) for key in ("worker_grpc_addr", "raft_bind"))
            if not any(address and covers(address, api_addr) for address in taken):
                return cls(bind=http.bind, api_addr=api_addr, extra=api_addr)
        return cls(bind=http.bind, api_addr=api_addr)

    @property
    def listening(self) -> list[str]:
        """All addresses that the API listens at."""
        return [address for address in (self.bind, self.extra, self.shared) if address]

    @property
    def is_open(self) -> bool:
        """Whether other machines can connect."""
        return not all(is_loopback(split(address)[0]) for address in self.listening)

    @property
    def is_at_api_addr(self) -> bool:
        """Whether the API listens at the `api_addr` in `cluster.peers`."""
        return bool(self.api_addr) and any(
            covers(address, self.api_addr) for address in self.listening
        )

    @property
    def is_on_every_interface(self) -> bool:
        """Whether it listens on a wildcard address."""
        return any(is_wildcard(split(address)[0]) for address in self.listening)

    def hosts(self, config: Config) -> frozenset[str]:
        """Return the host names that requests may use for this server."""
        announced = (api_address(config, address) for address in self.listening)
        addresses = (*self.listening, *announced, self.api_addr, config.http.advertise)
        names = {
            platform.node(),
            config.name,
            *(split(address)[0] for address in addresses if address),
        }
        names.update(host.strip("[]") for host in config.http.allowed_hosts)
        return frozenset(name.lower() for name in names if name and not is_wildcard(name))

    def certified_hosts(self, config: Config) -> frozenset[str]:
        """Return the names and IP addresses that an issued certificate must currently cover."""
        local_ips = machine_addresses() if self.is_on_every_interface else ()
        return _LOCAL_HOSTS.union(local_ips, filter(str.isascii, self.hosts(config)))


def machine_addresses() -> list[str]:
    """Return the IP addresses at which other machines may reach this one, IPv4 first."""
    try:
        interfaces = psutil.net_if_addrs().values()
    except OSError:  # A sandbox may forbid it.
        return []
    ips = (
        ipaddress.ip_address(entry.address.partition("%")[0])
        for family in (socket.AF_INET, socket.AF_INET6)
        for interface in interfaces
        for entry in interface
        if entry.family == family
    )
    return [str(ip) for ip in ips if not (ip.is_loopback or ip.is_link_local)]
