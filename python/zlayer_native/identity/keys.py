"""Generation and loading of private keys, which are never printed. TLS always uses P-256."""

import hashlib
from collections.abc import Callable
from typing import Any

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

from zlayer_native.errors import IdentityError
from zlayer_native.identity.passphrase import Passphrase


def new_key() -> ec.EllipticCurvePrivateKey:
    """Make a new P-256 key."""
    return ec.generate_private_key(ec.SECP256R1())


def key_pem(
    key: ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey,
    passphrase: Passphrase | None = None,
) -> bytes:
    """Return the key as PKCS #8 PEM, encrypted if there is a passphrase."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(passphrase.value)
        if passphrase
        else serialization.NoEncryption(),
    )


def is_sealed(pem: bytes) -> bool:
    """Whether a key in PKCS #8 PEM is encrypted."""
    return b"-----BEGIN ENCRYPTED PRIVATE KEY-----" in pem


def load_key(
    pem: bytes, what: str, passphrase: Passphrase | None = None
) -> ec.EllipticCurvePrivateKey:
    """Read a P-256 key.

    Args:
        pem: PEM.
        what: name of the key's source, for error messages.
        passphrase: decrypts the key if it is encrypted.

    Raises:
        IdentityError: the PEM holds no such key. The message never includes its bytes.
    """
    key = _load(pem, what, passphrase)
    if not (isinstance(key, ec.EllipticCurvePrivateKey) and is_p256(key.public_key())):
        raise IdentityError(f"{what} is not a P-256 key")
    return key


def load_signer_key(
    pem: bytes, what: str, passphrase: Passphrase | None = None
) -> ed25519.Ed25519PrivateKey:
    """Read an Ed25519 key; otherwise as `load_key`."""
    key = _load(pem, what, passphrase)
    if not isinstance(key, ed25519.Ed25519PrivateKey):
        raise IdentityError(f"{what} is not an Ed25519 key")
    return key


def _load(pem: bytes, what: str, passphrase: Passphrase | None) -> object:
    read: Callable[..., Any] = serialization.load_pem_private_key
    needed_passphrase = passphrase if is_sealed(pem) else None
    try:
        return read(pem, password=needed_passphrase and needed_passphrase.value)
    except TypeError:
        raise IdentityError(f"{what} is encrypted, and there is no passphrase configured") from None
    except ValueError, UnsupportedAlgorithm:
        if needed_passphrase is not None:
            raise IdentityError(
                f"{what}: the passphrase of {needed_passphrase.source} does not open it: the"
                " passphrase is wrong, or the key is damaged"
            ) from None
        # The library's own message may quote what it read.
        raise IdentityError(f"{what} holds no readable private key (truncated?)") from None


def is_p256(key: object) -> bool:
    """Whether it is an EC public key on the curve P-256."""
    return isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, ec.SECP256R1)


def public_der(key: ec.EllipticCurvePublicKey) -> bytes:
    """Return the SubjectPublicKeyInfo: named curve, uncompressed point."""
    return key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )


def key_hash(key: ec.EllipticCurvePublicKey) -> str:
    """Return the hex SHA-256 of the SubjectPublicKeyInfo, which identifies a key in the log."""
    return hashlib.sha256(public_der(key)).hexdigest()
