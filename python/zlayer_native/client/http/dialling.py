"""Connections to one server: with or without TLS, directly or through a proxy."""

import socket
from typing import Any, cast
from urllib.parse import SplitResult, unquote, urlsplit
lazy import asyncio
lazy import ssl
lazy from http.client import HTTPException

lazy import socks  # type: ignore[import-untyped]
lazy import urllib3
lazy from urllib3.connection import HTTPSConnection, ProxyConfig

from zlayer_native.client.http.target import Address
from zlayer_native.errors import ConfigError
from zlayer_native.system.network.proxies import find_proxy
lazy from zlayer_native.system.network.address_race import first_of, ips_of

_PROXY_PORTS = {"http": 80, "https": 443, "socks5": 1080, "socks5h": 1080}


class Dialler:
    """Makes connections to a server. Not for an event loop.

    Raises:
        ConfigError: the environment names a proxy that can't be used.
    """

    def __init__(self, address: Address, tls: ssl.SSLContext | None) -> None:
        parts = urlsplit(address.url)
        self.host = parts.hostname or ""
        self.port = parts.port or 0
        self.tls = tls
        # Loopback connections never go through a proxy.
        self.proxy = None if address.is_loopback else find_proxy(address.url)
        try:
            proxy = urlsplit(self.proxy or "")
            self._proxy_port = proxy.port or _PROXY_PORTS.get(proxy.scheme, 0)
        except ValueError:
            proxy = urlsplit("")
        if self.proxy and not (proxy.scheme in _PROXY_PORTS and proxy.hostname):
            expected = f"SCHEME://HOST:PORT, with one of {', '.join(_PROXY_PORTS)}"
            raise ConfigError(f"the proxy variable for {address.url}: expected {expected}")
        self._is_loopback = address.is_loopback
        #: This address is tried first, so that a command stays with one server while it responds.
        self._last_ip = ""

    @property
    def has_http_proxy(self) -> bool:
        """Whether connections are tunnelled through an HTTP or HTTPS proxy."""
        return bool(self.proxy and self.proxy.startswith("http"))

    def dial(self, timeout: float) -> socket.socket:
        """Return a new connection; raises `OSError`."""
        if self.has_http_proxy:
            return cast("socket.socket", self._tunnel(urlsplit(self.proxy or ""), timeout))
        plain = self.dial_plain(timeout)
        if self.tls is None:
            return plain
        with plain:
            return self.tls.wrap_socket(plain, server_hostname=self.host.encode())

    def dial_plain(self, timeout: float) -> socket.socket:
        """Like `dial`, but leave TLS to the caller. It does not support HTTP proxies."""
        if self.proxy:
            plain: socket.socket = self._over_socks(urlsplit(self.proxy), timeout)
        else:
            # Pass the host as bytes: a string would make Python import the IDNA codec.
            host: Any = self._choose(timeout).encode()
            plain = socket.create_connection((host, self.port), timeout)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return plain

    def _choose(self, timeout: float) -> str:
        """Return the address of the host that answers first."""
        if self._is_loopback:  # No race is needed: an unused loopback address fails immediately.
            return self.host
        addresses = socket.getaddrinfo(self.host, self.port, type=socket.SOCK_STREAM)
        if len(addresses) == 1:
            return socket.getnameinfo(
                addresses[0][4], socket.NI_NUMERICHOST | socket.NI_NUMERICSERV
            )[0]
        tls: dict[str, Any] = {"ssl": self.tls, "server_hostname": self.host} if self.tls else {}

        async def probe(ip: str) -> None:
            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_connection(asyncio.Protocol, ip, self.port, **tls)
            transport.abort()

        ips = sorted(ips_of(addresses), key=lambda ip: ip != self._last_ip)
        self._last_ip = asyncio.run(asyncio.wait_for(first_of(ips, probe), timeout))
        return self._last_ip

    def _tunnel(self, proxy: SplitResult, timeout: float) -> Any:
        connection = HTTPSConnection(
            proxy.hostname or "",
            self._proxy_port,
            timeout=timeout,
            ssl_context=self.tls,
            server_hostname=self.host,
            proxy_config=ProxyConfig(None, False, None, None),
        )
        account = proxy.username and unquote(f"{proxy.username}:{proxy.password or ''}")
        headers = urllib3.make_headers(proxy_basic_auth=account or None)
        host = f"[{self.host}]" if ":" in self.host else self.host
        connection.set_tunnel(host, self.port, headers, proxy.scheme)
        try:
            connection.connect()
        except (urllib3.exceptions.HTTPError, HTTPException, OSError) as error:
            connection.close()
            raise OSError(
                f"through the proxy {proxy.hostname}: {error.__cause__ or error}"
            ) from error
        return connection.sock

    def _over_socks(self, proxy: SplitResult, timeout: float) -> Any:
        return socks.create_connection(
            (self.host, self.port),
            timeout,
            proxy_type=socks.SOCKS5,
            proxy_addr=proxy.hostname,
            proxy_port=self._proxy_port,
            proxy_username=unquote(proxy.username or ""),
            proxy_password=unquote(proxy.password or ""),
        )
