"""HPKE (RFC 9180) for one message: base mode, DHKEM(P-256, HKDF-SHA256), HKDF-SHA256, AES-GCM.

cryptography has HPKE only from version 47 on, which many programs can't install. This module
combines its primitives as sections 4.1 and 5.1 of the RFC say; tests compare it with the RFC's
vector and with cryptography's HPKE.
"""

from __future__ import annotations

import enum
import hmac

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

_LABEL_PREFIX = b"HPKE-v1"
_MODE_BASE = b"\x00"
_KEM_ID, _KDF_ID = b"\x00\x10", b"\x00\x01"
#: Sizes of an uncompressed point of P-256, of the KEM's shared secret, and of a nonce.
_POINT_BYTES, _SECRET_BYTES, _NONCE_BYTES = 65, 32, 12


class Aead(enum.Enum):
    """Cipher of the message, with its id in the RFC and the size of its key."""

    AES_128_GCM = b"\x00\x01", 16
    AES_256_GCM = b"\x00\x02", 32


def encrypt(
    recipient: ec.EllipticCurvePublicKey,
    plaintext: bytes,
    *,
    aead: Aead,
    info: bytes,
    aad: bytes = b"",
) -> bytes:
    """Return the encapsulated key, followed by the ciphertext with its tag.

    Raises:
        ValueError: the key is not a P-256 key.
    """
    ephemeral = ec.generate_private_key(ec.SECP256R1())
    encapsulated = _point(ephemeral.public_key())
    secret = _shared_secret(ephemeral.exchange(ec.ECDH(), recipient), encapsulated, recipient)
    cipher, nonce = _key_schedule(secret, aead, info)
    return encapsulated + cipher.encrypt(nonce, plaintext, aad)


def decrypt(
    key: ec.EllipticCurvePrivateKey, message: bytes, *, aead: Aead, info: bytes, aad: bytes = b""
) -> bytes:
    """Return the plaintext of what `encrypt` made.

    Raises:
        ValueError: the key is not a P-256 key, or the message does not start with a P-256 point.
        cryptography.exceptions.InvalidTag: it is for another key or `info`, or was changed.
    """
    encapsulated, ciphertext = message[:_POINT_BYTES], message[_POINT_BYTES:]
    if len(encapsulated) != _POINT_BYTES:
        raise ValueError("the message is shorter than an encapsulated key")
    # Refuses a point that is not on the curve, as section 7.1.4 requires.
    sender = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), encapsulated)
    secret = _shared_secret(key.exchange(ec.ECDH(), sender), encapsulated, key.public_key())
    cipher, nonce = _key_schedule(secret, aead, info)
    return cipher.decrypt(nonce, ciphertext, aad)


def _shared_secret(dh: bytes, encapsulated: bytes, recipient: ec.EllipticCurvePublicKey) -> bytes:
    suite = b"KEM" + _KEM_ID
    prk = _extract(suite, b"", b"eae_prk", dh)
    return _expand(suite, prk, b"shared_secret", encapsulated + _point(recipient), _SECRET_BYTES)


def _key_schedule(shared_secret: bytes, aead: Aead, info: bytes) -> tuple[AESGCM, bytes]:
    """Return the cipher, and the nonce of the first message."""
    aead_id, key_bytes = aead.value
    suite = b"HPKE" + _KEM_ID + _KDF_ID + aead_id
    context = (
        _MODE_BASE
        + _extract(suite, b"", b"psk_id_hash", b"")
        + _extract(suite, b"", b"info_hash", info)
    )
    secret = _extract(suite, shared_secret, b"secret", b"")
    key = _expand(suite, secret, b"key", context, key_bytes)
    return AESGCM(key), _expand(suite, secret, b"base_nonce", context, _NONCE_BYTES)


def _extract(suite: bytes, salt: bytes, label: bytes, material: bytes) -> bytes:
    """The RFC's LabeledExtract. HKDF's extraction is an HMAC with the salt as its key."""
    return hmac.digest(salt, _LABEL_PREFIX + suite + label + material, "sha256")


def _expand(suite: bytes, prk: bytes, label: bytes, info: bytes, length: int) -> bytes:
    """The RFC's LabeledExpand."""
    labeled = length.to_bytes(2, "big") + _LABEL_PREFIX + suite + label + info
    return HKDFExpand(hashes.SHA256(), length, labeled).derive(prk)


def _point(key: ec.EllipticCurvePublicKey) -> bytes:
    return key.public_bytes(
        serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint
    )
