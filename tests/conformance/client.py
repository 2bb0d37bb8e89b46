"""The client: token, enrolment, renewal and sessions. Imports nothing of the product.

Section names are those of docs/protocol.md.
"""

import base64
import hashlib
import json
import re
import ssl
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import grpc
import grpc.aio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status

from tests.conformance.protos import PACKAGE, message

MAGIC = bytes.fromhex("ce5b75")
DEADLINE_SECS = 15.0
REPORT_STATUS = f"/{PACKAGE}.ControlPlaneService/ReportStatus"
CLAIMS = {"cluster", "jti", "iat", "exp", "role", "uses", "labels", "labels_allowed"}

Key = ec.EllipticCurvePrivateKey


class Refused(Exception):
    """A refused call: status code, reason, and the wait before a retry."""

    def __init__(self, code: grpc.StatusCode, metadata: Any, text: str | None = None) -> None:
        trailers = dict(metadata or ())
        self.code = code
        self.reason = trailers.get("zlayer-reason")
        self.text = text
        self.retry_after_ms = trailers.get("zlayer-retry-after-ms")
        super().__init__(code.name, self.reason, self.retry_after_ms)
        if self.reason is not None:
            self._check_details(trailers["grpc-status-details-bin"])

    def _check_details(self, content: bytes) -> None:
        """Check that the status details say what the trailers say."""
        status = Status.FromString(content)
        assert (status.code, status.message) == (self.code.value[0], self.text)
        details = {detail.TypeName(): detail.value for detail in status.details}
        info = ErrorInfo.FromString(details.pop("google.rpc.ErrorInfo"))
        assert (info.domain, info.reason) == (PACKAGE, self.reason.upper())
        if self.retry_after_ms is not None:
            retry = RetryInfo.FromString(details.pop("google.rpc.RetryInfo"))
            assert retry.retry_delay.ToMilliseconds() == int(self.retry_after_ms)
        assert not details


def refused_by(error: grpc.aio.AioRpcError) -> Refused:
    return Refused(error.code(), error.trailing_metadata(), error.details())


# --- Token ----------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Token:
    line: str
    cluster_id: str
    cas: tuple[bytes, ...]
    claims: dict[str, Any]


def decode_token(text: str) -> Token:
    line = text.strip()
    assert len(line) <= 4096
    assert re.fullmatch("[A-Za-z0-9_-]+", line)
    rest = base64.urlsafe_b64decode(line + "=" * (-len(line) % 4))

    def take(count: int) -> bytes:
        nonlocal rest
        taken, rest = rest[:count], rest[count:]
        assert len(taken) == count, "cut short"
        return taken

    assert take(3) == MAGIC
    claims = json.loads(take(int.from_bytes(take(2), "big")).decode())
    assert claims.keys() == CLAIMS
    count = take(1)[0]
    assert count in (1, 2)
    cas = tuple(take(int.from_bytes(take(2), "big")) for _ in range(count))
    assert len(rest) == 64, "the proof ends the token"
    return Token(line, claims["cluster"], cas, claims)


# --- TLS and HTTP/2 -------------------------------------------------------------------------------


def _pem(ders: Sequence[bytes]) -> bytes:
    return "".join(ssl.DER_cert_to_PEM_cert(der) for der in ders).encode()


def _channel(address: str, name: str, credentials: grpc.ChannelCredentials) -> grpc.aio.Channel:
    options = [
        ("grpc.ssl_target_name_override", name),
        ("grpc.default_authority", name),
        ("grpc.enable_http_proxy", 0),
        ("grpc.use_local_subchannel_pool", 1),
    ]
    return grpc.aio.secure_channel(address, credentials, options=options)


@asynccontextmanager
async def join_channel(
    address: str, cluster_id: str, cas: Sequence[bytes]
) -> AsyncIterator[grpc.aio.Channel]:
    credentials = grpc.ssl_channel_credentials(root_certificates=_pem(cas))
    async with _channel(address, f"join.{cluster_id}.zlayer.internal", credentials) as channel:
        yield channel


async def call(
    channel: grpc.aio.Channel, method: str, service: str = "EnrollmentService", **fields: Any
) -> Any:
    """Call a method of the join name."""
    unary = channel.unary_unary(
        f"/{PACKAGE}.{service}/{method}",
        request_serializer=lambda request: request.SerializeToString(),
        response_deserializer=message(f"{method}Response").FromString,
    )
    try:
        return await unary(message(f"{method}Request")(**fields), timeout=DEADLINE_SECS)
    except grpc.aio.AioRpcError as error:
        raise refused_by(error) from None


# --- Enrolment, Identity and certificate ----------------------------------------------------------


@dataclass(frozen=True)
class Identity:
    cluster_id: str
    node_id: int
    certificate: bytes
    key: Key
    cas: tuple[bytes, ...]


def new_key() -> Key:
    return ec.generate_private_key(ec.SECP256R1())


def csr(key: Key) -> bytes:
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)


def checked(
    cluster_id: str, node_id: int, certificate: bytes, key: Key, cas: Sequence[bytes]
) -> Identity:
    """Check an answer as if the server were not verified."""
    leaf = x509.load_der_x509_certificate(certificate)
    issuers = [x509.load_der_x509_certificate(ca) for ca in cas]
    (issuer,) = (ca for ca in issuers if ca.subject == leaf.issuer)
    leaf.verify_directly_issued_by(issuer)
    assert leaf.public_key() == key.public_key()
    (name,) = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert isinstance(name, x509.UniformResourceIdentifier)
    assert name.value == f"spiffe://{cluster_id}/worker/{node_id}"
    assert leaf.not_valid_before_utc <= datetime.now(UTC) < leaf.not_valid_after_utc
    return Identity(cluster_id, node_id, certificate, key, tuple(cas))


async def enrol(address: str, token: Token, key: Key, name: str, **fields: Any) -> Identity:
    request = {
        "bootstrap_token": token.line,
        "csr_der": csr(key),
        "profile": message("NodeProfile")(name=name, os="linux", version="9.9.9"),
        "clock_ms": int(time.time() * 1000),
        **fields,
    }
    async with join_channel(address, token.cluster_id, token.cas) as channel:
        answer = await call(channel, "Register", **request)
    assert answer.cluster_id == token.cluster_id
    return checked(answer.cluster_id, answer.node_id, answer.certificate_der, key, answer.ca_der)


# --- Renewal --------------------------------------------------------------------------------------


def proof(
    identity: Identity, request: bytes, nonce: bytes, domain: bytes = b"zlayer-renew-v1"
) -> bytes:
    signed = b"".join(
        (
            domain + b"\0",
            identity.cluster_id.encode() + b"\0",
            hashlib.sha256(identity.certificate).digest(),
            hashlib.sha256(request).digest(),
            nonce,
        )
    )
    return identity.key.sign(signed, ec.ECDSA(hashes.SHA256()))


async def renew(address: str, identity: Identity, *, nonce: bytes | None = None) -> Identity:
    key = new_key()
    request = csr(key)
    async with join_channel(address, identity.cluster_id, identity.cas) as channel:
        if nonce is None:
            challenge = await call(channel, "Challenge")
            assert challenge.valid_secs == 60
            nonce = bytes(challenge.nonce)
        answer = await call(
            channel,
            "Renew",
            old_certificate_der=identity.certificate,
            csr_der=request,
            nonce=nonce,
            signature=proof(identity, request, nonce),
        )
    return checked(
        identity.cluster_id, identity.node_id, answer.certificate_der, key, answer.ca_der
    )


# --- Labels ---------------------------------------------------------------------------------------


async def change_labels(
    address: str, identity: Identity, new: dict[str, str], unset: Sequence[str] = ()
) -> dict[str, str]:
    lines = [*(f"{key}={value}" for key, value in new.items()), *unset]
    change = b"".join(sorted(f"{line}\n".encode() for line in lines))
    async with join_channel(address, identity.cluster_id, identity.cas) as channel:
        nonce = (await call(channel, "Challenge")).nonce
        answer = await call(
            channel,
            "ChangeLabels",
            "MemberService",
            certificate_der=identity.certificate,
            set=new,
            unset=unset,
            nonce=nonce,
            signature=proof(identity, change, nonce, b"zlayer-labels-v1"),
        )
    return dict(answer.labels)


async def change_name(address: str, identity: Identity, name: str, signed: str) -> None:
    async with join_channel(address, identity.cluster_id, identity.cas) as channel:
        nonce = (await call(channel, "Challenge")).nonce
        await call(
            channel,
            "ChangeName",
            "MemberService",
            certificate_der=identity.certificate,
            name=name,
            nonce=nonce,
            signature=proof(identity, signed.encode(), nonce, b"zlayer-name-v1"),
        )


# --- Session --------------------------------------------------------------------------------------


def is_status_lost(error: grpc.aio.AioRpcError) -> bool:
    """Whether grpcio lost the status of a stream that ended while it was being written to.

    A failed write of `grpc.aio` replaces the status that the server sends by one of its own. Other
    gRPC libraries keep the server's.
    """
    is_internal = error.code() is grpc.StatusCode.INTERNAL
    return is_internal and str(error.details()).startswith("Internal error from Core")


class Session:
    """One connection with one `ReportStatus` stream."""

    def __init__(self, address: str, identity: Identity, incarnation: int) -> None:
        private_key = identity.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        credentials = grpc.ssl_channel_credentials(
            _pem(identity.cas), private_key, _pem([identity.certificate])
        )
        self.channel = _channel(
            address, f"server.{identity.cluster_id}.zlayer.internal", credentials
        )
        self._incarnation = incarnation
        self._seq = 0
        self._due_s = 0.0
        self.stream: Any = None

    def report_status(self, requests: Any = None) -> Any:
        """Open the stream; without `requests` they are written one by one."""
        return self.channel.stream_stream(
            REPORT_STATUS,
            request_serializer=lambda request: request.SerializeToString(),
            response_deserializer=message("ReportStatusResponse").FromString,
        )(requests)

    async def hello(self, **fields: Any) -> Any:
        """Send the first report."""
        hello = message("Hello")(incarnation=self._incarnation, version="9.9.9")
        resources = message("Resources")(memory_bytes=1 << 20)
        return await self.report(hello=hello, resources=resources, **fields)

    async def report(self, **fields: Any) -> Any:
        """Send a report and return its answer."""
        is_first = self.stream is None
        self.stream = self.stream or self.report_status()
        self._seq += 1
        try:
            request = message("ReportStatusRequest")(**{"seq": self._seq, **fields})
            await self.stream.write(request)
            answer = await self.stream.read()
        except grpc.aio.AioRpcError as error:
            if is_first and is_status_lost(error):
                self.stream, self._seq = None, 0
                return await self.report(**fields)
            raise refused_by(error) from None
        except grpc.aio.UsageError:  # The stream has ended: its status says why.
            await self._raise_status()
        if answer is grpc.aio.EOF:
            await self._raise_status()
        assert answer.seq == self._seq
        if not fields.get("leaving"):
            assert 1 <= answer.next_beat_in_ms <= answer.ttl_ms
        self._due_s = time.monotonic() + max(0.020, answer.next_beat_in_ms / 1000)
        return answer

    async def _raise_status(self) -> None:
        stream = self.stream
        raise Refused(await stream.code(), await stream.trailing_metadata(), await stream.details())

    def due_in_s(self) -> float:
        """Seconds until the next heartbeat."""
        return max(0.0, self._due_s - time.monotonic())

    async def leave(self) -> grpc.StatusCode:
        """Say goodbye; return the status that ends the stream."""
        await self.report(leaving=True)
        assert await self.stream.read() is grpc.aio.EOF
        return await self.stream.code()

    async def close(self) -> None:
        if self.stream is not None:
            self.stream.cancel()
        await self.channel.close()
