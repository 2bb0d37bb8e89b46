"""A server's certificates on disk, kept across restarts and replaced at half their lifetime."""

import ssl
import threading
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Literal

from cryptography import x509

from zlayer_native.errors import IdentityError
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.authority_files import key_pair_path
from zlayer_native.identity.certificate import is_issued_by
from zlayer_native.identity.keypair import KeyPair
from zlayer_native.identity.names import join_name, server_name
from zlayer_native.identity.port_keys import PortKeys
from zlayer_native.system.files import private_files as files

#: `server`: for workers and other servers; `join`: for machines that enrol.
type Kind = Literal["server", "join"]


class ServerCertificates:
    """The certificates of the server `node_id`, stored in `folder` (mode 0700). Thread-safe."""

    def __init__(
        self,
        authority: Authority,
        folder: Path,
        node_id: int,
        now: Callable[[], datetime] | None = None,
    ) -> None:
        self.authority = authority
        self._folder = folder
        self._node_id = node_id
        self._now = now or authority.now
        self._current: dict[Kind, KeyPair] = {}
        self._issuer = authority.certificates[0]
        self._lock = threading.Lock()

    def server(self) -> KeyPair:
        """Return the key and certificate for `server.<cluster>`, renewed at half their lifetime.

        A certificate that is not valid yet was issued under a wrong clock, and is replaced
        immediately.

        Raises:
            IdentityError: its file is open to others, a link, or can't be written.
        """
        name = server_name(self.authority.cluster_id)
        return self._get("server", name, self.authority.issue_server)

    def join(self) -> KeyPair:
        """Return the key and certificate for `join.<cluster>`, renewed as in `server`."""
        return self._get("join", join_name(self.authority.cluster_id), self.authority.issue_join)

    def port_keys(self) -> PortKeys:
        """Return what the server's core needs; raises as `server`."""
        pair, authority = self.server(), self.authority
        return PortKeys(authority.cluster_id, pair.cert_pem, pair.key_pem, authority.ca_pem)

    def in_use(self) -> dict[Kind, KeyPair]:
        """Return the keys and certificates that the server currently presents, by kind."""
        return self._current.copy()

    def client_context(self) -> ssl.SSLContext:
        """Create a TLS context that presents the server's certificate and does not verify the peer.

        Raises:
            IdentityError: as `server`.
        """
        self.server()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        context.set_alpn_protocols(["h2"])
        context.load_cert_chain(key_pair_path(self._folder, "server", self._node_id))
        return context

    def metrics(self) -> dict[str, float]:
        """Return the expiry of the CA and of each certificate in use, as gauges in Unix seconds."""
        expiries: dict[str, datetime] = {
            kind: pair.not_after for kind, pair in self.in_use().items()
        }
        expiries["ca"] = self.authority.certificates[0].not_valid_after_utc
        return {
            f"certificate_{kind}_expires_seconds": expiry.timestamp()
            for kind, expiry in expiries.items()
        }

    def _get(self, kind: Kind, dns_name: str, issue: Callable[[int], KeyPair]) -> KeyPair:
        # Otherwise two concurrent handshakes would both issue a certificate and write the same
        # file.
        with self._lock:
            return self._get_locked(kind, dns_name, issue)

    def _get_locked(self, kind: Kind, dns_name: str, issue: Callable[[int], KeyPair]) -> KeyPair:
        if self._issuer != self.authority.certificates[0]:  # Another CA signs now.
            self._issuer = self.authority.certificates[0]
            self._current.clear()
        pair = self._current.get(kind)
        path = key_pair_path(self._folder, kind, self._node_id)
        if pair is None and files.exists(path):
            pair = self._read(path, dns_name)
        if pair is None or not pair.not_before <= self._now() < pair.renew_at:
            pair = issue(self._node_id)
            pair.save(path)
        self._current[kind] = pair
        return pair

    def _read(self, path: Path, dns_name: str) -> KeyPair | None:
        """Read a stored key and certificate; None if they belong to another CA or cluster."""
        pair, certificate = KeyPair.load(path)
        issuer = self.authority.certificates[0]
        if not is_issued_by(certificate, issuer) or _dns_names(certificate) != [dns_name]:
            return None
        self.authority.record_own_key(certificate)
        return pair


def check_files(folder: Path, node_id: int) -> None:
    """Check that the stored certificates can be read and belong to their keys; change nothing.

    Raises:
        IdentityError: a file is readable by others, a link, or not a matching pair.
    """
    for kind in ("server", "join"):
        path = key_pair_path(folder, kind, node_id)
        if files.exists(path):
            KeyPair.load(path)


def _dns_names(certificate: x509.Certificate) -> list[str]:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except (ValueError, x509.ExtensionNotFound) as error:
        raise IdentityError("a server's certificate has no names") from error
    return names.value.get_values_for_type(x509.DNSName)
