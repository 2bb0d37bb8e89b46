"""The API token of the programs that have a server's data folder open."""

from zlayer_native.api.security.auth import ApiToken, Scope, new_secret, secret_hash


class ProgramToken:
    """An admin token whose secret never leaves the serving process."""

    def __init__(self) -> None:
        self.secret = new_secret()
        # The name appears in the audit log and in events. No API token can have `@` in its name.
        self._token = ApiToken.of_secret(self.secret, name="program@server", scope=Scope.ADMIN)

    def authenticate(self, secret: str) -> ApiToken | None:
        """Return the token if this is its secret."""
        return self._token if secret_hash(secret) == self._token.sha256 else None
