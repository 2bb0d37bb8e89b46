"""Server TLS with a certificate that the cluster's CA issues and renews automatically."""

import ssl
import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.identity import profiles
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.certificate import parse_pem
from zlayer_native.identity.keypair import KeyPair
from zlayer_native.identity.next_ca import CROSS_PEM
from zlayer_native.node.serving.http.tls_files import tls_context
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger

#: Seconds between two checks of the certificate's age and names.
_CHECK_SECS = 5.0

_log = get_logger("zlayer.server")


class IssuedTls:
    """TLS contexts of the HTTP API.

    The certificate is replaced at half its lifetime, when the signing CA changes, and when the
    server's names change. Each start issues a new one.

    Args:
        authority: the cluster's CA.
        folder: folder of the CA's files.
        node_id: id of this server.
        hosts: returns the names and IP addresses that clients may use.
        file: where the key and certificate are written, because OpenSSL loads them from a file.
    """

    def __init__(
        self,
        authority: Authority,
        folder: Path,
        node_id: int,
        hosts: Callable[[], frozenset[str]],
        file: Path,
    ) -> None:
        self._authority = authority
        self._folder = folder
        self._node_id = node_id
        self._hosts = hosts
        self._file = file
        # Without a certificate every handshake fails, until one can be issued.
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._pair: KeyPair | None = None
        self._issued_for: object = None
        self._signer = authority.certificates[0]
        self._next_check = 0.0
        self._refresh()

    def context(self) -> ssl.SSLContext:
        """Return the context for a new handshake."""
        self._refresh()
        return self._context

    @property
    def not_after(self) -> datetime:
        """The certificate's expiry; a time in the past if there is no certificate."""
        self._refresh()
        return self._pair.not_after if self._pair else datetime.fromtimestamp(0, UTC)

    def _refresh(self) -> None:
        signer = self._authority.certificates[0]
        if time.monotonic() < self._next_check and signer is self._signer:
            return
        self._signer = signer
        self._next_check = time.monotonic() + _CHECK_SECS
        hosts = self._hosts()
        pair = self._pair
        is_fresh = pair is not None and pair.not_before <= self._authority.now() < pair.renew_at
        if is_fresh and self._issued_for == (signer, hosts):
            return
        try:
            pair = self._authority.issue_api(self._node_id, hosts)
            files.write_private(self._file, (pair.key_pem + pair.cert_pem).encode() + self._chain())
            self._context = tls_context(self._file, self._file)
        except ZLayerError as error:
            _log.error("the https certificate can't be issued", why=str(error))
            return
        self._pair, self._issued_for = pair, (signer, hosts)
        _log.info("the cluster's CA has issued an https certificate", hosts=sorted(hosts))

    def _chain(self) -> bytes:
        """Return the cross-signed certificate, for clients that only trust the previous CA."""
        path = self._folder / CROSS_PEM
        if not files.exists(path):
            return b""
        cross = parse_pem(files.read_private(path), str(path))[0]
        return profiles.pem(cross) if cross.public_key() == self._signer.public_key() else b""
