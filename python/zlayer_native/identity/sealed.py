"""Encryption of a secret for the holder of one P-256 key, by HPKE (RFC 9180).

    box   = 0x01 | encapsulated key (65) | ciphertext with its tag
    suite = DHKEM(P-256, HKDF-SHA256), HKDF-SHA256, AES-256-GCM; base mode, no associated data
    info  = "zlayer-sealed-authority-v1" 0x00 context

A box can only be decrypted with the recipient's key and the same context.
"""

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import IdentityError

_VERSION = b"\x01"
_PURPOSE = b"zlayer-sealed-authority-v1"
_SUITE = hpke.Suite(hpke.KEM.P256, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)


def seal(recipient: ec.EllipticCurvePublicKey, secret: bytes, context: str) -> bytes:
    """Encrypt a secret for the holder of a P-256 key.

    Args:
        recipient: public key; its private half opens the box.
        secret: content of the box.
        context: text that names the use of the box; opening needs the same.
    """
    return _VERSION + _SUITE.encrypt(secret, recipient, info=_info(context))


def open_sealed(key: ec.EllipticCurvePrivateKey, box: bytes, context: str) -> bytes:
    """Decrypt a box that `seal` made for this key and context.

    Raises:
        IdentityError: the box is for another key or context, or was changed.
    """
    if box.startswith(_VERSION):
        try:
            return _SUITE.decrypt(box[len(_VERSION) :], key, info=_info(context))
        except TypeError, ValueError, InvalidTag:  # `TypeError`: a key of another curve.
            pass
    raise IdentityError(
        "the CA's keys can't be decrypted: they were encrypted for another server, or were modified"
    )


def _info(context: str) -> bytes:
    return _PURPOSE + b"\0" + context.encode()
