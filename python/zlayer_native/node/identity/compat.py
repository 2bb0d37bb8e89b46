"""Tokens of release 2d6d296.

They have today's layout, but their last 64 bytes are an Ed25519 signature and their id is random.
Anyone with `token.key` can therefore make one for any id, and a good signature is not enough:
`zlayer_native.node.enroll.compat.check_token` decides whether such a token is accepted.
"""

from __future__ import annotations

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ed25519

_DOMAIN = b"zlayer-bootstrap-token\0"
_SIGNATURE_BYTES = 64


def is_signed_token(signer: ed25519.Ed25519PrivateKey, content: bytes) -> bool:
    """Whether the bytes of a token are signed with this key, as release 2d6d296 signed them."""
    signed, signature = content[:-_SIGNATURE_BYTES], content[-_SIGNATURE_BYTES:]
    try:
        signer.public_key().verify(signature, _DOMAIN + signed)
    except InvalidSignature:
        return False
    return True
