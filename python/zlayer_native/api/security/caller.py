"""Who calls: the API token of a request's secret, in this server's file or among the cluster's."""

from __future__ import annotations

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.security.auth import ApiToken, Scope, TokenFile, is_secret, secret_hash


class Callers:
    """Finds the API token of a secret.

    The file decides about this server's own secret: whoever administers the machine is let in also
    without a leader, and refused once the secret was taken out.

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
            Problem: the secret was good, and has expired.
        """
        if (own := self._own.authenticate(secret)) is not None:
            return own
        if not is_secret(secret):
            return None
        sha256 = secret_hash(secret)
        # A look-up by hash, not by secret: how long it takes tells nothing about a secret.
        document = self._cluster.secret_holder(sha256)
        if document is None:
            return None
        found = parse(document)
        server_id = found["server_id"]
        if server_id == self._own_id:
            return None
        expires_ms = found["expires_ms"]
        if expires_ms is not None and expires_ms <= self._cluster.cluster_time_s() * 1000:
            raise Problem(
                401,
                "api_token_expired",
                f"this secret of the API token {found['name']} has expired",
                f"ask for a new one: `zlayerd api-token rotate {found['name']}`",
            )
        return ApiToken(
            # No API token can be called so.
            name=found["name"] if server_id is None else f"{found['name']}@{server_id}",
            scope=Scope[found["scope"].upper()],
            sha256=sha256,
            expires_s=None if expires_ms is None else expires_ms // 1000,
            project=found.get("project"),
            user=found.get("user"),
            grants=tuple(found["grants"]),
        )
