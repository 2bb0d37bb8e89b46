"""Finds the API token of a request's secret, in this server's file or in the cluster's state."""

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.auth import ApiToken, Scope, TokenFile, is_secret, secret_hash


class Callers:
    """Finds the API token of a secret.

    For this server's own secret, only the file counts. The machine's administrator is therefore
    admitted even without a leader, and rejected as soon as the secret is removed from the file.

    Args:
        own: secrets of this server.
        cluster: a running core.
        own_id: id of this server.
    """

    def __init__(self, own: TokenFile, cluster: Server, own_id: int) -> None:
        self._own = own
        self._cluster = cluster
        self._own_id = own_id

    def authenticate(self, secret: str) -> ApiToken | None:
        """Find the token of a secret, or None.

        Raises:
            Problem: the secret was valid, but has expired.
        """
        if (own := self._own.authenticate(secret)) is not None:
            return own
        if not is_secret(secret):
            return None
        sha256 = secret_hash(secret)
        # The lookup uses the hash, so its timing reveals nothing about any secret.
        document = self._cluster.secret_holder(sha256)
        if document is None:
            return None
        record = parse(document)
        server_id = record["server_id"]
        if server_id == self._own_id:
            return None
        expires_ms = record["expires_ms"]
        if expires_ms is not None and expires_ms <= self._cluster.cluster_time_s() * 1000:
            raise Problem(
                401,
                "api_token_expired",
                f"this secret of the API token {record['name']} has expired",
                f"ask for a new one: `zlayerd api-token rotate {record['name']}`",
            )
        return ApiToken(
            # No API token can have `@` in its name.
            name=record["name"] if server_id is None else f"{record['name']}@{server_id}",
            scope=Scope[record["scope"].upper()],
            sha256=sha256,
            expires_s=None if expires_ms is None else expires_ms // 1000,
            project=record.get("project"),
            user=record.get("user"),
            grants=tuple(record["grants"]),
        )
