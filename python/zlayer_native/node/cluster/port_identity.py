"""The certificates that a server's ports present, and the CAs that they trust."""

import threading

from zlayer_native._bridge.server import Server
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.server_certificates import ServerCertificates
from zlayer_native.system.log import get_logger

_log = get_logger("zlayer_native.cluster.port_identity")


class PortIdentity:
    """Keeps a running core supplied with current certificates. Thread-safe."""

    def __init__(
        self, core: Server, authority: Authority, certificates: ServerCertificates
    ) -> None:
        self._core = core
        self._authority = authority
        self._certificates = certificates
        self._lock = threading.Lock()
        self._current = (certificates.server(), authority.ca_pem)

    def refresh(self) -> None:
        """Reissue certificates that are due for renewal or were signed by a previous CA.

        Raises:
            IdentityError: a certificate can't be issued or written.
            CoreStopped: the core has ended.
        """
        with self._lock:
            # Handshakes also refresh the join certificate; this renews its file when there are
            # none.
            self._certificates.join()
            wanted = (self._certificates.server(), self._authority.ca_pem)
            if wanted == self._current:
                return
            pair, ca_pem = wanted
            self._core.set_identity(pair.cert_pem, pair.key_pem, ca_pem)
            if pair is not self._current[0]:
                _log.info("the server has a new certificate", not_after=str(pair.not_after))
            self._current = wanted
