"""API tokens: bearer secrets with scopes, and the file with this server's own tokens."""

import enum
import hashlib
import hmac
import json
import re
import secrets
import threading
import time
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from zlayer_native.errors import IdentityError
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger

#: Prefix of secrets, for scanners that look for leaked ones. 256 random bits follow.
PREFIX = "zlat_"

#: Prefix of the secrets of browser sessions; see `sessions`.
SESSION_PREFIX = "zlas_"

#: Maximum length of a secret that is hashed. Generated secrets have 48 characters.
_SECRET_CHARS_MAX = 256

#: Maximum number of tokens in one file. Each costs one comparison for every request.
_TOKENS_MAX = 256

_SHA256 = re.compile(r"[0-9a-f]{64}")

_log = get_logger("zlayer.api")


class Scope(enum.IntEnum):
    """Rights of a token; each scope includes those below it."""

    #: Only what the token's grants cover.
    NONE = 0
    #: Metrics, health and discovery; no declaration of a service.
    MONITOR = 1
    READ = 2
    OPERATE = 3
    ADMIN = 4


@dataclass(frozen=True, kw_only=True)
class ApiToken:
    """Record of a named secret: its hash, not the secret."""

    name: str
    scope: Scope
    #: SHA-256 of the secret, lower-case hex. The secret has 256 random bits: no stretching needed.
    sha256: str
    #: Expiry time in Unix seconds; None if it is valid until it is removed from the file.
    expires_s: int | None = None
    #: Permissions in addition to the scope, such as `kv:rw:app/`.
    grants: tuple[str, ...] = ()
    #: The project that it is limited to; None for the whole cluster.
    project: str | None = None
    #: The account that its services and jobs run as; None for the project's account.
    user: str | None = None
    #: Whether the caller is a browser session that was derived from this token.
    is_session: bool = False

    @classmethod
    def of_secret(
        cls, secret: str, *, name: str, scope: Scope, expires_s: int | None = None
    ) -> ApiToken:
        """Make the record of a secret."""
        return cls(name=name, scope=scope, sha256=secret_hash(secret), expires_s=expires_s)


class Authenticator(Protocol):
    """Authenticator of bearer secrets."""

    def authenticate(self, secret: str) -> ApiToken | None:
        """Return the token of a secret, or None. A more specific failure raises a `Problem`."""


def new_secret() -> str:
    """Make a secret of 256 random bits."""
    return PREFIX + secrets.token_urlsafe(32)


def is_secret(text: str) -> bool:
    """Return whether a text could be a secret. Longer texts are not even hashed."""
    return 0 < len(text) <= _SECRET_CHARS_MAX


def secret_hash(secret: str) -> str:
    """Return the SHA-256 of a secret, lower-case hex."""
    return hashlib.sha256(secret.encode("utf-8", "surrogateescape")).hexdigest()


class ApiTokens:
    """Immutable set of API tokens."""

    def __init__(self, tokens: Iterable[ApiToken]) -> None:
        self._tokens = tuple(tokens)

    def authenticate(self, secret: str, now_s: float) -> ApiToken | None:
        """Return the token of `secret`, or None. Compares all tokens, to take constant time."""
        if not is_secret(secret):
            return None
        digest = secret_hash(secret)
        match: ApiToken | None = None
        for token in self._tokens:
            if hmac.compare_digest(digest, token.sha256):
                match = token
        if match is not None and match.expires_s is not None and now_s >= match.expires_s:
            return None
        return match

    def to_json(self) -> str:
        """Serialize as the document of a token file."""
        items = [
            {
                "name": token.name,
                "scope": token.scope.name.lower(),
                "sha256": token.sha256,
                "expires_s": token.expires_s,
            }
            for token in self._tokens
        ]
        return json.dumps({"version": 1, "tokens": items}, indent=2) + "\n"

    @classmethod
    def from_json(cls, text: str | bytes) -> ApiTokens:
        """Parse the document of a token file.

        Raises:
            IdentityError: it is not such a document.
        """
        try:
            document = json.loads(text)
            if document["version"] != 1:
                raise _invalid_file("its version is not 1")
            if len(document["tokens"]) > _TOKENS_MAX:
                raise _invalid_file(f"it has more than {_TOKENS_MAX} tokens")
            return cls([_token_of(item) for item in document["tokens"]])
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as error:
            # The error's own text could quote the file.
            raise _invalid_file(
                "expected JSON with version and tokens, and a name, scope and sha256 for each token"
            ) from error


def _invalid_file(reason: str) -> IdentityError:
    return IdentityError(f"not a valid API token file: {reason}")


def _token_of(item: dict[str, object]) -> ApiToken:
    digest, expires_s = item["sha256"], item.get("expires_s")
    if not isinstance(digest, str) or not _SHA256.fullmatch(digest):
        raise ValueError("sha256")
    if expires_s is not None and not isinstance(expires_s, int):
        raise ValueError("expires_s")
    return ApiToken(
        name=str(item["name"]),
        scope=Scope[str(item["scope"]).upper()],
        sha256=digest,
        expires_s=expires_s,
    )


class TokenFile:
    """Token file that is read again when it changes: removing a token from it revokes it."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()
        self._seen: tuple[int, int, int, int] | None = None
        self._error = ""
        self._tokens = ApiTokens(())

    def authenticate(self, secret: str, now_s: float | None = None) -> ApiToken | None:
        """As `ApiTokens.authenticate`; a file that can't be read admits nobody."""
        return self._current().authenticate(secret, time.time() if now_s is None else now_s)

    def _current(self) -> ApiTokens:
        with self._lock:
            try:
                stat = self._path.stat()
                # Include ctime, because a new mode or owner changes nothing else.
                seen = (stat.st_ino, stat.st_mtime_ns, stat.st_ctime_ns, stat.st_size)
                if seen != self._seen:
                    # Check the file's owner and permissions, as at the start.
                    self._tokens = ApiTokens.from_json(files.read_private(self._path))
                    self._seen, self._error = seen, ""
            except (OSError, IdentityError) as error:
                self._tokens, self._seen = ApiTokens(()), None
                if str(error) != self._error:  # Log each error once, and not for each request.
                    _log.error("api tokens unreadable", path=str(self._path), error=str(error))
                self._error = str(error)
            return self._tokens

    def reload(self) -> None:
        """Read the file again, whether or not it seems to have changed."""
        with self._lock:
            self._seen = None
        self._current()
