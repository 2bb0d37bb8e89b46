"""Transport of httpx for a name that may stand for several addresses.

httpx dials them in turn, with the whole timeout for each, and takes no connection that was made
elsewhere. So a probe finds an address that answers, and the request is sent there, once.
"""

from __future__ import annotations

import os
import socket
import ssl
from typing import Any

import httpx


class RacingTransport(httpx.HTTPTransport):
    """Sends the requests for one host to the address that answers first. Not for an event loop."""

    def __init__(self, context: ssl.SSLContext) -> None:
        super().__init__(verify=context, trust_env=False)
        self._context = context
        self._has_one_address = False
        #: Dialled first, so that a command stays with one server while that answers.
        self._last_ip = ""

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request; its `Host` and the check of the certificate keep the name."""
        try:
            ip = self._choose(request.url, request.extensions["timeout"]["connect"])
        except TimeoutError as error:
            raise httpx.ConnectTimeout("the connection timed out on every address") from error
        except OSError as error:
            raise httpx.ConnectError(_reason(error)) from error
        if ip is not None:
            request.extensions["sni_hostname"] = request.url.raw_host.decode()
            request.url = request.url.copy_with(host=ip)
        return super().handle_request(request)

    def _choose(self, url: httpx.URL, timeout: float | None) -> str | None:
        """Return the IP address to send to; None where there is no choice."""
        if self._has_one_address:
            return None
        port = url.port or (443 if url.scheme == "https" else 80)
        found = socket.getaddrinfo(url.raw_host.decode(), port, type=socket.SOCK_STREAM)
        if len(found) == 1:
            self._has_one_address = True
            return None
        import asyncio  # Most commands start without it.

        from zlayer_native.enroll.address_race import first_of, ips_of

        tls: dict[str, Any] = {}
        if url.scheme == "https":
            tls = {"ssl": self._context, "server_hostname": url.raw_host.decode()}

        async def probe(ip: str) -> None:
            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_connection(asyncio.Protocol, ip, port, **tls)
            transport.abort()

        ips = sorted(ips_of(found), key=lambda ip: ip != self._last_ip)
        self._last_ip = asyncio.run(asyncio.wait_for(first_of(ips, probe), timeout))
        return self._last_ip


def _reason(error: OSError) -> str:
    """Return why a connection failed: asyncio says "Connect call failed" whatever the cause."""
    if error.errno is None or isinstance(error, ssl.SSLError | socket.gaierror):
        return str(error) or "the connection was closed"
    return os.strerror(error.errno)
