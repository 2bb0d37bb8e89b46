"""Browser sessions: weaker, short-lived substitutes for API tokens, issued for one-time codes.

    session secret = "zlas_" base64url(nonce | AES-256-GCM(scope, end, the token's secret))

No server stores a session. Each server has the key, decrypts the secret, and authenticates the
token in it. A session is therefore valid on every server and across restarts, and ends with its
token.
"""

import base64
import os
import struct
from collections.abc import Callable
from dataclasses import replace

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.auth import SESSION_PREFIX, ApiToken, Authenticator, Scope

#: Lifetime of a code in seconds: long enough to copy a link to another machine.
CODE_SECS = 300

SIGN_IN_HINT = "run `zlayerd ui` for a new link"

_NONCE_BYTES = 12
#: Associated data of codes, so that a code can't be used as a session.
_CODE = b"sign-in code"
#: The scope, and the expiry time in Unix seconds.
_HEAD = struct.Struct(">BQ")
#: Maximum length of a session secret that is decoded. It fits the longest secret of a token.
_SECRET_CHARS_MAX = 1024


class Sessions:
    """Authenticates API tokens, and the sessions that are derived from them.

    Args:
        tokens: authenticates API tokens.
        key: 32 bytes that all servers of the cluster share.
        now_s: returns the cluster's time, Unix seconds.
    """

    def __init__(self, tokens: Authenticator, key: bytes, now_s: Callable[[], float]) -> None:
        self._tokens = tokens
        self._cipher = AESGCM(key)
        self._now_s = now_s

    def issue(self, token_secret: str, scope: Scope, ttl_secs: int) -> str:
        """Create the secret of a session with at most this scope and lifetime."""
        content = _HEAD.pack(scope, int(self._now_s()) + ttl_secs) + token_secret.encode()
        return SESSION_PREFIX + self._seal(content)

    def authenticate(self, secret: str) -> ApiToken | None:
        """Find the token of a secret, or None. A session gets a weaker copy of its token.

        Raises:
            Problem: the session, or its token, has expired.
        """
        if not secret.startswith(SESSION_PREFIX):
            return self._tokens.authenticate(secret)
        content = self._open(secret.removeprefix(SESSION_PREFIX))
        if content is None:
            return None
        scope, expires_s = _HEAD.unpack_from(content)
        if self._now_s() >= expires_s:
            raise Problem(401, "session_expired", "this session has expired", SIGN_IN_HINT)
        token = self._tokens.authenticate(content[_HEAD.size :].decode())
        if token is None:
            reason = "the API token of this session is no longer valid"
            raise Problem(401, "not_authenticated", reason, SIGN_IN_HINT)
        return replace(
            token,
            scope=min(token.scope, Scope(scope)),
            grants=(),
            expires_s=min(expires_s, token.expires_s or expires_s),
            is_session=True,
        )

    def new_code(self, server_id: int) -> str:
        """Create a one-time code that contains the id of the server that stores it."""
        return self._seal(server_id.to_bytes(2), _CODE)

    def server_of(self, code: str) -> int | None:
        """Return the id of the server that stores a code; None if the code is not valid here."""
        content = self._open(code, _CODE)
        return None if content is None else int.from_bytes(content)

    def _seal(self, content: bytes, purpose: bytes | None = None) -> str:
        nonce = os.urandom(_NONCE_BYTES)
        sealed = nonce + self._cipher.encrypt(nonce, content, purpose)
        return base64.urlsafe_b64encode(sealed).decode().rstrip("=")

    def _open(self, text: str, purpose: bytes | None = None) -> bytes | None:
        if len(text) > _SECRET_CHARS_MAX:
            return None
        try:
            sealed = base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True)
            return self._cipher.decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], purpose)
        except InvalidTag, ValueError:
            return None
