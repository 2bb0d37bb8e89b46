"""Proof of possession of a worker's key, for a renewal or a change of its node."""

import hashlib
import hmac
import secrets
from collections.abc import Callable, Iterable, Mapping

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import ProofRefused

#: Domain separation tags, so that a signature for one kind of request is invalid for the others.
RENEWAL = b"zlayer-renew-v1"
LABELS = b"zlayer-labels-v1"
NAME = b"zlayer-name-v1"
TOKEN_ID = b"zlayer-get-token-id-v1"

#: An ECDSA P-256 signature in DER has at most 72 bytes.
SIGNATURE_BYTES_MAX = 72

#: Lifetime of a nonce in seconds. A renewal takes well under a second.
NONCE_SECS = 60
_EXPIRY_BYTES, _RANDOM_BYTES, _MAC_BYTES = 8, 16, 32
NONCE_BYTES = _EXPIRY_BYTES + _RANDOM_BYTES + _MAC_BYTES


def signed_bytes(
    cluster_id: str, certificate: bytes, content: bytes, nonce: bytes, domain: bytes = RENEWAL
) -> bytes:
    """Return the bytes that the key of a certificate signs.

    Args:
        cluster_id: id of the cluster.
        certificate: the worker's certificate, DER.
        content: the request: the CSR (DER) of a renewal, `label_change`, or a name.
        nonce: issued by the server that receives the request.
        domain: what the proof is for.
    """
    return b"".join(
        (
            domain,
            b"\0",
            cluster_id.encode(),
            b"\0",
            hashlib.sha256(certificate).digest(),
            hashlib.sha256(content).digest(),
            nonce,
        )
    )


def label_change(new: Mapping[str, str], unset: Iterable[str]) -> bytes:
    """Return a change of labels as the bytes that are signed: sorted lines."""
    lines = [*(f"{key}={value}" for key, value in new.items()), *unset]
    return b"".join(sorted(f"{line}\n".encode() for line in lines))


def sign(key: ec.EllipticCurvePrivateKey, content: bytes) -> bytes:
    """Sign the proof; return it as DER."""
    return key.sign(content, ec.ECDSA(hashes.SHA256()))


def verify(key: ec.EllipticCurvePublicKey, signature: bytes, content: bytes) -> None:
    """Check a proof.

    Raises:
        ProofRefused: the signature is invalid.
    """
    if not 1 <= len(signature) <= SIGNATURE_BYTES_MAX:
        raise ProofRefused("the proof has the wrong length", code="UNAUTHENTICATED")
    try:
        key.verify(signature, content, ec.ECDSA(hashes.SHA256()))
    except InvalidSignature:
        raise ProofRefused(
            "the proof is not signed by the old key", code="UNAUTHENTICATED"
        ) from None


class Nonces:
    """Stateless nonces: each carries its expiry and a MAC under a per-process key.

    Expiry uses the monotonic clock, so a wall-clock jump can't revive an old nonce.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._key = secrets.token_bytes(32)

    def new(self) -> bytes:
        """Make a nonce that is valid for `NONCE_SECS`."""
        expires_ms = int((self._now() + NONCE_SECS) * 1000)
        body = expires_ms.to_bytes(_EXPIRY_BYTES, "big") + secrets.token_bytes(_RANDOM_BYTES)
        return body + self._mac(body)

    def is_good(self, nonce: bytes) -> bool:
        """Whether this process made the nonce and it has not expired."""
        if len(nonce) != NONCE_BYTES:
            return False
        body, mac = nonce[:-_MAC_BYTES], nonce[-_MAC_BYTES:]
        if not hmac.compare_digest(mac, self._mac(body)):
            return False
        return self._now() * 1000 < int.from_bytes(body[:_EXPIRY_BYTES], "big")

    def _mac(self, body: bytes) -> bytes:
        return hmac.digest(self._key, RENEWAL + b"-nonce\0" + body, "sha256")
