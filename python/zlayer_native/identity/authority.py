"""The cluster's authority: the CA and the token signer, as files of one folder.

    ca.key        P-256 private key, 0600; encrypted where there is a passphrase
    ca.pem        its certificate; during a rotation a second one that is still trusted
    ca-cross.pem  after a rotation: its key, certified by the CA before it
    token.key     Ed25519 private key whose bytes sign bootstrap tokens (HMAC), as `ca.key`; the
                  key of the services' secrets is derived from it
    cluster.json  {"cluster_id": …}

The folder has mode 0700, and is created atomically: as long as the file `creating` exists, nothing
in the folder has been used.
"""

import json
import threading
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

from zlayer_native.errors import IdentityError
from zlayer_native.identity import profiles
from zlayer_native.identity.authority_files import (
    CA_KEY,
    CA_PEM,
    CLUSTER,
    TOKEN_KEY,
    exported_contents,
    has_authority,
    parse_cluster_id,
    read_authority_files,
    write_authority,
)
from zlayer_native.identity.certificate import (
    CA_CERTIFICATES_MAX,
    certificate_key_hash,
    check_ca,
    parse_pem,
)
from zlayer_native.identity.keypair import KeyPair
from zlayer_native.identity.keys import is_sealed, key_pem, load_key, load_signer_key, new_key
from zlayer_native.identity.names import check_cluster_id, new_cluster_id
from zlayer_native.identity.next_ca import CROSS_PEM, NextCa, make_next_ca, open_next_key
from zlayer_native.identity.passphrase import CREDENTIAL, Passphrase
from zlayer_native.identity.secret_key import SecretKey
from zlayer_native.identity.signer import TokenSigner
from zlayer_native.identity.validity import Validity
from zlayer_native.model.certificates import REPLICA_LIFE, SERVER_LIFE, WORKER_LIFE
from zlayer_native.system.files import private_files as files

#: When the clock steps back by more than this, nothing is signed until it has caught up.
_CLOCK_STEP_MAX = timedelta(seconds=60)


def _utc_now() -> datetime:
    return datetime.now(UTC)


class Authority:
    """The signer of the certificates and tokens of one cluster.

    Made with `create`, `open` or `open_or_create`. Thread-safe, because grpcio may request a
    certificate from its own thread during a TLS handshake.
    """

    def __init__(
        self,
        cluster_id: str,
        issuer: profiles.Issuer,
        certificates: list[x509.Certificate],
        token_key: ed25519.Ed25519PrivateKey,
        now: Callable[[], datetime] = _utc_now,
        passphrase: Passphrase | None = None,
    ) -> None:
        self.cluster_id = cluster_id
        self.token_signer = TokenSigner(cluster_id, token_key, ())
        self._token_key = token_key
        self.secret_key = SecretKey(token_key.private_bytes_raw())
        self._passphrase = passphrase
        self._own_keys: set[str] = set()
        self._set_issuer_and_trusted_cas(issuer, certificates)
        self._now = now
        #: Time of the latest signature; None once cluster time is used, which needs no such check.
        self._last_signed: datetime | None = issuer.certificate.not_valid_before_utc
        self._lock = threading.Lock()

    def _set_issuer_and_trusted_cas(
        self, issuer: profiles.Issuer, certificates: Sequence[x509.Certificate]
    ) -> None:
        # Set first: a thread that sees the new certificates must not sign with the old key.
        self._issuer = issuer
        #: Trusted CA certificates, the signing one first.
        self.certificates = tuple(certificates)
        self.ca_der_list = [profiles.der(certificate) for certificate in certificates]
        self.ca_pem = b"".join(map(profiles.pem, certificates)).decode()
        self.token_signer.trust(self.ca_der_list)
        self._own_keys |= set(map(certificate_key_hash, certificates))

    def __repr__(self) -> str:
        return f"Authority({self.cluster_id!r})"

    @classmethod
    def create(
        cls,
        folder: Path,
        cluster_id: str | None = None,
        now: Callable[[], datetime] = _utc_now,
        passphrase: Passphrase | None = None,
    ) -> Authority:
        """Make a CA, a token signer and, unless given, a cluster id in a new or empty folder.

        With a passphrase, the keys are encrypted on disk.

        Raises:
            IdentityError: the folder already has an authority, or can't be used.
        """
        cluster_id = check_cluster_id(cluster_id or new_cluster_id())
        if now() < profiles.EPOCH:
            raise IdentityError(
                f"this machine's clock says {now():%F %T} UTC: correct it before creating a CA"
            )
        key = new_key()
        contents = {
            CLUSTER: json.dumps({"cluster_id": cluster_id}).encode() + b"\n",
            TOKEN_KEY: key_pem(ed25519.Ed25519PrivateKey.generate(), passphrase),
            CA_PEM: profiles.pem(profiles.sign_ca(key, cluster_id, now())),
            CA_KEY: key_pem(key, passphrase),
        }
        write_authority(folder, contents)
        return cls.open(folder, now, passphrase)

    @classmethod
    def install(
        cls,
        folder: Path,
        exported: bytes,
        now: Callable[[], datetime] = _utc_now,
        passphrase: Passphrase | None = None,
    ) -> Authority:
        """Write what `export` returned on another server into a new or empty folder.

        With a passphrase, the keys are encrypted on disk. It may differ from the other server's.

        Raises:
            IdentityError: the folder already has an authority, `exported` is invalid, or writing
                failed.
        """
        write_authority(folder, cls.parse(exported, now)._contents(passphrase))
        return cls.open(folder, now, passphrase)

    @classmethod
    def parse(cls, exported: bytes, now: Callable[[], datetime] = _utc_now) -> Authority:
        """Parse the result of `export` on another server, without writing any file.

        Raises:
            IdentityError: it is not an authority, or its parts do not belong together.
        """
        return cls.from_contents(
            exported_contents(exported), Path("the handed over authority"), now
        )

    def export(self) -> bytes:
        """Serialize the keys for another server of this cluster. Send the result only encrypted."""
        contents = self._contents(passphrase=None)
        return json.dumps({name: content.decode() for name, content in contents.items()}).encode()

    def _contents(self, passphrase: Passphrase | None) -> dict[str, bytes]:
        """Return the contents of the files."""
        return {
            CLUSTER: json.dumps({"cluster_id": self.cluster_id}).encode() + b"\n",
            TOKEN_KEY: key_pem(self._token_key, passphrase),
            CA_PEM: self.ca_pem.encode(),
            CA_KEY: key_pem(self._issuer.key, passphrase),
        }

    def seal(self, folder: Path) -> bool:
        """Encrypt any plaintext keys on disk if there is a passphrase; return whether any changed.

        Raises:
            IdentityError: a file can't be read or written.
        """
        if self._passphrase is None:
            return False
        contents = self._contents(self._passphrase)
        plaintext = [
            name for name in (CA_KEY, TOKEN_KEY) if not is_sealed(files.read_private(folder / name))
        ]
        for name in plaintext:
            files.write_private(folder / name, contents[name])
        return bool(plaintext)

    @classmethod
    def open(
        cls,
        folder: Path,
        now: Callable[[], datetime] = _utc_now,
        passphrase: Passphrase | None = None,
    ) -> Authority:
        """Load the authority from the files that `create` wrote.

        Raises:
            IdentityError: a file is missing, readable by others, a link, owned by another user,
                truncated, encrypted with another passphrase, or does not match the rest. The
                message names the file.
        """
        return cls.from_contents(read_authority_files(folder), folder, now, passphrase)

    @classmethod
    def from_contents(
        cls,
        contents: Mapping[str, bytes],
        folder: Path,
        now: Callable[[], datetime] = _utc_now,
        passphrase: Passphrase | None = None,
    ) -> Authority:
        """Build an authority from the contents of its files. `folder` is only used in errors."""
        cluster_id = parse_cluster_id(contents[CLUSTER], folder / CLUSTER)
        if is_sealed(contents[CA_KEY]) and passphrase is None:
            raise IdentityError(
                f"{folder / CA_KEY} is encrypted, and there is no passphrase: provide it with"
                " ca.passphrase_file or ca.passphrase_command, or as the systemd credential"
                f" {CREDENTIAL}"
            )
        key = load_key(contents[CA_KEY], str(folder / CA_KEY), passphrase)
        certificates = _parse_certificates(contents[CA_PEM], folder / CA_PEM, key, now())
        token_key = load_signer_key(contents[TOKEN_KEY], str(folder / TOKEN_KEY), passphrase)
        issuer = profiles.Issuer(certificates[0], key)
        return cls(cluster_id, issuer, certificates, token_key, now, passphrase)

    @classmethod
    def open_or_create(
        cls,
        folder: Path,
        cluster_id: str | None = None,
        now: Callable[[], datetime] = _utc_now,
        passphrase: Passphrase | None = None,
    ) -> Authority:
        """Open the cluster's authority, or create it on the first start.

        Raises:
            IdentityError: as `open`, or the folder belongs to another cluster than `cluster_id`.
        """
        if has_authority(folder):
            authority = cls.open(folder, now, passphrase)
        else:
            authority = cls.create(folder, cluster_id, now, passphrase)
        if cluster_id is not None and authority.cluster_id != cluster_id:
            raise IdentityError(
                f"{folder} belongs to cluster {authority.cluster_id}, not {cluster_id}"
            )
        return authority

    def make_next_ca(self) -> NextCa:
        """Generate the successor CA for a rotation, without changing this authority."""
        return make_next_ca(self._issuer, self.cluster_id, self._now())

    def trust(self, folder: Path, others: Sequence[str]) -> bool:
        """Trust exactly the signing CA and `others`; return whether the trusted set changed.

        Args:
            folder: where this authority's files are.
            others: certificates, PEM.

        Raises:
            IdentityError: a certificate is not a CA, or the file can't be written.
        """
        signing = self._issuer.certificate
        trusted = [signing]
        for text in others:
            trusted += [ca for ca in parse_pem(text.encode(), "the next CA") if ca != signing]
        if set(trusted) == set(self.certificates):
            return False
        if len(trusted) > CA_CERTIFICATES_MAX:
            raise IdentityError(f"{folder / CA_KEY} belongs to neither CA of the rotation")
        for certificate in trusted:
            check_ca(certificate, "the next CA")
        files.write_private(folder / CA_PEM, b"".join(map(profiles.pem, trusted)))
        self._set_issuer_and_trusted_cas(self._issuer, trusted)
        return True

    def sign_with_next(self, folder: Path, ca: NextCa) -> bool:
        """Switch to signing with the next CA, and trust both; return whether anything changed.

        Raises:
            IdentityError: this authority is neither the previous nor the next CA, or a file can't
                be written.
        """
        changed = self.trust(folder, [ca.previous, ca.next])
        (next_certificate,) = parse_pem(ca.next.encode(), "the next CA")
        if self._issuer.certificate == next_certificate:
            return changed
        key = open_next_key(self._issuer.key, ca.sealed_key, self.cluster_id)
        if key.public_key() != next_certificate.public_key():
            raise IdentityError("the next CA's key does not match its certificate")
        cross = profiles.cross_sign(self._issuer, next_certificate)
        files.write_private(folder / CROSS_PEM, profiles.pem(cross))
        # Both certificates are already on disk, so replacing the key switches the signer
        # atomically.
        files.write_private(folder / CA_KEY, key_pem(key, self._passphrase))
        trusted = sorted(self.certificates, key=lambda certificate: certificate != next_certificate)
        self._set_issuer_and_trusted_cas(profiles.Issuer(next_certificate, key), trusted)
        return True

    def fingerprints(self) -> tuple[str, ...]:
        """Return the SHA-256 of each CA certificate, lower-case hex, for an operator to compare."""
        return tuple(ca.fingerprint(hashes.SHA256()).hex() for ca in self.certificates)

    def sign_worker(
        self,
        node_id: int,
        public_key: ec.EllipticCurvePublicKey,
        *,
        serial: int,
        not_after: datetime,
    ) -> x509.Certificate:
        """Sign a worker's certificate; everything but the key is decided here.

        Raises:
            IdentityError: the clock can't be trusted, or the validity is out of range.
        """
        leaf = profiles.worker_leaf(self.cluster_id, node_id)
        validity = Validity.starting(self._signing_time(), timedelta())
        validity = Validity(validity.not_before, not_after)
        return profiles.sign_leaf(self._issuer, leaf, public_key, serial=serial, validity=validity)

    def worker_not_after(self, life: timedelta = WORKER_LIFE) -> datetime:
        """Return the expiry of a new certificate: `life` from now, capped at the CA's expiry.

        Raises:
            IdentityError: the clock can't be trusted.
        """
        return self._validity(life).not_after

    def sign_server(
        self, node_id: int, public_key: ec.EllipticCurvePublicKey, *, serial: int
    ) -> x509.Certificate:
        """Sign a server's certificate for a key that another machine holds.

        Raises:
            IdentityError: the clock can't be trusted.
        """
        leaf = profiles.server_leaf(self.cluster_id, node_id)
        validity = self._validity(SERVER_LIFE)
        return profiles.sign_leaf(self._issuer, leaf, public_key, serial=serial, validity=validity)

    def issue_server(self, node_id: int) -> KeyPair:
        """Make a new key and certificate for `server.<cluster>`."""
        return self._issue(profiles.server_leaf(self.cluster_id, node_id))

    def issue_join(self, node_id: int) -> KeyPair:
        """Make a new key and certificate for `join.<cluster>`."""
        return self._issue(profiles.join_leaf(self.cluster_id, node_id))

    def issue_api(self, node_id: int, hosts: frozenset[str]) -> KeyPair:
        """Make a new key and certificate for the HTTP API at these names and IP addresses."""
        return self._issue(profiles.api_leaf(node_id, hosts))

    def issue_replica(self, node_id: int, fence: int) -> KeyPair:
        """Make a new key and certificate for a replica."""
        key, leaf = new_key(), profiles.replica_leaf(self.cluster_id, node_id, fence)
        validity = self._validity(REPLICA_LIFE)
        certificate = profiles.sign_leaf(
            self._issuer, leaf, key.public_key(), serial=profiles.new_serial(), validity=validity
        )
        return KeyPair.of(key, certificate)

    def is_own_key(self, hashed: str) -> bool:
        """Whether the key belongs to the CA, or to one of its server or join certificates.

        Only covers certificates that this object issued or that were passed to `record_own_key`.
        """
        return hashed in self._own_keys

    def record_own_key(self, certificate: x509.Certificate) -> None:
        """Refuse enrolment with the key of this certificate from now on."""
        self._own_keys.add(certificate_key_hash(certificate))

    def now(self) -> datetime:
        """Return the time by which certificates are issued and renewed."""
        return self._now()

    def use_cluster_clock(self, now: Callable[[], datetime]) -> None:
        """Use the cluster's time instead of this machine's clock for issuing certificates.

        Cluster time only goes back if a majority of the servers' clocks does, so timestamps from
        this machine's possibly wrong clock are forgotten.
        """
        self._now = now
        self._last_signed = None

    def check_clock(self, stamp: datetime) -> None:
        """Check this server's clock against a time that the control state recorded.

        Raises:
            IdentityError: this server's clock is more than a minute behind it.
        """
        if self._now() < stamp - _CLOCK_STEP_MAX:
            raise IdentityError(
                "this server's clock went backwards: no certificates can be issued until it is"
                " corrected"
            )

    def _issue(self, leaf: profiles.Leaf) -> KeyPair:
        key = new_key()
        validity = self._validity(SERVER_LIFE)
        certificate = profiles.sign_leaf(
            self._issuer, leaf, key.public_key(), serial=profiles.new_serial(), validity=validity
        )
        self.record_own_key(certificate)
        return KeyPair.of(key, certificate)

    def _validity(self, life: timedelta) -> Validity:
        end = self._issuer.certificate.not_valid_after_utc
        return Validity.starting(self._signing_time(), life).until_at_most(end)

    def _signing_time(self) -> datetime:
        now = self._now()
        if now < self._issuer.certificate.not_valid_before_utc:
            raise IdentityError(
                "this server's clock is earlier than the start of its CA's validity: no"
                " certificates can be issued"
            )
        if now >= self._issuer.certificate.not_valid_after_utc:
            raise IdentityError("the CA certificate has expired: no certificates can be issued")
        with self._lock:
            if self._last_signed is not None:
                self.check_clock(self._last_signed)
                self._last_signed = max(self._last_signed, now)
        return now


def _parse_certificates(
    content: bytes, path: Path, key: ec.EllipticCurvePrivateKey, now: datetime
) -> list[x509.Certificate]:
    certificates = parse_pem(content, str(path))
    if len(certificates) > CA_CERTIFICATES_MAX:
        raise IdentityError(f"{path} holds {len(certificates)} certificates, expected 1 or 2")
    for certificate in certificates:
        check_ca(certificate, str(path))
    # During a rotation there are two; the key says which one signs.
    certificates.sort(key=lambda certificate: certificate.public_key() != key.public_key())
    if certificates[0].public_key() != key.public_key():
        raise IdentityError(f"{path} does not belong to {path.parent / CA_KEY}")
    if now >= certificates[0].not_valid_after_utc:
        raise IdentityError(f"{path}: expired on {certificates[0].not_valid_after_utc:%Y-%m-%d}")
    return certificates
