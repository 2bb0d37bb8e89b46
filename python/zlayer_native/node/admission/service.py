"""The gRPC handlers for enrolment, certificate renewal, and changes of a node's labels or name.

Every call passes the same checks: TLS version, concurrency, rate, parsing. An error becomes one of
the statuses of `rpc_status`. Text of a request is logged only after `printable`.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Protocol

import grpc
from google.protobuf.message import DecodeError, Message

from zlayer_native._proto.zlayer.cluster.v1 import enrollment_pb2 as pb
from zlayer_native._proto.zlayer.cluster.v1 import member_pb2
from zlayer_native.enrollment.reasons import Reason
from zlayer_native.enrollment.rpc_status import (
    IdentityCopied,
    RateLimited,
    RpcStatus,
    printable,
    status_for,
)
from zlayer_native.errors import InvalidRequest
from zlayer_native.identity import proof
from zlayer_native.identity.authority import Authority
from zlayer_native.model.certificates import WORKER_LIFE
from zlayer_native.node.admission.admission import Admission, WorkerJoinRequest
from zlayer_native.node.admission.control_state import ControlState
from zlayer_native.node.admission.member_changes import MemberChanges, SignedBy
from zlayer_native.node.admission.node_proof import NodeProofs
from zlayer_native.node.admission.rate_limits import Bucket
from zlayer_native.node.admission.renewal import CertificateRenewer, RenewalRequest
from zlayer_native.node.admission.server_admission import ServerAdmission, ServerJoinRequest
from zlayer_native.node.admission.token_validator import TokenValidator
from zlayer_native.system.log import get_logger

SERVICE_NAME = pb.DESCRIPTOR.services_by_name["EnrollmentService"].full_name
MEMBER_SERVICE_NAME = member_pb2.DESCRIPTOR.services_by_name["MemberService"].full_name

#: Maximum size of a request in bytes. A Register with the longest token and 32 long labels fits.
MESSAGE_BYTES_MAX = 16 * 1024

#: Refusals logged per second, and their burst; `counts` includes all of them.
_LOG_PER_SECOND, _LOG_BURST = 10, 50

_log = get_logger("zlayer_native.enroll.service")


@dataclass(frozen=True, kw_only=True)
class EnrollmentPolicy:
    """Lifetimes and limits of the service.

    Attributes:
        certificate_life: life of a worker's certificate.
        renewal_grace: how long after its expiry a certificate can be renewed without a token.
        requests_per_second: rate of all callers together, also the burst.
        in_flight_max: concurrent calls; the worker port forwards no more connections than that.
    """

    certificate_life: timedelta = WORKER_LIFE
    renewal_grace: timedelta = timedelta(days=7)
    requests_per_second: int = 500
    in_flight_max: int = 64


@dataclass(frozen=True)
class LeaseTerms:
    """The first lease of a new worker, in seconds."""

    ttl_secs: int
    grace_secs: int


class Context(Protocol):
    """The part of grpc.aio's context that the service uses."""

    def auth_context(self) -> Any:
        """Return the properties of the transport."""

    async def abort(self, code: grpc.StatusCode, details: str, metadata: Any) -> Any:
        """End the call; always raises."""


class EnrollmentService:
    """Implements the calls of the Enrollment service."""

    def __init__(
        self,
        authority: Authority,
        state: ControlState,
        lease_terms: Callable[[], LeaseTerms],
        policy: EnrollmentPolicy | None = None,
        *,
        raft_addresses: Callable[[], Sequence[str]] = tuple,
        now: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        policy = policy or EnrollmentPolicy()
        self._authority = authority
        self._lease_terms = lease_terms
        self._monotonic = monotonic
        self._in_flight = 0
        self._in_flight_max = policy.in_flight_max
        self._rate = Bucket(policy.requests_per_second, policy.requests_per_second)
        self._log_rate = Bucket(_LOG_PER_SECOND, _LOG_BURST)
        life = policy.certificate_life
        tokens = TokenValidator(authority, state, now=now)
        self._admission = Admission(authority, state, tokens, life=life, now=now)
        self._servers = ServerAdmission(authority, state, tokens, raft_addresses)
        self._proofs = NodeProofs(authority, monotonic)
        self._renewal = CertificateRenewer(
            authority, state, self._proofs, life=life, grace=policy.renewal_grace, now=now
        )
        self._members = MemberChanges(state, self._proofs, now=now)
        #: Call counts, keyed by the lower-case method name on success and by the reason on refusal.
        self.counts: Counter[str] = Counter()

    def handlers(self) -> Sequence[grpc.GenericRpcHandler]:
        """Return the methods for a grpc.aio server. They take bytes: parsing is checked here."""
        methods = {
            "Register": self._handler(pb.RegisterRequest, self._register),
            "JoinServer": self._handler(pb.JoinServerRequest, self._join_server),
            "Challenge": self._handler(pb.ChallengeRequest, self._challenge),
            "Renew": self._handler(pb.RenewRequest, self._renew),
        }
        member_methods = {
            "ChangeLabels": self._handler(member_pb2.ChangeLabelsRequest, self._change_labels),
            "ChangeName": self._handler(member_pb2.ChangeNameRequest, self._change_name),
            "GetTokenId": self._handler(member_pb2.GetTokenIdRequest, self._get_token_id),
        }
        return [
            grpc.method_handlers_generic_handler(SERVICE_NAME, methods),
            grpc.method_handlers_generic_handler(MEMBER_SERVICE_NAME, member_methods),
        ]

    def metrics(self) -> dict[str, float]:
        """Return counters by name, in the form of the core's own."""
        # Alerts watch this counter, so it is exported from the start; they would miss its first
        # increment otherwise.
        exported = self.counts.keys() | {Reason.IDENTITY_COPIED}
        refused = {reason: self.counts[reason] for reason in Reason if reason in exported}
        return {
            "enrollments_total": self.counts["register"],
            "server_enrollments_total": self.counts["joinserver"],
            "renewals_total": self.counts["renew"],
            "enrollment_calls_refused_total": sum(refused.values()),
            **{f"enrollment_calls_refused_total_{name}": n for name, n in refused.items()},
        }

    def _handler[Request: Message, Response: Message](
        self,
        kind: type[Request],
        work: Callable[[Request], Awaitable[Response]],
    ) -> grpc.RpcMethodHandler[bytes, bytes]:
        async def handle(content: bytes, context: Context) -> bytes:
            try:
                response = await self._run_with_limits(kind, work, content, context)
            except asyncio.CancelledError:
                raise
            except Exception as error:
                status = status_for(error)
                self._record_refusal(status, error)
                await context.abort(status.code, status.text, status.metadata())
                raise  # Not reached: abort raises.
            self.counts[kind.DESCRIPTOR.name.removesuffix("Request").lower()] += 1
            return response.SerializeToString()

        return grpc.unary_unary_rpc_method_handler(handle)

    async def _run_with_limits[Request: Message, Response: Message](
        self,
        kind: type[Request],
        work: Callable[[Request], Awaitable[Response]],
        content: bytes,
        context: Context,
    ) -> Response:
        _check_tls(context)
        if self._in_flight >= self._in_flight_max:
            raise RateLimited("too many machines are joining at once")
        wait_s = self._rate.take(self._monotonic())
        if wait_s:
            raise RateLimited("too many machines are joining", retry_after_s=wait_s)
        self._in_flight += 1
        try:
            return await work(_parse(kind, content))
        finally:
            self._in_flight -= 1

    async def _register(self, request: pb.RegisterRequest) -> pb.RegisterResponse:
        profile = request.profile
        joined = await self._admission.admit(
            WorkerJoinRequest(
                token=request.bootstrap_token,
                csr=request.csr_der,
                name=profile.name,
                labels=dict(request.labels),
                clock_ms=request.clock_ms,
                profile={
                    "os": profile.os,
                    "arch": profile.arch,
                    "version": profile.version,
                    "cpu_cores": profile.cpu_cores,
                    "memory_bytes": profile.memory_bytes,
                    "disk_bytes": profile.disk_bytes,
                },
            )
        )
        _log.info("a machine enrolled", node_id=joined.node_id, token=joined.token_jti)
        terms = self._lease_terms()
        return pb.RegisterResponse(
            node_id=joined.node_id,
            certificate_der=joined.certificate,
            ca_der=self._authority.ca_der_list,
            cluster_id=self._authority.cluster_id,
            labels=dict(joined.labels),
            heartbeat_ttl_secs=terms.ttl_secs,
            heartbeat_grace_secs=terms.grace_secs,
        )

    async def _join_server(self, request: pb.JoinServerRequest) -> pb.JoinServerResponse:
        joined = await self._servers.admit(
            ServerJoinRequest(
                token=request.bootstrap_token,
                csr=request.csr_der,
                name=request.name,
                node_id=request.node_id,
                raft_addr=request.raft_addr,
                api_addr=request.api_addr,
                levels=(request.feature_level_min, request.feature_level_max),
            )
        )
        _log.info("a server enrolled", node_id=joined.node_id, token=joined.token_jti)
        return pb.JoinServerResponse(
            node_id=joined.node_id,
            certificate_der=joined.certificate,
            ca_der=self._authority.ca_der_list,
            cluster_id=self._authority.cluster_id,
            sealed_authority=joined.sealed_authority,
        )

    async def _challenge(self, _: pb.ChallengeRequest) -> pb.ChallengeResponse:
        nonce = self._proofs.nonces.new()
        return pb.ChallengeResponse(nonce=nonce, valid_secs=proof.NONCE_SECS)

    async def _renew(self, request: pb.RenewRequest) -> pb.RenewResponse:
        certificate = await self._renewal.renew(
            RenewalRequest(
                old_certificate=request.old_certificate_der,
                csr=request.csr_der,
                nonce=request.nonce,
                signature=request.signature,
                token=request.bootstrap_token,
            )
        )
        return pb.RenewResponse(certificate_der=certificate, ca_der=self._authority.ca_der_list)

    async def _change_labels(
        self, request: member_pb2.ChangeLabelsRequest
    ) -> member_pb2.ChangeLabelsResponse:
        signed = SignedBy(request.certificate_der, request.nonce, request.signature)
        node_id, labels = await self._members.change_labels(signed, request.set, request.unset)
        _log.info("a worker changed its labels", node_id=node_id)
        return member_pb2.ChangeLabelsResponse(labels=labels)

    async def _change_name(
        self, request: member_pb2.ChangeNameRequest
    ) -> member_pb2.ChangeNameResponse:
        signed = SignedBy(request.certificate_der, request.nonce, request.signature)
        node_id = await self._members.change_name(signed, request.name)
        _log.info("a worker changed its name", node_id=node_id)
        return member_pb2.ChangeNameResponse()

    async def _get_token_id(
        self, request: member_pb2.GetTokenIdRequest
    ) -> member_pb2.GetTokenIdResponse:
        signed = SignedBy(request.certificate_der, request.nonce, request.signature)
        return member_pb2.GetTokenIdResponse(token_id=await self._members.token_id(signed))

    def _record_refusal(self, status: RpcStatus, error: Exception) -> None:
        self.counts[status.reason] += 1
        if status.reason is Reason.INTERNAL:
            _log.error("an enrolment call failed", exc_info=error)
        elif status.reason is Reason.CANNOT_SIGN:
            _log.error("can't sign certificates", why=str(error))
        elif isinstance(error, IdentityCopied):
            # Bypasses `_log_rate`, which other callers can exhaust. Renewals have a per-node rate
            # limit.
            _log.warning(
                "the identity of a node was copied: a certificate was to be renewed a second time,"
                " with another key; if no backup of its folder was restored, remove the node",
                node_id=error.node_id,
            )
        elif not self._log_rate.take(self._monotonic()):
            reason = printable(str(error.__cause__ or error))
            _log.info("an enrolment call was refused", reason=status.reason, why=reason)


def _check_tls(context: Context) -> None:
    """Refuse TLS 1.2: a grpcio server has no setting for that, so every call is checked."""
    versions = context.auth_context().get("ssl_tls_version")
    if not versions or versions[0] != b"TLSv1.3":
        raise InvalidRequest("TLS 1.3 is required", code=Reason.TLS_VERSION)


def _parse[Request: Message](kind: type[Request], content: bytes) -> Request:
    if len(content) > MESSAGE_BYTES_MAX:
        raise InvalidRequest(
            f"the request has {len(content)} bytes; the limit is {MESSAGE_BYTES_MAX}",
            code=Reason.TOO_LARGE,
        )
    try:
        return kind.FromString(content)
    # The pure-Python protobuf parser raises UnicodeDecodeError for invalid strings.
    except DecodeError, RecursionError, UnicodeDecodeError:
        # The parser's text may quote the message, and with it a token.
        raise InvalidRequest("the request can't be parsed", code=Reason.MALFORMED) from None
