"""Server TLS from a certificate file and a key file, which are read again when they change."""

import ssl
import time
from datetime import datetime
from pathlib import Path

from cryptography import x509

from zlayer_native.errors import ConfigError, IdentityError
from zlayer_native.identity.certificate import parse_pem
from zlayer_native.system.files.limited_input import PEM_BYTES_MAX, check_size, read_limited
from zlayer_native.system.log import get_logger

#: Seconds between checks of the files for changes. A check is two `stat` calls.
_CHECK_SECS = 5.0

_log = get_logger("zlayer.server")

_FileVersions = tuple[tuple[int, int, int], ...]


class TlsFiles:
    """TLS contexts from a certificate and a key file. A reload only affects new handshakes."""

    def __init__(self, cert_file: Path, key_file: Path) -> None:
        self._files = cert_file, key_file
        self._versions = self._stat_files()
        self._context = tls_context(*self._files)
        #: Expiry of the certificate.
        self.not_after = _not_after(cert_file)
        self._checked_at = time.monotonic()

    def context(self) -> ssl.SSLContext:
        """Return the context for a new handshake; read the files again if they have changed."""
        now = time.monotonic()
        if now - self._checked_at > _CHECK_SECS:
            self._checked_at = now
            if self._stat_files() != self._versions:
                self.reload(*self._files)
        return self._context

    def reload(self, cert_file: Path, key_file: Path) -> None:
        """Load these files. If they are unusable, log the reason and keep the old certificate.

        They are watched from then on.
        """
        self._files = cert_file, key_file
        versions = self._stat_files()
        try:
            context = tls_context(*self._files)
            self.not_after = _not_after(self._files[0])
            self._context = context
        except ConfigError as error:
            _log.error("the https certificate could not be reloaded", why=str(error))
        else:
            _log.info("the https certificate was read", cert_file=str(cert_file))
        self._versions = versions

    def _stat_files(self) -> _FileVersions:
        try:
            stats = [file.stat() for file in self._files]
        except OSError:  # For example, between two renames.
            return ()
        return tuple((stat.st_ino, stat.st_mtime_ns, stat.st_size) for stat in stats)


def _not_after(cert_file: Path) -> datetime:
    """Return the expiry of the file's first certificate, which is the one presented.

    Raises:
        ConfigError: the file can't be read.
    """
    try:
        content = read_limited(cert_file.absolute(), PEM_BYTES_MAX)
        return x509.load_pem_x509_certificates(content)[0].not_valid_after_utc
    except (OSError, ValueError) as error:
        raise ConfigError(f"http.cert_file {cert_file}: {error}") from error


def tls_context(cert_file: Path, key_file: Path) -> ssl.SSLContext:
    """Load the certificate and the key of the HTTP API.

    Raises:
        ConfigError: a file can't be read, the key has a passphrase, or they do not belong together.
    """

    def refuse_passphrase() -> str:  # OpenSSL would prompt on the terminal, and block.
        raise ConfigError(
            f"http.key_file {key_file} has a passphrase; write it without one, with mode 0600:"
            f" openssl pkey -in {key_file} -out FILE"
        )

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        check_size(cert_file, PEM_BYTES_MAX)
        check_size(key_file, PEM_BYTES_MAX)
        context.load_cert_chain(cert_file, key_file, refuse_passphrase)
    except (OSError, ssl.SSLError) as error:
        raise ConfigError(_describe_failure(cert_file, key_file, error)) from error
    return context


def _describe_failure(cert_file: Path, key_file: Path, error: Exception) -> str:
    """Name the file that is at fault, which OpenSSL does not."""
    cert, key = f"http.cert_file {cert_file}", f"http.key_file {key_file}"
    for what, file in ((cert, cert_file), (key, key_file)):
        try:
            content = read_limited(file.absolute(), PEM_BYTES_MAX)
            if file == cert_file:
                parse_pem(content, what)
        except OSError as os_error:
            return f"{what}: {os_error.strerror}"
        except IdentityError as parse_error:
            return str(parse_error)
    if getattr(error, "reason", None) == "KEY_VALUES_MISMATCH":
        return f"{key} is not the key of {cert}"
    return f"{key} holds no readable private key: {error}"
