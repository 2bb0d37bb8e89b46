"""Renewal of worker certificates on proof of the old key.

A certificate that expired while the machine was off can be renewed within a grace period, and after
that for one use of a token. A removed node's certificate is never renewed. Each certificate has one
successor, so a renewal with a second key proves that the identity was copied.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from zlayer_native.enrollment.rpc_status import IdentityCopied
from zlayer_native.errors import EnrollmentError, KeyInUse, KeyUnknown, NodeNotFound, ProofRefused
from zlayer_native.identity import profiles, proof
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.certificate import WorkerCertificate
from zlayer_native.identity.csr import CSR_BYTES_MAX, check_csr
from zlayer_native.identity.keys import key_hash
from zlayer_native.model.generated.commands import Readmit, RenewCertificate
from zlayer_native.node.admission.admission import certificate_record
from zlayer_native.node.admission.control_state import ControlState
from zlayer_native.node.admission.node_proof import NodeProofs
from zlayer_native.node.admission.token_validator import TokenValidator
from zlayer_native.system.log import get_logger

_log = get_logger("zlayer_native.enroll.renewal")


@dataclass(frozen=True, kw_only=True)
class RenewalRequest:
    """A renewal request, not yet checked. Certificate and CSR are DER."""

    old_certificate: bytes
    csr: bytes
    nonce: bytes
    signature: bytes
    token: str = field(default="", repr=False)


class CertificateRenewer:
    """Renews certificates for machines that prove their old key."""

    def __init__(
        self,
        authority: Authority,
        state: ControlState,
        proofs: NodeProofs,
        *,
        life: timedelta,
        grace: timedelta,
        now: Callable[[], float],
    ) -> None:
        self._authority = authority
        self._state = state
        self._proofs = proofs
        self._tokens = TokenValidator(authority, state, now=now)
        self._life = life
        self._grace = grace
        self._now = now

    async def renew(self, request: RenewalRequest) -> bytes:
        """Return the new certificate (DER). A repeat with the same keys changes nothing.

        Raises:
            ProofRefused: the certificate is not this cluster's, or the proof is invalid.
            EnrollmentError: code ABORTED for a stale nonce, FAILED_PRECONDITION for a certificate
                that expired too long ago, and comes without a token.
            TokenInvalid, TokenUsedUp: its token does not admit it.
            RateLimited: this node renews too often.
            NodeNotFound: the node was removed.
            InvalidRequest: the CSR is invalid.
            KeyInUse: the new key is the old one, the CA's, or another node's.
            KeyUnknown: the old key is not recorded for the node, and is not newer than the recorded
                keys.
            IdentityCopied: the certificate was renewed before, with another key.
            IdentityError: this server can't sign certificates now.
        """
        if len(request.csr) > CSR_BYTES_MAX:
            raise ProofRefused("the CSR is too long", code="UNAUTHENTICATED")
        old = self._proofs.check(
            request.old_certificate, request.csr, request.nonce, request.signature, proof.RENEWAL
        )
        public_key = check_csr(request.csr)
        hashed = key_hash(public_key)
        if hashed == old.key_hash or self._authority.is_own_key(hashed):
            raise KeyInUse("a renewal needs a new key", code="key_in_use")
        self._check_node(old.node_id)
        jti = await self._token_if_needed(old, request.token, hashed)
        serial = profiles.new_serial()
        not_after = self._authority.worker_not_after(self._life)
        renewal: RenewCertificate | Readmit = {
            "type": "renew_certificate",
            "node_id": old.node_id,
            "old_key_hash": old.key_hash,
            "certificate": certificate_record(serial, hashed, not_after),
        }
        if jti is not None:
            renewal = {
                "type": "readmit",
                "jti": jti,
                "node_id": old.node_id,
                "old_key_hash": old.key_hash,
                "certificate": renewal["certificate"],
            }
        try:
            outcome = await self._state.propose(renewal)
        except KeyUnknown:
            await self._state.read_barrier()
            # The cluster may have been restored from a backup that predates this certificate. If
            # not, the command is refused.
            await self._state.propose(
                {
                    "type": "note_certificate",
                    "node_id": old.node_id,
                    "certificate": certificate_record(
                        int(old.serial, 16), old.key_hash, old.not_after
                    ),
                }
            )
            outcome = await self._state.propose(renewal)
        if outcome["type"] == "identity_copied":
            raise IdentityCopied(
                f"node {old.node_id} has already renewed its certificate with another key; its"
                " identity may have been copied",
                node_id=old.node_id,
            )
        certificate = self._authority.sign_worker(
            old.node_id, public_key, serial=serial, not_after=not_after
        )
        _log.info("a certificate was renewed", node_id=old.node_id, serial=format(serial, "x"))
        return profiles.der(certificate)

    async def _token_if_needed(self, old: WorkerCertificate, line: str, hashed: str) -> str | None:
        """Validate the token and return its id; None within the grace period, which needs none."""
        if datetime.fromtimestamp(self._now(), UTC) <= old.not_after + self._grace:
            return None
        if not line:
            raise EnrollmentError(
                f"the certificate of node {old.node_id} expired too long ago; start it with a new"
                " token, and it comes back as the same node",
                code="FAILED_PRECONDITION",
            )
        role = "client" if self._state.node(old.node_id) is None else "worker"
        token, record = await self._tokens.validate(line, role)
        self._tokens.check_key(token, record, hashed)
        return token.jti

    def _check_node(self, node_id: int) -> None:
        if (node := self._state.node(node_id)) is not None:
            recorded_ms = node["since_ms"]
        elif (client := self._state.client(node_id)) is not None:
            recorded_ms = client["enrolled_ms"]
        else:
            raise NodeNotFound(f"there is no node {node_id}", code="node_not_found")
        self._authority.check_clock(datetime.fromtimestamp(recorded_ms / 1000, UTC))
