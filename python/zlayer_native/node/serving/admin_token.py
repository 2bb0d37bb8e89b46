"""The local operator's API secret, which the server creates with mode 0600 at its first start.

<data_dir>/admin.token      the secret itself, which the CLI on this machine uses
<data_dir>/api-tokens.json  its hash; taking it out revokes it

The cluster records the hash, so that every server accepts the secret. This server also accepts it
while there is no leader.
"""

import asyncio
from pathlib import Path

from zlayer_native._bridge.server import Server
from zlayer_native.api.security.auth import (
    ApiToken,
    ApiTokens,
    Scope,
    TokenFile,
    new_secret,
    secret_hash,
)
from zlayer_native.errors import IdentityError, ZLayerError
from zlayer_native.system.backoff import backoff
from zlayer_native.system.files import private_files as files
from zlayer_native.system.files.token_file import bare_token
from zlayer_native.system.log import get_logger

#: Seconds before the first retry to record the secret, and between checks for a changed secret.
_RETRY_SECS, _CHECK_SECS = 1.0, 10.0

_log = get_logger("zlayer.server")

_ADMIN, _TOKENS = "admin.token", "api-tokens.json"


def api_tokens(data_dir: Path) -> TokenFile:
    """Open the API's tokens; make an admin token if there is none.

    Raises:
        IdentityError: a file is open to others, or can't be read or written.
    """
    secret_path, tokens_path = data_dir / _ADMIN, data_dir / _TOKENS
    if not files.exists(tokens_path):
        # Write the secret first: a token whose secret is lost would lock everybody out.
        secret = new_secret()
        files.write_private(secret_path, secret.encode() + b"\n")
        admin = ApiToken.of_secret(secret, name="admin", scope=Scope.ADMIN)
        files.write_private(tokens_path, ApiTokens([admin]).to_json().encode())
    _check(tokens_path)
    return TokenFile(tokens_path)


def check_api_tokens(data_dir: Path) -> None:
    """Check the API's tokens, if there are any; change nothing.

    Raises:
        IdentityError: the file is open to others, or can't be read.
    """
    if files.exists(data_dir / _TOKENS):
        _check(data_dir / _TOKENS)


class AdminSecret:
    """This machine's admin secret, whose hash is shared with the cluster."""

    def __init__(self, data_dir: Path, tokens: TokenFile) -> None:
        self._path = data_dir / _ADMIN
        self._tokens = tokens

    async def share(self, core: Server, own_id: int) -> None:
        """Keep the cluster's record of this server's admin secret up to date.

        The secret's hash is sent whenever the secret changes, and an empty hash once it is revoked.

        Args:
            core: a running core with other servers.
            own_id: id of this server.
        """
        shared: str | None = None
        delays = backoff(_RETRY_SECS, _CHECK_SECS)
        while not core.is_stopped:
            sha256 = await asyncio.to_thread(self.hash)
            try:
                if sha256 != shared:
                    await core.propose({"type": "note_server_secret", "id": own_id, "hash": sha256})
                shared = sha256
            except ZLayerError as error:  # No leader yet, or it runs an earlier version.
                _log.debug("the cluster does not know the admin secret yet", reason=str(error))
            await asyncio.sleep(next(delays) if shared is None else _CHECK_SECS)

    def hash(self) -> str:
        """Return the secret's hash if this server accepts it as an admin token, otherwise ""."""
        try:
            secret = bare_token(files.read_private(self._path).decode(errors="replace"))
        except OSError, IdentityError:
            return ""
        token = self._tokens.authenticate(secret)
        return secret_hash(secret) if token is not None and token.scope is Scope.ADMIN else ""


def _check(path: Path) -> None:
    try:
        ApiTokens.from_json(files.read_private(path).decode())
    except (IdentityError, UnicodeDecodeError) as error:
        raise IdentityError(f"{path}: {error}") from error
