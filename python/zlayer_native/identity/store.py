"""A worker's identity, and its crash-safe storage in a folder.

    cert.pem  key.pem  ca.pem              the identity in use
    next-key.pem                           made before a request, so that a repeat has the same key
    next-ca.pem  next-cert.pem             the answer, until it has replaced the identity in use

Three files can't be replaced atomically, so the `next-` files act as a redo log. `next-cert.pem` is
written last and renamed last. Until it exists, the old identity is intact. While it exists,
recovery repeats the renames, which are idempotent. There is always a working identity.
"""

from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

lazy from cryptography.hazmat.primitives.asymmetric import ec

from zlayer_native.errors import IdentityError
from zlayer_native.identity.folder_format import check_format
from zlayer_native.system.files import private_files as files
lazy from zlayer_native.identity import profiles
lazy from zlayer_native.identity.certificate import check_cas, check_worker, parse_pem
lazy from zlayer_native.identity.keys import key_pem, load_key, new_key

_CERT, _KEY, _CA = "cert.pem", "key.pem", "ca.pem"
_NEXT_CERT, _NEXT_KEY, _NEXT_CA = "next-cert.pem", "next-key.pem", "next-ca.pem"

#: Renewal is due at half of a certificate's life, plus or minus this share of it.
_RENEWAL_JITTER = 0.1


@dataclass(frozen=True)
class Identity:
    """A worker's certificate, its key and the CAs it trusts. The key is not part of the repr."""

    node_id: int
    cluster_id: str
    cert_pem: str = field(repr=False)
    key_pem: str = field(repr=False)
    ca_pem: str = field(repr=False)
    not_before: datetime
    not_after: datetime

    @classmethod
    def of(cls, cert_pem: str, key_pem: str, ca_pem: str, what: str = "the identity") -> Identity:
        """Build an identity from its parts. Node and cluster come from the certificate's URI.

        Raises:
            IdentityError: a part can't be read, or the parts do not belong together.
        """
        certificates = parse_pem(cert_pem.encode(), what)
        if len(certificates) != 1:
            raise IdentityError(f"{what}: {len(certificates)} certificates, expected one")
        bundle = parse_pem(ca_pem.encode(), what)
        issuers = check_cas([profiles.der(certificate) for certificate in bundle], what)
        worker = check_worker(profiles.der(certificates[0]), issuers)
        if load_key(key_pem.encode(), what).public_key() != worker.public_key:
            raise IdentityError(f"{what}: the key does not match the certificate")
        return cls(
            node_id=worker.node_id,
            cluster_id=worker.cluster_id,
            cert_pem=cert_pem,
            key_pem=key_pem,
            ca_pem=ca_pem,
            not_before=worker.not_before,
            not_after=worker.not_after,
        )

    def to_json(self) -> dict[str, Any]:
        """Return the fields as JSON data. The result includes the private key."""
        times = {"not_before": str(self.not_before), "not_after": str(self.not_after)}
        return {**asdict(self), **times}

    @classmethod
    def of_json(cls, fields: Mapping[str, Any]) -> Identity:
        """Rebuild an identity from the result of `to_json`, without validation."""
        times = {key: datetime.fromisoformat(fields[key]) for key in ("not_before", "not_after")}
        return cls(**{**fields, **times})

    def renew_at(self, spread: float) -> datetime:
        """Return when to renew: at half life, moved by up to a tenth of the life.

        Args:
            spread: within -1..1, drawn by the caller, so that a fleet does not renew at once.
        """
        share = 0.5 + _RENEWAL_JITTER * max(-1.0, min(1.0, spread))
        return self.not_before + (self.not_after - self.not_before) * share


class IdentityStore:
    """The folder of one worker's identity. One process uses it at a time."""

    def __init__(self, folder: Path) -> None:
        self.folder = files.resolve_trusted_link(folder)

    def check(self) -> bool:
        """Check that the folder, and an identity in it, can be used; change nothing.

        Returns:
            Whether there is an identity, or one that `load` will complete.

        Raises:
            IdentityError: as `load`, or the folder can't be made or written to.
        """
        files.check_usable_dir(self.folder)
        check_format(self.folder)
        if files.exists(self.folder / _NEXT_CERT):
            return True
        return self._read_if_present() is not None

    def peek(self) -> Identity | None:
        """Read the current identity without changing files; None also during a replacement.

        Raises:
            IdentityError: as `load`.
        """
        check_format(self.folder)
        return None if files.exists(self.folder / _NEXT_CERT) else self._read_if_present()

    def holds(self, identity: Identity) -> bool:
        """Whether the files on disk still match an identity that was validated earlier.

        Raises:
            IdentityError: a file is missing, or open to others.
        """
        files.check_private_dir(self.folder)
        return not files.exists(self.folder / _NEXT_CERT) and self._read_pems() == (
            identity.cert_pem,
            identity.key_pem,
            identity.ca_pem,
        )

    def is_empty(self) -> bool:
        """Whether the folder has no identity files.

        Raises:
            IdentityError: the folder has another version's format.
        """
        check_format(self.folder)
        return not any(files.exists(self.folder / name) for name in (_CERT, _KEY, _CA, _NEXT_CERT))

    def load(self, cluster_id: str | None = None) -> Identity | None:
        """Read the identity in use, also if it has expired; None before the first enrolment.

        Args:
            cluster_id: the expected cluster, if any.

        Raises:
            IdentityError: the files are readable by others, do not match, belong to another
                cluster, or have another version's format.
        """
        if not files.exists(self.folder):
            return None
        files.check_private_dir(self.folder)
        check_format(self.folder)
        self._finish_replacing()
        identity = self._read_if_present()
        if identity is None:
            return None
        if cluster_id is not None and identity.cluster_id != cluster_id:
            raise IdentityError(
                f"{self.folder} holds an identity of cluster {identity.cluster_id}, not"
                f" {cluster_id}; choose another identity folder"
            )
        return identity

    def pending_key(self) -> ec.EllipticCurvePrivateKey:
        """Return the key for the next certificate, written to disk before its public half is used.

        Returns the same key until `save` or `discard_pending_key` is called.

        Raises:
            IdentityError: the folder or the file can't be used.
        """
        files.make_private_dir(self.folder)
        self._finish_replacing()
        path = self.folder / _NEXT_KEY
        if files.exists(path):
            return load_key(files.read_private(path), str(path))
        key = new_key()
        files.write_private(path, key_pem(key))
        return key

    def has_pending_key(self) -> bool:
        """Whether the key of an earlier request is still on disk."""
        self._finish_replacing()
        return files.exists(self.folder / _NEXT_KEY)

    def discard_pending_key(self) -> None:
        """Remove the pending key, so that the next `pending_key` makes a new one.

        Raises:
            IdentityError: the file can't be removed.
        """
        self._finish_replacing()
        files.remove(self.folder / _NEXT_KEY)

    def save(self, identity: Identity) -> None:
        """Replace the current identity, durably and atomically.

        Raises:
            IdentityError: the folder holds an identity of another cluster, or can't be written;
                the identity in use before is still in use.
        """
        checked = Identity.of(identity.cert_pem, identity.key_pem, identity.ca_pem)
        files.make_private_dir(self.folder)
        self.load(cluster_id=checked.cluster_id)
        files.clear_temporaries(self.folder)
        files.write_private(self.folder / _NEXT_KEY, checked.key_pem.encode())
        files.write_private(self.folder / _NEXT_CA, checked.ca_pem.encode())
        files.write_private(self.folder / _NEXT_CERT, checked.cert_pem.encode())
        self._finish_replacing()

    def _finish_replacing(self) -> None:
        """Complete a replacement that `save` started, even after a crash."""
        if not files.exists(self.folder / _NEXT_CERT):
            return
        # A file that was renamed before the crash is found under its new name.
        for next_name, name in ((_NEXT_KEY, _KEY), (_NEXT_CA, _CA), (_NEXT_CERT, _CERT)):
            if files.exists(self.folder / next_name):
                files.rename(self.folder / next_name, self.folder / name)

    def _read_if_present(self) -> Identity | None:
        present = [name for name in (_CERT, _KEY, _CA) if files.exists(self.folder / name)]
        if not present:
            return None
        if len(present) < 3:
            raise IdentityError(
                f"{self.folder} holds an incomplete identity: only {', '.join(present)}"
            )
        return self._read()

    def _read(self) -> Identity:
        return Identity.of(*self._read_pems(), str(self.folder))

    def _read_pems(self) -> tuple[str, str, str]:
        return (
            self._read_pem(_CERT, files.read_public),
            self._read_pem(_KEY, files.read_private),
            self._read_pem(_CA, files.read_public),
        )

    def _read_pem(self, name: str, read: Callable[[Path], bytes]) -> str:
        try:
            return read(self.folder / name).decode("ascii")
        except UnicodeDecodeError as error:
            raise IdentityError(f"{self.folder / name} is not PEM") from error
