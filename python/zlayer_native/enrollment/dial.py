"""Connections to the Enrollment service, verified before a secret is sent.

The server is verified twice. First by a TLS handshake with the `ssl` module, which can require
TLS 1.3 and report what is wrong (grpcio can do neither). Then by grpcio, on the connection that
carries the call. Both trust the cluster's CA alone and check the fixed name, whatever address was
dialled.
"""

import asyncio
import ssl
from dataclasses import dataclass
from datetime import UTC, datetime

import grpc
import grpc.aio

from zlayer_native.enrollment.retry import ClockSkew, WrongServer
from zlayer_native.errors import EnrollmentError
from zlayer_native.identity.names import join_name
from zlayer_native.model.scalars.addresses import parse_server, split
from zlayer_native.system.network.address_race import first_address

#: Maximum size of a response in bytes. A certificate with two CA certificates takes 2 KiB.
_RESPONSE_BYTES_MAX = 32 * 1024

_WRONG_PORT = (
    "if this is the port of the HTTP API, use the worker port instead, which is 3670 by default"
    " and which `zlayerd status` shows"
)

#: Texts for OpenSSL's X509_V_ERR_… codes.
_VERIFY_TEXTS = {
    9: "its certificate is not valid yet: is this machine's clock right?",
    10: "its certificate has expired: is this machine's clock right?",
    18: "its certificate is self-signed, not signed by this cluster's CA",
    19: "its certificate is not signed by this cluster's CA",
    20: "its certificate is not signed by this cluster's CA",
    21: "its certificate is not signed by this cluster's CA",
    26: "its certificate is not one for servers",
    62: "its certificate is for another name than this cluster's Enrollment service; "
    + _WRONG_PORT,
}

#: Codes for a certificate whose only fault is its dates. Usually this machine's clock is wrong.
_TIME_CODES = {9, 10}


@dataclass(frozen=True)
class Trust:
    """The cluster and the CA that a machine trusts, from its token or its identity."""

    cluster_id: str
    ca_pem: str


def normal_address(server: str) -> str:
    """Return a configured server as `host:port`.

    Raises:
        EnrollmentError: it is not an address.
    """
    try:
        return parse_server(server)
    except ValueError as error:
        raise EnrollmentError(f"{server!r}: {error}", code="INVALID_ARGUMENT") from error


async def check_server(address: str, trust: Trust) -> str:
    """Verify the server by a TLS handshake. Nothing else is sent on that connection.

    Returns:
        `ip:port` that was verified: of a name's addresses, the first one that answered.

    Raises:
        WrongServer: this cluster's Enrollment service is not at that address.
        ClockSkew: its certificate is not valid at this machine's time.
        EnrollmentError: the address does not answer now.
    """
    host, port = split(address)
    # Not `create_default_context`: that one honours SSLKEYLOGFILE and the system's own CAs.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.load_verify_locations(cadata=trust.ca_pem)
    context.set_alpn_protocols(["h2"])
    name = join_name(trust.cluster_id)
    loop = asyncio.get_running_loop()

    async def handshake(ip: str) -> None:
        transport, _ = await loop.create_connection(
            asyncio.Protocol, ip, port, ssl=context, server_hostname=name
        )
        transport.abort()

    try:
        ip = await first_address(host, port, handshake)
    except ssl.SSLCertVerificationError as error:
        text = _VERIFY_TEXTS.get(error.verify_code, error.verify_message)
        if error.verify_code in _TIME_CODES:
            raise ClockSkew(f"{address}: {text} (it says {datetime.now(UTC):%F})") from error
        raise WrongServer(f"{address}: {text}", code="UNAUTHENTICATED") from error
    except (ssl.SSLEOFError, ConnectionResetError, BrokenPipeError) as error:
        text = f"{address}: closed the connection; is it ready to accept joins?"
        raise EnrollmentError(text, code="UNAVAILABLE", retryable=True) from error
    except ssl.SSLError as error:
        raise WrongServer(f"{address}: {_tls_text(error)}", code="UNAUTHENTICATED") from error
    except OSError as error:
        text = f"{address}: can't be reached: {error.strerror or error}"
        raise EnrollmentError(text, code="UNAVAILABLE", retryable=True) from error
    return f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}"


def _tls_text(error: ssl.SSLError) -> str:
    reason = error.reason or ""
    if "PROTOCOL_VERSION" in reason or "UNSUPPORTED_PROTOCOL" in reason:
        return "does not speak TLS 1.3"
    if "WRONG_VERSION_NUMBER" in reason or "RECORD_LAYER" in reason:
        return f"does not speak TLS; {_WRONG_PORT}"
    if "UNRECOGNIZED_NAME" in reason:
        return "is a server of another cluster"
    return f"TLS failed ({reason.lower().replace('_', ' ') or 'no reason given'})"


def open_channel(address: str, trust: Trust) -> grpc.aio.Channel:
    """Return a channel that verifies the same CA and name as `check_server`."""
    name = join_name(trust.cluster_id)
    credentials = grpc.ssl_channel_credentials(root_certificates=trust.ca_pem.encode())
    options = [
        ("grpc.ssl_target_name_override", name),
        ("grpc.default_authority", name),
        ("grpc.max_receive_message_length", _RESPONSE_BYTES_MAX),
        ("grpc.enable_http_proxy", 0),
        ("grpc.enable_retries", 0),
        ("grpc.service_config_disable_resolution", 1),
        ("grpc.use_local_subchannel_pool", 1),
    ]
    return grpc.aio.secure_channel(_target(address), credentials, options=options)


def _target(address: str) -> str:
    """Return grpc's target with an explicit scheme: a host name could be taken for one."""
    host, port = split(address)
    if ":" in host:
        return f"ipv6:[{host.replace('%', '%25')}]:{port}"
    if host.replace(".", "").isdigit():
        return f"ipv4:{host}:{port}"
    return f"dns:///{host}:{port}"
