"""A server's certificate with its private key, and the file that keeps the two together."""

from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import IdentityError
from zlayer_native.identity import profiles
from zlayer_native.identity.authority_files import CERTIFICATE_BEGIN
from zlayer_native.identity.certificate import parse_pem
from zlayer_native.identity.keys import key_pem, load_key
from zlayer_native.system.files import private_files as files


@dataclass(frozen=True)
class KeyPair:
    """A certificate and its key as PEM texts. The key is a secret and not part of the repr."""

    cert_pem: str
    key_pem: str = field(repr=False)
    not_before: datetime
    not_after: datetime

    @classmethod
    def of(cls, key: ec.EllipticCurvePrivateKey, certificate: x509.Certificate) -> KeyPair:
        """Make the pair of a certificate and its key."""
        return cls(
            profiles.pem(certificate).decode(),
            key_pem(key).decode(),
            certificate.not_valid_before_utc,
            certificate.not_valid_after_utc,
        )

    @property
    def renew_at(self) -> datetime:
        """Time at which the certificate is renewed: halfway through its lifetime."""
        return self.not_before + (self.not_after - self.not_before) / 2

    def save(self, path: Path) -> None:
        """Write key and certificate into one file, so that they always belong together.

        Raises:
            IdentityError: the file can't be written.
        """
        files.write_private(path, (self.key_pem + self.cert_pem).encode())

    @classmethod
    def load(cls, path: Path) -> tuple[KeyPair, x509.Certificate]:
        """Load a pair from the file that `save` wrote.

        Raises:
            IdentityError: it can't be read, or the key does not match the certificate.
        """
        content = files.read_private(path)
        key_part, marker, certificate_part = content.partition(CERTIFICATE_BEGIN)
        key = load_key(key_part, str(path))
        certificate = parse_pem(marker + certificate_part, str(path))[0]
        if certificate.public_key() != key.public_key():
            raise IdentityError(f"{path}: the key does not match the certificate")
        return cls.of(key, certificate), certificate
