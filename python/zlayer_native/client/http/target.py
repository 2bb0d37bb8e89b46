"""Parses server addresses, and finds the API secret to send to them.

A secret is sent only over TLS or loopback. The local server's admin secret is sent only over
loopback.
"""

import ipaddress
import os
import re
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO
from urllib.parse import SplitResult, urlsplit

from zlayer_native.errors import ApiError, ConfigError
from zlayer_native.system.files.decoding import wide_encoding
from zlayer_native.system.files.token_file import bare_token
lazy from zlayer_native.client.http.loopback_owner import check_listener
lazy from zlayer_native.system.files.data_dir import default_data_dir

#: Environment variable that holds the secret itself.
SECRET_VARIABLE = "ZLAYER_TOKEN"  # noqa: S105 - its name, not its value.
#: File of the local server's admin secret, in its data directory.
ADMIN_FILE = "admin.token"
#: A file that exists only in a server's data directory, next to the admin secret.
_TOKENS_FILE = "api-tokens.json"

_DEFAULT_PORT = 3669
#: One label of a host name, as resolvers accept it.
_LABEL = r"[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?"
_NAME = re.compile(rf"{_LABEL}(?:\.{_LABEL})*\.?")
#: Characters that are valid in an Authorization header. The limit exceeds any real secret's length.
_SECRET = re.compile(r"[!-~]{1,256}")


@dataclass(frozen=True)
class Address:
    """Address of a server's HTTP API."""

    url: str
    is_loopback: bool

    @property
    def is_tls(self) -> bool:
        """Whether the connection is encrypted."""
        return self.url.startswith("https://")


def parse_address(text: str) -> Address:
    """Parse `http://host:port`, `https://host:port`, or `host:port`: https unless loopback.

    Raises:
        ConfigError: it is none of these.
    """
    try:
        parts = urlsplit(text if "://" in text else f"//{text}")
        host = parts.hostname or ""
        port = parts.port or _DEFAULT_PORT
    except ValueError:
        raise _invalid_address_error(text) from None
    if parts.scheme not in ("", "http", "https") or not _is_bare(parts) or not _is_host(host):
        raise _invalid_address_error(text)
    loopback = _is_loopback(host)
    scheme = parts.scheme or ("http" if loopback else "https")
    name = f"[{host}]" if ":" in host else host
    return Address(f"{scheme}://{name}:{port}", loopback)


def parse_addresses(text: str) -> tuple[Address, ...]:
    """Parse the addresses of several servers, separated by commas.

    Raises:
        ConfigError: one of them is not a valid address.
    """
    return tuple(parse_address(part.strip()) for part in text.split(","))


def _is_bare(parts: SplitResult) -> bool:
    has_user = "@" in parts.netloc
    return not has_user and parts.path in ("", "/") and not parts.query and not parts.fragment


def _is_host(host: str) -> bool:
    if ":" in host or re.fullmatch(r"[0-9.]+", host):
        try:
            return "%" not in host and bool(ipaddress.ip_address(host))
        except ValueError:
            return False
    return len(host) <= 253 and _NAME.fullmatch(host) is not None


def _is_loopback(host: str) -> bool:
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _invalid_address_error(text: str) -> ConfigError:
    # Text with an `@` may contain a password, so it is not quoted.
    shown = "" if "@" in text else f" {text!r}"
    return ConfigError(f"--addr{shown}: expected http://HOST:PORT or https://HOST:PORT, no more")


@dataclass(frozen=True)
class Secret:
    """API secret and its origin. Its value is never printed."""

    value: str = field(repr=False)
    source: str


def find_secret(
    token_file: Path | None, addresses: Sequence[Address], *, takes_variable: bool = True
) -> Secret:
    """Find the secret to send to the servers at `addresses`.

    Args:
        token_file: `--token-file` or ZLAYER_TOKEN_FILE; `-` is standard input.
        addresses: the servers that may get it.
        takes_variable: whether ZLAYER_TOKEN is meant for them.

    Raises:
        ApiError: there is none, it can't be read, or it would cross the network in the clear.
    """
    secret = _look_up_secret(
        token_file, addresses, os.environ.get(SECRET_VARIABLE) if takes_variable else ""
    )
    check_secrecy(addresses)
    return secret


def has_default_secret() -> bool:
    """Whether ZLAYER_TOKEN is set, or this machine's own server has an admin secret."""
    if os.environ.get(SECRET_VARIABLE):
        return True
    return os.path.lexists(default_data_dir() / ADMIN_FILE)


def check_secrecy(addresses: Sequence[Address]) -> None:
    """Check that the connection to each address is encrypted or local.

    Raises:
        ApiError: it would cross the network in the clear.
    """
    for address in addresses:
        if not address.is_tls and not address.is_loopback:
            raise ApiError(
                f"the API secret is not sent to {address.url}: without TLS, others could read it",
                code="plaintext_refused",
                hint="use https:// (and --ca for a private CA), or a tunnel to a loopback address",
            )


def _look_up_secret(
    token_file: Path | None, addresses: Sequence[Address], value: str | None
) -> Secret:
    if token_file is not None:
        if (token_file.parent / _TOKENS_FILE).exists():
            _check_listeners(addresses, token_file)
        return read_secret(token_file)
    if value:
        return checked_secret(bare_token(value), SECRET_VARIABLE)
    if not all(address.is_loopback for address in addresses):
        raise _missing_secret_error("the local admin token is never sent to another machine")
    path = default_data_dir() / ADMIN_FILE
    _check_listeners(addresses, path)
    try:
        with path.open("rb") as file:
            return secret_in(file, str(path))
    except OSError as error:
        missing = _missing_secret_error(f"{path}: {error.strerror}")
        if isinstance(error, FileNotFoundError) and sys.platform == "linux":
            missing.add_note("to try things out, leave `zlayerd dev` running in another terminal")
        raise missing from error


def _check_listeners(addresses: Sequence[Address], secret_file: Path) -> None:
    """Check who owns each loopback port before sending it a server's admin secret without TLS."""
    for address in addresses:
        if not address.is_loopback or address.is_tls:
            continue
        check_listener(urlsplit(address.url).port or _DEFAULT_PORT, secret_file)


def read_secret(path: Path) -> Secret:
    """Read the secret in a file; `-` is standard input.

    Raises:
        ApiError: it can't be read, or holds none.
    """
    if str(path) == "-":
        return secret_in(sys.stdin.buffer, "standard input")
    try:
        with path.open("rb") as file:
            return secret_in(file, str(path))
    except OSError as error:
        raise ApiError(
            f"the API secret can't be read: {path}: {error.strerror}",
            status=401,
            code="no_token",
            hint=_HINT,
        ) from error


def secret_in(stream: BinaryIO, source: str) -> Secret:
    """Read the secret in an open file.

    Raises:
        ApiError: it holds none.
    """
    content = stream.read(4096)
    if encoding := wide_encoding(content):
        raise ApiError(f"{source} is {encoding}: save it as UTF-8", status=401, code="no_token")
    return checked_secret(bare_token(content.decode(errors="replace")), source)


def checked_secret(value: str, source: str) -> Secret:
    """Validate the format of a secret.

    Raises:
        ApiError: `value` does not have the format of a secret.
    """
    if not _SECRET.fullmatch(value):
        raise ApiError(
            f"{source} does not hold an API secret: expected one word of at most 256 characters",
            status=401,
            code="no_token",
            hint=f"`zlayerd api-token create NAME --out FILE` writes such a file; or {_HINT}",
        )
    return Secret(value, source)


_HINT = (
    f"pass --token-file (or set ZLAYER_TOKEN_FILE) with the server's <data_dir>/{ADMIN_FILE};"
    f" {SECRET_VARIABLE} may hold the secret itself"
)


def _missing_secret_error(reason: str) -> ApiError:
    return ApiError(f"no API secret was found ({reason})", status=401, code="no_token", hint=_HINT)
