"""Enrolment client: redeems a token, renews a certificate. The private key stays on this machine.

The key is written to disk before the request is sent. A machine that crashes after the cluster has
counted the token's use retries with the same key, and gets the same node id without spending
another use.
"""

import hmac
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Protocol

from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native._proto.zlayer.cluster.v1 import enrollment_pb2 as pb
from zlayer_native._proto.zlayer.cluster.v1 import enrollment_pb2_grpc as rpc
from zlayer_native.enrollment.call import call_server
from zlayer_native.enrollment.dial import Trust, normal_address
from zlayer_native.enrollment.reasons import Reason
from zlayer_native.enrollment.retry import ClockSkew, OnFailure, RetryPolicy, try_servers
from zlayer_native.errors import EnrollmentError, IdentityError, TokenInvalid
from zlayer_native.identity import profiles, proof
from zlayer_native.identity.certificate import check_cas, check_worker, parse_pem
from zlayer_native.identity.csr import new_csr
from zlayer_native.identity.keys import key_pem, load_key
from zlayer_native.identity.store import Identity, IdentityStore
from zlayer_native.identity.token import UnverifiedToken, decode

type Stub = rpc.EnrollmentServiceAsyncStub  # Only in the type stubs.


class PendingKeyStore(Protocol):
    """Keeps the key of a request on disk until the request is answered; see `IdentityStore`."""

    def has_pending_key(self) -> bool:
        """Return whether the key of an earlier request is still on disk."""

    def pending_key(self) -> ec.EllipticCurvePrivateKey:
        """Return the key, written to disk before this returns; make one if there is none."""

    def discard_pending_key(self) -> None:
        """Delete the key, so that the next request has a new one."""


@dataclass(frozen=True, kw_only=True)
class Machine:
    """This machine's name, profile and requested labels. 0 and "" mean unknown."""

    name: str = ""
    os: str = ""
    arch: str = ""
    version: str = ""
    cpu_cores: int = 0
    memory_bytes: int = 0
    disk_bytes: int = 0
    labels: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Expectation:
    """Facts about the cluster that the operator knows; a token that contradicts them is not used.

    Attributes:
        cluster_id: the cluster's id.
        role: the role that the machine is to have.
        ca_fingerprints: SHA-256 of CA certificates in hex; colons and a prefix `sha256:` are fine.
            Each CA of the token must be among them.
    """

    cluster_id: str | None = None
    role: str | None = None
    ca_fingerprints: Sequence[str] = ()


@dataclass(frozen=True)
class Enrolled:
    """The result of an enrolment; the identity is saved already. Times are in seconds."""

    identity: Identity
    labels: Mapping[str, str]
    heartbeat_ttl_secs: int
    heartbeat_grace_secs: int


async def enroll(
    servers: Sequence[str],
    token_line: str,
    store: IdentityStore,
    machine: Machine | None = None,
    *,
    expect: Expectation | None = None,
    retry: RetryPolicy | None = None,
    on_failure: OnFailure = lambda _: None,
) -> Enrolled:
    """Redeem a token and save the identity.

    Args:
        servers: `host:port` each; tried in turn.
        token_line: as `zlayerd token create` printed it.
        store: where the identity is saved.
        machine: this machine's name, profile and requested labels.
        expect: facts about the cluster that the token must match.
        retry: how long and how often to try.
        on_failure: called with the last error of each round that is repeated.

    Raises:
        TokenInvalid: the line is not a complete token; nothing was sent.
        IdentityError: the identity folder can't be used, or belongs to another cluster.
        ClockSkew: this machine's clock is wrong; no use of the token was counted.
        EnrollmentError: no server admitted this machine; `retryable` says whether to try again.
    """
    token = decode(token_line)
    check_expectation(token, expect or Expectation())
    trust = Trust(token.claims.cluster_id, "".join(profiles.pem(ca).decode() for ca in token.cas))
    store.load(cluster_id=trust.cluster_id)
    machine = machine or Machine()

    async def register(stub: Stub, key: ec.EllipticCurvePrivateKey) -> Enrolled:
        request = _register_request(token_line, key, machine)
        response = await stub.Register(request)
        identity = _identity_from_response(response.certificate_der, response.ca_der, key, trust)
        _check_valid_now(identity)
        if (response.node_id, response.cluster_id) != (identity.node_id, identity.cluster_id):
            raise EnrollmentError(
                f"the server's answer is for node {response.node_id}, but its certificate is for"
                f" node {identity.node_id} of cluster {identity.cluster_id}"
            )
        return Enrolled(
            identity,
            dict(response.labels),
            response.heartbeat_ttl_secs,
            response.heartbeat_grace_secs,
        )

    enrolled = await call_with_key(
        servers, trust, store, retry or RetryPolicy(), register, on_failure
    )
    store.save(enrolled.identity)
    return enrolled


async def renew(
    servers: Sequence[str],
    store: IdentityStore,
    *,
    token: str = "",
    retry: RetryPolicy | None = None,
    on_failure: OnFailure = lambda _: None,
) -> Identity:
    """Replace the certificate in the store by one for a new key.

    A new certificate that is invalid by this machine's clock is saved only if the old one is
    invalid too. In that case the local clock is probably wrong; otherwise the server's may be.
    `token` is needed if the certificate expired longer ago than the cluster's grace period.

    Raises:
        IdentityError: there is no identity, or its folder can't be used.
        ProofRefused: the cluster does not accept this certificate any more.
        EnrollmentError: no server renewed it; `retryable` says whether to try again. The old
            identity is still in the store.
    """
    old = store.load()
    if old is None:
        raise IdentityError(f"{store.folder}: there is no identity to renew")
    if token:  # Never send another cluster's token to this cluster.
        check_expectation(decode(token), Expectation(cluster_id=old.cluster_id))
    trust = Trust(old.cluster_id, old.ca_pem)

    async def replace(stub: Stub, key: ec.EllipticCurvePrivateKey) -> Identity:
        challenge = await stub.Challenge(pb.ChallengeRequest())
        request = _renew_request(old, key, challenge.nonce)
        request.bootstrap_token = token
        response = await stub.Renew(request)
        identity = _identity_from_response(response.certificate_der, response.ca_der, key, trust)
        if identity.node_id != old.node_id:
            raise EnrollmentError(
                f"the new certificate for node {old.node_id} belongs to another node,"
                f" {identity.node_id}"
            )
        if _is_valid_now(old):
            _check_valid_now(identity)
        return identity

    identity = await call_with_key(
        servers, trust, store, retry or RetryPolicy(), replace, on_failure
    )
    store.save(identity)
    return identity


async def call_with_key[Result](
    servers: Sequence[str],
    trust: Trust,
    keys: PendingKeyStore,
    retry: RetryPolicy,
    work: Callable[[Stub, ec.EllipticCurvePrivateKey], Awaitable[Result]],
    on_failure: OnFailure = lambda _: None,
) -> Result:
    """Run `work` with the pending key on one server after another.

    A key left by an earlier request may belong to another node by now; then it is replaced, once.
    """
    if not servers:
        raise EnrollmentError("no server address is configured", code="INVALID_ARGUMENT")
    addresses = [normal_address(server) for server in servers]
    is_left_over = keys.has_pending_key()

    async def attempt(address: str) -> Result:
        return await call_server(
            address,
            trust,
            lambda channel: work(rpc.EnrollmentServiceStub(channel), keys.pending_key()),
        )

    try:
        return await try_servers(addresses, retry, attempt, on_failure)
    except EnrollmentError as error:
        if not is_left_over or getattr(error, "reason", "") != Reason.KEY_IN_USE:
            raise
    keys.discard_pending_key()
    return await try_servers(addresses, retry, attempt, on_failure)


def check_expectation(token: UnverifiedToken, expect: Expectation) -> None:
    """Compare a token with what the operator knows of the cluster.

    Raises:
        TokenInvalid: the token is for another role.
        EnrollmentError: the token is for another cluster, or carries another CA.
    """
    claims = token.claims
    if expect.role not in (None, claims.role):
        raise TokenInvalid(
            f"this token is for a {claims.role}, not for a {expect.role}: `zlayerd token create"
            f" --role {expect.role}` makes one",
            code="token_invalid",
        )
    if expect.cluster_id is not None and expect.cluster_id != claims.cluster_id:
        raise EnrollmentError(
            f"the token is for cluster {claims.cluster_id}, not {expect.cluster_id}",
            code="FAILED_PRECONDITION",
        )
    if not expect.ca_fingerprints:
        return
    wanted = [_bare_fingerprint(text) for text in expect.ca_fingerprints]
    for fingerprint in token.fingerprints():
        if not any(hmac.compare_digest(fingerprint, expected) for expected in wanted):
            raise EnrollmentError(
                f"the token's CA has the fingerprint sha256:{fingerprint}, which is not the"
                " expected one",
                code="FAILED_PRECONDITION",
            )


def _bare_fingerprint(text: str) -> str:
    return text.strip().lower().removeprefix("sha256:").replace(":", "")


def _register_request(
    token_line: str, key: ec.EllipticCurvePrivateKey, machine: Machine
) -> pb.RegisterRequest:
    return pb.RegisterRequest(
        bootstrap_token=token_line,
        csr_der=new_csr(key),
        profile=pb.NodeProfile(
            name=machine.name,
            os=machine.os,
            arch=machine.arch,
            version=machine.version,
            cpu_cores=machine.cpu_cores,
            memory_bytes=machine.memory_bytes,
            disk_bytes=machine.disk_bytes,
        ),
        labels=dict(machine.labels),
        clock_ms=max(1, int(time.time() * 1000)),
    )


def _renew_request(old: Identity, key: ec.EllipticCurvePrivateKey, nonce: bytes) -> pb.RenewRequest:
    old_certificate = profiles.der(parse_pem(old.cert_pem.encode(), "cert.pem")[0])
    old_key = load_key(old.key_pem.encode(), "key.pem")
    csr = new_csr(key)
    content = proof.signed_bytes(old.cluster_id, old_certificate, csr, nonce)
    return pb.RenewRequest(
        old_certificate_der=old_certificate,
        csr_der=csr,
        nonce=nonce,
        signature=proof.sign(old_key, content),
    )


def _identity_from_response(
    certificate: bytes, ca_ders: Sequence[bytes], key: ec.EllipticCurvePrivateKey, trust: Trust
) -> Identity:
    """Build the identity from a response, checked as if the server had not been verified.

    Raises:
        EnrollmentError: it is not what was requested.
    """
    try:
        cas = check_cas(list(ca_ders), "the answer")
        check_worker(certificate, cas, trust.cluster_id)
        leaf = profiles.pem_of_der(certificate)
        bundle = "".join(profiles.pem(ca).decode() for ca in cas)
        return Identity.of(leaf, key_pem(key).decode(), bundle, "the answer")
    except IdentityError as error:
        raise EnrollmentError(f"the server's answer can't be used: {error}") from error


def _is_valid_now(identity: Identity) -> bool:
    return identity.not_before <= datetime.now(UTC) < identity.not_after


def _check_valid_now(identity: Identity) -> None:
    """Check the validity against this machine's clock, which the server may not have done.

    Raises:
        ClockSkew: the certificate is not valid at this machine's time.
    """
    if not _is_valid_now(identity):
        raise ClockSkew(
            f"the new certificate is valid from {identity.not_before:%F %T} to"
            f" {identity.not_after:%F %T} UTC, and this machine's clock says"
            f" {datetime.now(UTC):%F}: one of the two clocks is wrong"
        )
