"""Interfaces of the API to the rest of the server."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, Protocol

from zlayer_native._bridge.admin import Administers, MembersView
from zlayer_native._bridge.commands import Proposes
from zlayer_native._bridge.coordination import Coordination, ValuesNews
from zlayer_native._bridge.documents import Document
from zlayer_native._bridge.views import (
    ApiTokensPage,
    CaView,
    CaWaiting,
    ClientsPage,
    EventClass,
    EventsPage,
    LocksPage,
    Metrics,
    Node,
    NodesPage,
    NodesQuery,
    Status,
    Token,
    TokenNodesPage,
    TokensPage,
    TokensQuery,
)
from zlayer_native.cluster.certificates import ShownCertificate
from zlayer_native.errors import CoreStopped
from zlayer_native.identity.authority import Authority


class Core(Proposes, Administers, Coordination, Protocol):
    """The server's core, as the API uses it."""

    failed: asyncio.Future[CoreStopped]

    async def read_barrier(self) -> None:
        """Wait until reads hold all that was acknowledged before the call."""

    async def next_values(self, watch: int, prefix: str, seen: int, mark: int = 0) -> ValuesNews:
        """Wait for the next part of a watch; `mark` is the one that came with `seen`."""

    def members(self) -> MembersView:
        """The servers as this one knows them."""

    def nodes(self, query: NodesQuery) -> Document[NodesPage]:
        """A page of nodes."""

    def node(self, node_id: int) -> Document[Node] | None:
        """One node."""

    def clients(self, after: int, limit: int) -> Document[ClientsPage]:
        """A page of the clients with ids above `after`."""

    def tokens(self, query: TokensQuery) -> Document[TokensPage]:
        """A page of tokens, without any secret."""

    def token(self, jti: str) -> Document[Token] | None:
        """One token, without any secret."""

    def api_tokens(self) -> Document[ApiTokensPage]:
        """All API tokens, without any secret."""

    def ca(self) -> CaView:
        """What this server has to do for the CA."""

    def ca_waiting(self) -> CaWaiting:
        """Who keeps a rotation of the CA from its next stage."""

    def token_nodes(self, jti: str, after: int, limit: int) -> Document[TokenNodesPage] | None:
        """A page of the ids above `after` that a token gave; None if there is no such token."""

    def locks(self) -> Document[LocksPage]:
        """All locks that are held."""

    async def await_lock(
        self, name: str, fence: int, timeout: float
    ) -> Literal["held", "waiting", "gone"]:
        """Wait at most `timeout` seconds for the turn of a waiter; return how it is."""

    def events(
        self,
        after: int,
        limit: int,
        classes: Collection[EventClass] = (),
        *,
        before: int | None = None,
    ) -> Document[EventsPage]:
        """A page of events, oldest first; with `before`, the newest below it."""

    async def wait_revision(self, after: int, timeout: float) -> int:
        """Wait at most `timeout` seconds for an event above `after`; return the newest."""

    def status(self) -> Document[Status]:
        """The cluster at a glance."""

    def cluster_time_s(self) -> float:
        """The cluster's time, Unix seconds."""

    def metrics(self) -> Metrics:
        """Counters and gauges by name."""


@dataclass(frozen=True, kw_only=True)
class TokenClaims:
    """Claims of a bootstrap token. Times are Unix seconds."""

    created_s: int
    expires_s: int
    role: str = "worker"
    uses_max: int
    labels: Mapping[str, str]
    labels_allowed: Sequence[str]


class TokenIssuer(Protocol):
    """Signer of bootstrap tokens."""

    @property
    def cluster_id(self) -> str:
        """Id of the cluster that the tokens are for."""

    def issue(self, claims: TokenClaims) -> str:
        """Sign a token; return its line, a secret that is stored nowhere."""

    def jti_of(self, line: str) -> str:
        """Return the id of a token that `issue` returned."""


def _always() -> bool:
    return True


def _no_levels(level: str) -> None:
    raise ValueError("this server's log level can't be changed")


async def _no_certificates() -> Sequence[ShownCertificate]:
    return ()


@dataclass(frozen=True, kw_only=True)
class ApiOptions:
    """Names, addresses and folders of the API's server."""

    #: Host names (lower case, no port) that a request may name; loopback names are always allowed.
    hosts: frozenset[str] = frozenset()
    #: `host:port` that workers dial; part of the answer to a new token.
    join_address: str = ""
    #: Seconds that a new token admits at most.
    token_max_ttl: int = 24 * 3600
    #: Folder of temporary files of downloads; private to the server's user.
    scratch: Path = Path()
    #: False while the server is still starting or already stopping.
    is_ready: Callable[[], bool] = _always
    #: More metrics by name, beside the core's.
    metrics: Callable[[], Mapping[str, float]] = dict
    #: Changes the log level; raises ValueError if the text is no level.
    set_log_level: Callable[[str], None] = _no_levels
    #: Looks at the certificates that the servers show.
    certificates: Callable[[], Awaitable[Sequence[ShownCertificate]]] = _no_certificates
    #: The CA, where this API may replace it.
    authority: Authority | None = None
    #: Set when the server stops: open event streams end.
    stopping: asyncio.Event = field(default_factory=asyncio.Event)
