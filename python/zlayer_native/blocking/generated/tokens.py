"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal

import zlayer_native.client.remote.tokens as original
from zlayer_native._public import public_blocking
from zlayer_native.client.remote.tokens import JoinToken, NewJoinToken
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.system.process_bound import ProcessBound


@public_blocking
class ClusterTokens(ProcessBound):
    """The same as `zlayer_native.ClusterTokens`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.ClusterTokens = cluster.tokens
        self._loop = loop

    def _describe(self) -> str:
        return self._inner._describe()

    def create(
        self,
        *,
        role: Literal["worker", "server", "client"] = "worker",
        ttl: Duration = "1h",
        uses: int = 1,
        name: str = "",
        labels: Mapping[str, str] | None = None,
        allow_labels: Sequence[str] = (),
        allow: Sequence[str] = (),
    ) -> NewJoinToken:
        """Create a join token. Anyone who has it can join the cluster."""
        return self._loop.run(
            self._inner.create(
                role=role,
                ttl=ttl,
                uses=uses,
                name=name,
                labels=labels,
                allow_labels=allow_labels,
                allow=allow,
            )
        )

    def list(self) -> Sequence[JoinToken]:
        """Return the join tokens, including those that are no longer valid."""
        return self._loop.run(self._inner.list())

    def get(self, token_id: str) -> JoinToken:
        """Return what a token allows, and how often it was used."""
        return self._loop.run(self._inner.get(token_id))

    def admitted(self, token_id: str) -> Sequence[int]:
        """Return the ids of the nodes, servers or clients that have joined with a token."""
        return self._loop.run(self._inner.admitted(token_id))

    def revoke(self, token_id: str) -> None:
        """Revoke a token. Machines that have joined with it stay in the cluster."""
        self._loop.run(self._inner.revoke(token_id))
