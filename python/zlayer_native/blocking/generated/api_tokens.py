"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Sequence
from typing import Any, Literal

import zlayer_native.client.remote.api_tokens as original
from zlayer_native._public import public_blocking
from zlayer_native.client.remote.api_tokens import ApiToken, NewApiToken
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterApiTokens(ProcessBound):
    """The same as `zlayer_native.ClusterApiTokens`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterApiTokens = cluster.api_tokens
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def create(
        self,
        name: str,
        *,
        scope: Literal["none", "monitor", "read", "operate", "admin"] = "none",
        allow: Sequence[str] = (),
        project: str | None = None,
        user: str | None = None,
        ttl: Duration | None = None,
    ) -> NewApiToken:
        """Create a token, and return its secret."""
        return self._loop.run(
            self._inner.create(name, scope=scope, allow=allow, project=project, user=user, ttl=ttl)
        )

    def list(self) -> Sequence[ApiToken]:
        """Return the tokens of all projects, and the servers' own admin secrets."""
        return self._loop.run(self._inner.list())

    def rotate(self, name: str, *, keep: Duration = 0, ttl: Duration | None = None) -> NewApiToken:
        """Replace a token's secret. The old one stays valid for `keep`, at most 30 days."""
        return self._loop.run(self._inner.rotate(name, keep=keep, ttl=ttl))

    def revoke(self, name: str) -> Sequence[str]:
        """Revoke a token. Return the first few of its services and jobs, which keep running."""
        return self._loop.run(self._inner.revoke(name))
