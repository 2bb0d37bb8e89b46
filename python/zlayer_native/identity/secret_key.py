"""Encryption of the secrets of services.

    sealed = nonce (12) | ciphertext | tag (16)

The cipher is AES-256-GCM, with the secret's name as associated data. The keys are derived by
HKDF-SHA256 from `token.key`, which all servers share and a CA rotation keeps.
"""

import base64
import hmac
import os

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from zlayer_native.errors import IdentityError
lazy from zlayer_native.model.generated.commands import SealedSecret

_NONCE_BYTES = 12
_ID_BYTES = 16


class SecretKey:
    """Encrypts and decrypts the secrets of one cluster.

    Attributes:
        key_id: identifies this key without revealing anything about it.
        session_key: a separate key for browser sessions.
    """

    def __init__(self, material: bytes) -> None:
        def derive(purpose: bytes) -> bytes:
            info = b"zlayer-secrets-v1\0" + purpose
            return HKDF(hashes.SHA256(), length=32, salt=None, info=info).derive(material)

        self._cipher = AESGCM(derive(b"encryption"))
        self._hash_key = derive(b"value id")
        self._name_key = derive(b"names by value")
        self.session_key = derive(b"browser sessions")
        self.key_id = derive(b"key id")[:_ID_BYTES].hex()

    def seal(self, name: str, value: bytes) -> SealedSecret:
        """Encrypt a value of the secret `name`."""
        nonce = os.urandom(_NONCE_BYTES)
        sealed = nonce + self._cipher.encrypt(nonce, value, name.encode())
        digest = hmac.digest(self._hash_key, name.encode() + b"\0" + value, "sha256")
        return {
            "id": digest[:_ID_BYTES].hex(),
            "key_id": self.key_id,
            "is_text": _is_text(value),
            "sealed": base64.b64encode(sealed).decode(),
        }

    def name_for(self, project: str, owner: str, value: bytes) -> str:
        """Derive a stable secret name from an owner and a value, without revealing the value."""
        digest = hmac.digest(self._name_key, f"{project}\0{owner}\0".encode() + value, "sha256")
        return f"job-{digest[:_ID_BYTES].hex()}"

    def open(self, name: str, value: SealedSecret) -> bytes:
        """Decrypt a value of the secret `name`.

        Raises:
            IdentityError: it was encrypted with another key, or has been changed.
        """
        if value["key_id"] != self.key_id:
            raise IdentityError(
                f"it is encrypted with another cluster's key: run `zlayerd secret put {name}` again"
            )
        try:
            sealed = base64.b64decode(value["sealed"])
            return self._cipher.decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], name.encode())
        except InvalidTag, ValueError:
            raise IdentityError(
                f"it is damaged: remove the secret {name}, and set it again with `zlayerd secret"
                f" put {name}`"
            ) from None


def _is_text(value: bytes) -> bool:
    try:
        return "\0" not in value.decode()
    except UnicodeDecodeError:
        return False
