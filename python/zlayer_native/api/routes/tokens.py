"""Handlers of `/api/v1/cluster/tokens`: bootstrap tokens of workers and servers."""

import re
from typing import Annotated, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Created, Json, pick_fields
from zlayer_native.api.messages.consistency import Consistency, wait_until_fresh
from zlayer_native.api.messages.links import next_page
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.protocol import ApiOptions, TokenClaims, TokenIssuer
from zlayer_native.errors import TokenNotFound
from zlayer_native.model.generated.commands import CreateToken, Role
from zlayer_native.model.generated.views import Token, TokenNodesPage, TokensPage, TokensQuery

#: Default, minimum and maximum lifetime of a token, in seconds. A server may set a lower maximum.
TTL_DEFAULT, TTL_MIN, TTL_MAX = 3600, 10, 365 * 24 * 3600

#: Maximum uses of one token: the maximum number of nodes in a cluster.
USES_MAX = 100_000

_JTI = re.compile(r"[0-9a-f]{32}")

#: Maximum uses of a server token: the maximum number of servers, plus some replacements.
SERVER_USES_MAX = 16

_NO_LABELS = {
    "client": "a client can't have labels: labels are for placing replicas on nodes",
    "server": "a token for servers can't have labels: they apply to workers",
}

_WITHOUT_TOKENS = (
    "to add a machine, list it in cluster.peers (mode raft or static), give it the keys with"
    " `zlayerd init --keys FILE`, and start it; in mode raft, then run"
    " `zlayerd raft add ID --raft HOST:PORT --api HOST:PORT`"
)


_IdPrefix = Annotated[
    str, Field(pattern="^[0-9a-f]{0,32}$"), fields.Expected("an id or id prefix in hex digits")
]


class TokensParameters(parsing.Page, Consistency):
    """Which tokens to list."""

    #: Only ids after this one in lexical order; pass the last id of the previous page.
    after: _IdPrefix = ""
    #: Only ids with this prefix.
    prefix: _IdPrefix = ""


class TokenNodesParameters(parsing.Page, Consistency):
    """Query parameters for paging through the nodes that enrolled with a token."""

    #: Only ids above this one; pass the last id of the previous page.
    after: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0


class NewToken(parsing.Body):
    """A bootstrap token to create."""

    #: Human-readable name of the token.
    name: fields.NameOrEmpty = ""
    #: Role of the machines that enrol with the token.
    role: Annotated[Role, fields.Expected("worker, server or client")] = "worker"
    #: Seconds the token is valid for; a server may set a lower limit (`cluster.token_max_ttl`).
    ttl_secs: Annotated[int, fields.Whole(TTL_MIN, TTL_MAX)] = TTL_DEFAULT
    #: Use the longest lifetime that the server allows, instead of `ttl_secs`.
    longest: fields.Switch = False
    #: Number of machines that can enrol with the token; at most 16 for servers.
    uses: Annotated[int, fields.Whole(1, USES_MAX)] = 1
    #: Labels applied to the nodes that enrol with the token.
    labels: fields.Labels = Field(default_factory=dict)
    #: Label keys that these nodes may set themselves.
    labels_allowed: fields.LabelKeys = Field(default_factory=list)
    #: Permissions of the workers or clients that enrol with the token, such as `kv:rw:app/`.
    grants: fields.Grants = Field(default_factory=list)


class TokenMade(TypedDict):
    """A new bootstrap token. The token string is returned only once."""

    jti: str
    name: str
    #: The token string; keep it secret.
    token: str
    cluster_id: str
    expires_ms: int
    role: Role
    uses_max: int
    labels: dict[str, str]
    labels_allowed: list[str]
    grants: list[str]
    #: Each server's `host:port` for workers to connect to; the responding server is first.
    join_addresses: list[str]


class TokenRevoked(TypedDict):
    """The token that was revoked."""

    jti: str
    revoked: bool


class Tokens(Handlers):
    """Handlers that create, list and revoke bootstrap tokens."""

    def __init__(self, core: Server, options: ApiOptions, issuer: TokenIssuer) -> None:
        super().__init__(core, options)
        self._issuer = issuer

    async def index(self, request: Request, query: TokensParameters) -> Json[TokensPage]:
        """List bootstrap tokens, sorted by id, without their secrets."""
        wanted: TokensQuery = {"after": query.after, "prefix": query.prefix, "limit": query.limit}
        headers = await wait_until_fresh(query, self._core)
        page = self._core.tokens(wanted)
        ids = [token["jti"] for token in parse(page)["items"]]
        return Json(page, headers | next_page(request, query.limit, ids))

    async def show(self, request: Request, query: Consistency) -> Json[Token]:
        """Get a bootstrap token, without its secret."""
        jti = _jti(request)
        headers = await wait_until_fresh(query, self._core)
        found = parse(self._core.tokens({"prefix": jti}))["items"]
        if not found:
            raise TokenNotFound(f"there is no token {jti}")
        return Json(found[0], headers)

    async def nodes(self, request: Request, query: TokenNodesParameters) -> Json[TokenNodesPage]:
        """List the ids of the nodes or servers that enrolled with a token, in ascending order."""
        jti = _jti(request)
        headers = await wait_until_fresh(query, self._core)
        page = self._core.token_nodes(jti, query.after, query.limit)
        if page is None:
            raise TokenNotFound(f"there is no token {jti}")
        return Json(page, headers | next_page(request, query.limit, parse(page)["items"]))

    async def revoke(self, request: Request) -> Json[TokenRevoked]:
        """Revoke a bootstrap token. Once this returns, no machine can enrol with it."""
        jti = _jti(request)
        await self._propose(request, {"type": "revoke_token", "jti": jti})
        return Json({"jti": jti, "revoked": True})

    async def create(self, request: Request, body: NewToken) -> Created[TokenMade]:
        """Create a bootstrap token. The token string is returned only in this response."""
        if not (address := self._options.join_address):
            reason = "this cluster's mode has no workers"
            if body.role == "server":
                reason = "this cluster's mode does not admit servers by token"
            raise Problem(409, "no_workers", reason, _WITHOUT_TOKENS)
        _check_role(body)
        ttl_secs, created_s = self._ttl_of(body), int(self._core.cluster_time_s())
        claims = TokenClaims(
            created_s=created_s,
            expires_s=created_s + ttl_secs,
            role=body.role,
            uses_max=body.uses,
            labels=body.labels,
            labels_allowed=body.labels_allowed,
        )
        # Sign first, so that labels that are too long for a token leave no record behind.
        line = self._issuer.issue(claims)
        jti = self._issuer.jti_of(line)
        command: CreateToken = {
            "type": "create_token",
            "jti": jti,
            "name": body.name,
            "expires_ms": claims.expires_s * 1000,
            "role": body.role,
            "uses_max": body.uses,
            "labels": body.labels,
            "labels_allowed": body.labels_allowed,
        }
        if body.grants:  # Omitted if empty, because the field needs feature level 3.
            command["grants"] = body.grants
        await self._propose(request, command)
        own = (address, *self._options.join_fallbacks)
        others = (server["worker_addr"] for server in self._core.members()["items"])
        shown = {
            "token": line,
            "cluster_id": self._issuer.cluster_id,
            "grants": body.grants,
            "join_addresses": list(dict.fromkeys([*own, *filter(None, others)])),
        }
        return Created(pick_fields(TokenMade, {**command, **shown}))

    def _ttl_of(self, body: NewToken) -> int:
        ttl_max = self._options.token_max_ttl
        if body.longest and "ttl_secs" in body.model_fields_set:
            raise parsing.invalid_field("longest", "can't be combined with ttl_secs")
        ttl_secs = ttl_max if body.longest else body.ttl_secs
        if ttl_secs > ttl_max:
            raise Problem(
                400,
                "invalid_request",
                f"ttl_secs: {ttl_secs} s; tokens from this server are valid for "
                f"{_format_duration(ttl_max)} at most",
                "create the token when the machines are ready to join, or raise"
                " cluster.token_max_ttl in the server's configuration (up to 365d)",
            )
        return ttl_secs


def _check_role(body: NewToken) -> None:
    """Reject options that a token of this role can't have."""
    if body.role == "server" and body.grants:
        raise parsing.invalid_field("grants", "a server needs no grants: it has full access")
    if body.role in _NO_LABELS and (body.labels or body.labels_allowed):
        raise parsing.invalid_field("labels", _NO_LABELS[body.role])
    if body.role == "server" and body.uses > SERVER_USES_MAX:
        raise parsing.invalid_field("uses", f"expected a whole number from 1 to {SERVER_USES_MAX}")


def _jti(request: Request) -> str:
    text: str = request.path_params["jti"]
    if not _JTI.fullmatch(text):
        reason = "there is no such token: a token id must be 32 hex digits"
        raise Problem(404, "token_not_found", reason)
    return text


def _format_duration(secs: int) -> str:
    return f"{secs // 3600} h" if secs % 3600 == 0 else f"{secs} s"
