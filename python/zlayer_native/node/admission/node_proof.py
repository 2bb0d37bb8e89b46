"""Authentication of workers' requests by a signature with their certificate's key.

The enrolment endpoint requests no TLS client certificate, so the proof is in the message: the
certificate, and a signature by its key over the whole request and a nonce from this server.
"""

from collections.abc import Callable

from zlayer_native.enrollment.rpc_status import RateLimited
from zlayer_native.errors import EnrollmentError, IdentityError, ProofRefused
from zlayer_native.identity import proof
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.certificate import WorkerCertificate, check_worker
from zlayer_native.node.admission.rate_limits import Buckets

#: Rate limit of authenticated requests per node: a burst for retries, then one in ten seconds.
NODE_BURST, _NODE_PER_SECOND = 5, 0.1
#: Number of nodes whose rate is tracked. A full cluster spreads its renewals over 12 hours.
_NODES_KEPT = 10_000


class NodeProofs:
    """Verifies proofs, and rate-limits each node.

    Attributes:
        nonces: issues the nonces that proofs must sign.
    """

    def __init__(self, authority: Authority, monotonic: Callable[[], float]) -> None:
        self._authority = authority
        self._monotonic = monotonic
        self._rates = Buckets(_NODE_PER_SECOND, NODE_BURST, _NODES_KEPT)
        self.nonces = proof.Nonces(monotonic)

    def check(
        self, certificate: bytes, content: bytes, nonce: bytes, signature: bytes, domain: bytes
    ) -> WorkerCertificate:
        """Return the certificate once the signature of its key is verified; it may have expired.

        Args:
            certificate: DER.
            content: the request, in the form that `proof.signed_bytes` accepts.
            nonce: issued by this server.
            signature: DER.
            domain: what the proof is for.

        Raises:
            ProofRefused: the certificate is not this cluster's, or the proof is invalid.
            EnrollmentError: code ABORTED for a stale nonce.
            RateLimited: this node sends too many requests.
        """
        cluster_id = self._authority.cluster_id
        try:
            worker = check_worker(certificate, self._authority.certificates, cluster_id)
        except IdentityError as error:
            raise ProofRefused(str(error), code="UNAUTHENTICATED") from error
        if not self.nonces.is_good(nonce):
            raise EnrollmentError("the nonce is not valid", code="ABORTED", retryable=True)
        signed = proof.signed_bytes(cluster_id, certificate, content, nonce, domain)
        proof.verify(worker.public_key, signature, signed)
        wait_s = self._rates.take(worker.node_id, self._monotonic())
        if wait_s:
            raise RateLimited(
                f"node {worker.node_id} sends too many requests", retry_after_s=wait_s
            )
        return worker
