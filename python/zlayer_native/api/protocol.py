"""Interfaces of the API to the rest of the server."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from cryptography import x509

from zlayer_native.api.proxy_middlewares import ProxyMiddlewares
from zlayer_native.api.stale_proxies import StaleProxies
from zlayer_native.identity.secret_key import SecretKey
from zlayer_native.model.certificates import ShownCertificate
from zlayer_native.model.generated.admin import ClusterHealth, MembersView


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
        """Sign a token and return it. The token is a secret, and is stored nowhere."""

    def jti_of(self, line: str) -> str:
        """Return the id of a token that `issue` returned."""


class NextCa(Protocol):
    """The new CA of a rotation, as stored in the control state."""

    @property
    def previous(self) -> str:
        """Certificate of the current CA, PEM."""

    @property
    def next(self) -> str:
        """Certificate of the next CA, PEM."""

    @property
    def sealed_key(self) -> str:
        """Private key of the next CA, encrypted."""


class Authority(Protocol):
    """The cluster's CA."""

    @property
    def certificates(self) -> Sequence[x509.Certificate]:
        """The trusted CAs; the one that signs is first."""

    def make_next_ca(self) -> NextCa:
        """Create a successor of this CA, without changing any state."""


def _reject_log_level(level: str) -> None:
    raise ValueError("this server's log level can't be changed")


async def _no_certificates() -> Sequence[ShownCertificate]:
    return ()


@dataclass(frozen=True, kw_only=True)
class ApiOptions:
    """Names, addresses and folders of the API's server."""

    #: Host names (lower case, no port) that a request may name; loopback names are always allowed.
    hosts: frozenset[str] = frozenset()
    #: URLs of the servers' APIs for other machines; empty if this API is not reachable from them.
    remote_urls: Callable[[], Sequence[str]] = tuple
    #: The CAs of this API's certificate, PEM; empty if the operator provides the certificate.
    https_ca: Callable[[], str] = str
    #: `host:port` that workers connect to; returned with each new token.
    join_address: str = ""
    #: Further addresses of the same port, for workers that can't reach that one.
    join_fallbacks: Sequence[str] = ()
    #: Maximum lifetime of a new bootstrap token, in seconds.
    token_max_ttl: int = 24 * 3600
    #: Folder of temporary files of downloads; private to the server's user.
    scratch: Path = Path()
    #: False while the server is still starting or already stopping.
    is_ready: Callable[[], bool] = lambda: True
    #: Further metrics by name, besides the core's.
    metrics: Callable[[], Mapping[str, float]] = dict
    #: Changes the log level; raises ValueError if the text is no level.
    set_log_level: Callable[[str], None] = _reject_log_level
    #: Returns the certificates that the servers present.
    certificates: Callable[[], Awaitable[Sequence[ShownCertificate]]] = _no_certificates
    #: The CA, if this API may rotate it.
    authority: Authority | None = None
    #: Encrypts the secrets of services.
    secret_key: SecretKey | None = None
    #: Describes how `cluster.peers` differs from these members.
    peer_notes: Callable[[MembersView], list[str]] = lambda _: []
    #: Mode of the cluster, such as `static`.
    mode: str = "single-node"
    #: Id of this server.
    node_id: int = 1
    #: Whether the API has TLS on loopback, too.
    is_tls: bool = False
    #: Proxies that can't get current routes from this server.
    stale_proxies: StaleProxies = field(default_factory=StaleProxies)
    #: The middlewares of the proxies that poll this server.
    proxy_middlewares: ProxyMiddlewares = field(default_factory=ProxyMiddlewares)
    #: Set when the server stops: open event streams end.
    stopping: asyncio.Event = field(default_factory=asyncio.Event)

    def with_proxy_alarms(self, health: ClusterHealth, project: str | None = None) -> ClusterHealth:
        """Add the alarms from the proxies' polls to the health of the cluster or a project."""
        return self.proxy_middlewares.added_to(self.stale_proxies.added_to(health), project)
