"""Dials all addresses of a name, each shortly after the previous one (RFC 8305).

asyncio's `happy_eyeballs_delay` is not used: uvloop lacks it, and it settles on an address that
accepts connections but never responds, like that of a stopped process.
"""

import asyncio
import ipaddress
import socket
import ssl
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from zlayer_native.system.supervision import start

#: Seconds until the next address is dialled, too. The same as between servers.
_NEXT_ADDRESS_SECS = 0.3


async def first_address(
    host: str, port: int, probe: Callable[[str], Coroutine[Any, Any, None]]
) -> str:
    """Return the IP address of `host` at which `probe` succeeds first.

    Args:
        host: a name or an IP address.
        port: the TCP port.
        probe: dials one IP address. It is cancelled when another one wins; several may succeed.

    Raises:
        ssl.SSLCertVerificationError: raised immediately, so that a silent address does not hide it.
        OSError: the name is unknown, or all probes failed.
    """
    return await first_of(await _resolve(host, port), probe)


async def first_of(ips: Sequence[str], probe: Callable[[str], Coroutine[Any, Any, None]]) -> str:
    """Return the one of these IP addresses at which `probe` succeeds first, as `first_address`."""
    waiting = list(ips)
    running: dict[asyncio.Future[None], str] = {}
    errors: list[OSError] = []
    try:
        while waiting or running:
            if waiting:
                ip = waiting.pop(0)
                running[start(probe(ip))] = ip
            done, _ = await asyncio.wait(
                running,
                timeout=_NEXT_ADDRESS_SECS if waiting else None,
                return_when=asyncio.FIRST_COMPLETED,
            )
            for task in done:
                ip, error = running.pop(task), task.exception()
                if error is None:
                    return ip
                if isinstance(error, ssl.SSLCertVerificationError) or not isinstance(
                    error, OSError
                ):
                    raise error
                errors.append(error)
    finally:
        for task in running:
            task.cancel()
        await asyncio.gather(*running, return_exceptions=True)
    # If several addresses failed, report one that responded rather than one where nothing listens.
    raise max(errors, key=lambda failure: isinstance(failure, ssl.SSLError | ConnectionResetError))


async def _resolve(host: str, port: int) -> list[str]:
    try:
        return [str(ipaddress.ip_address(host))]
    except ValueError:
        resolved = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    return ips_of(resolved)


def ips_of(resolved: Sequence[tuple[Any, ...]]) -> list[str]:
    """Return the distinct IP addresses in a result of `getaddrinfo`, in its order."""
    # `getnameinfo` keeps the zone of a link-local address; with these flags it makes no DNS query.
    numeric = socket.NI_NUMERICHOST | socket.NI_NUMERICSERV
    return list(dict.fromkeys(socket.getnameinfo(entry[4], numeric)[0] for entry in resolved))
