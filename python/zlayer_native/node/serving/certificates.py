"""Collects the certificates that the cluster's servers present, as seen from one server."""

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable
from datetime import datetime

from cryptography import x509

from zlayer_native.errors import IdentityError, ZLayerError
from zlayer_native.identity.certificate import is_issued_by
from zlayer_native.identity.names import server_name
from zlayer_native.model.certificates import Kind, ShownCertificate
from zlayer_native.model.generated.admin import Member
from zlayer_native.model.scalars.addresses import split
from zlayer_native.node.serving.running_server import RunningServer
from zlayer_native.system.network.address_race import first_address

#: Timeout in seconds for fetching another server's certificate: twice a slow handshake.
_HANDSHAKE_SECS = 3.0


async def shown_certificates(
    server: RunningServer, http_not_after: datetime | None, *, is_http_issued: bool = False
) -> list[ShownCertificate]:
    """Return the CA certificates, and the certificates that each server presents.

    Args:
        server: this server.
        http_not_after: expiry of this server's HTTPS certificate. None if it serves plain HTTP; the
            other servers are then assumed to do the same.
        is_http_issued: whether the cluster's CA has issued that certificate.
    """
    authority = server.authority
    names = zip(authority.fingerprints(), authority.certificates, strict=True)
    cas = [
        ShownCertificate(kind="ca", server_id=None, name=name, not_after=ca.not_valid_after_utc)
        for name, ca in names
    ]
    fetches: list[Awaitable[list[ShownCertificate]]] = []
    for member in server.core.members()["items"]:
        if member["id"] == server.node_id:
            fetches.append(
                _local_certificates(server, member["name"], http_not_after, is_http_issued)
            )
            continue
        fetches.append(
            _remote_certificate(
                server, "server", member, _fetch_raft_certificate(server, member["raft_addr"])
            )
        )
        if http_not_after is not None:
            fetches.append(
                _remote_certificate(
                    server, "http", member, _fetch_api_certificate(member["api_addr"])
                )
            )
    return [
        *cas,
        *(certificate for batch in await asyncio.gather(*fetches) for certificate in batch),
    ]


async def _local_certificates(
    server: RunningServer, name: str, http_not_after: datetime | None, is_issued: bool
) -> list[ShownCertificate]:
    expiries: dict[Kind, datetime] = {
        kind: pair.not_after for kind, pair in server.certificates.in_use().items()
    }
    if http_not_after is not None:
        expiries["http"] = http_not_after
    return [
        ShownCertificate(
            kind=kind, server_id=server.node_id, name=name, not_after=expiry, is_issued=is_issued
        )
        for kind, expiry in expiries.items()
    ]


async def _remote_certificate(
    server: RunningServer, kind: Kind, member: Member, fetch: Awaitable[x509.Certificate]
) -> list[ShownCertificate]:
    expiry = None
    error = ""
    is_issued = False
    try:
        certificate = await fetch
        expiry = certificate.not_valid_after_utc
        is_issued = any(is_issued_by(certificate, ca) for ca in server.authority.certificates)
    except TimeoutError:
        error = f"it showed none within {_HANDSHAKE_SECS:g} s"
    except (OSError, ValueError, ZLayerError) as problem:
        error = str(problem)
    shown = ShownCertificate(
        kind=kind,
        server_id=member["id"],
        name=member["name"],
        not_after=expiry,
        error=error,
        is_issued=is_issued,
    )
    return [shown]


async def _fetch_raft_certificate(server: RunningServer, addr: str) -> x509.Certificate:
    # Present our certificate, so that the other server does not count a failed handshake.
    context = await asyncio.to_thread(server.certificates.client_context)
    certificate = await _fetch_certificate(addr, server_name(server.authority.cluster_id), context)
    if not any(is_issued_by(certificate, ca) for ca in server.authority.certificates):
        raise IdentityError("it presents a certificate from another CA")
    return certificate


async def _fetch_api_certificate(addr: str) -> x509.Certificate:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    # Nothing is sent, and expired certificates must be seen too.
    context.verify_mode = ssl.CERT_NONE
    return await _fetch_certificate(addr, split(addr)[0], context)


async def _fetch_certificate(addr: str, name: str, context: ssl.SSLContext) -> x509.Certificate:
    """Return the certificate presented at `addr`, without verifying it."""
    host, port = split(addr)
    shown: dict[str, bytes] = {}
    connections = contextlib.AsyncExitStack()

    async def handshake(ip: str) -> None:
        _, writer = await asyncio.open_connection(ip, port, ssl=context, server_hostname=name)
        connections.push_async_callback(_close, writer)
        shown[ip] = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)

    async with connections, asyncio.timeout(_HANDSHAKE_SECS):
        first = await first_address(host, port, handshake)
    return x509.load_der_x509_certificate(shown[first])


async def _close(writer: asyncio.StreamWriter) -> None:
    writer.close()
    with contextlib.suppress(OSError, TimeoutError):
        async with asyncio.timeout(_HANDSHAKE_SECS):
            await writer.wait_closed()
