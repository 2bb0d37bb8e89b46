"""Handlers of `/api/v1/cluster/api-tokens`: the tokens that authorize requests to this API."""

import contextlib
from typing import Annotated, NotRequired, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Created, Json
from zlayer_native.api.messages.consistency import Consistency, wait_until_fresh
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.api.security.auth import new_secret, secret_hash
from zlayer_native.errors import PASSING, TokenNotFound
from zlayer_native.model.generated.commands import ApiScope, ApiSecret, Command, CreateApiToken
from zlayer_native.model.generated.views import ApiTokensPage, OwnedWork

#: Maximum lifetime of a secret, and of the previous secret after a rotation.
_TTL_MAX, _KEEP_MAX = 10 * 365 * 24 * 3600, 30 * 24 * 3600

_Ttl = Annotated[int | None, fields.Whole(10, _TTL_MAX)]


class NewApiToken(parsing.Body):
    """An API token to create."""

    #: Name that identifies the token's user in the audit log.
    name: fields.Name
    #: The token's scope; each scope includes the ones before it.
    scope: Annotated[ApiScope, fields.Expected("none, monitor, read, operate or admin")] = "none"
    #: The project that it is limited to; if omitted, it is valid for the whole cluster.
    project: fields.ProjectName | None = None
    #: Account that its work runs as, in place of its project's. Only with a project.
    user: fields.Name | None = None
    #: Permissions in addition to the scope, such as `kv:rw:app/`.
    grants: fields.Grants = Field(default_factory=list)
    #: Seconds the secret is valid for; if omitted, it is valid until revoked.
    ttl_secs: _Ttl = None


class Rotation(parsing.Body):
    """Options for rotating an API token's secret."""

    #: Seconds the new secret is valid for; if omitted, it is valid until revoked.
    ttl_secs: _Ttl = None
    #: Seconds the previous secret remains valid.
    keep_secs: Annotated[int, fields.Whole(0, _KEEP_MAX)] = 0


class ApiTokenMade(TypedDict):
    """A new secret. It is returned only once."""

    name: str
    secret: str
    #: Expiry time; null if the secret is valid until revoked.
    expires_ms: int | None


class RemoteAccess(TypedDict):
    """How another machine reaches this API."""

    cluster_id: str
    #: URLs of the servers, this one first.
    urls: list[str]
    #: CAs of this server's certificate, in PEM; empty if the operator provides the certificate.
    ca_pem: str


class ApiTokenCreated(ApiTokenMade):
    """A new API token. Its secret is returned only once."""

    #: Null if this server's API is not reachable from other machines.
    access: RemoteAccess | None


class ApiTokenRevoked(TypedDict):
    """The API token that was revoked."""

    name: str
    revoked: bool
    #: The services and jobs that keep running under its name; omitted if there are none.
    work: NotRequired[OwnedWork]


class ApiTokenHandlers(Handlers):
    """Handlers that create, list, rotate and revoke API tokens."""

    def __init__(self, core: Server, options: ApiOptions, cluster_id: str) -> None:
        super().__init__(core, options)
        self._cluster_id = cluster_id

    async def index(self, request: Request, query: Consistency) -> Json[ApiTokensPage]:
        """List all API tokens, without their secrets.

        Entries with a `server_id` are secrets that servers created for their local operators. Each
        is valid at every server, until the server that created it is removed.
        """
        headers = await wait_until_fresh(query, self._core)
        return Json(self._core.api_tokens(), headers)

    async def create(self, request: Request, body: NewApiToken) -> Created[ApiTokenCreated]:
        """Create an API token. Its secret is returned only in this response."""
        if body.name == "admin":
            reason = "the name admin is reserved for the servers' own secrets"
            raise parsing.invalid_field("name", reason)
        if body.scope == "none" and not body.grants:
            raise parsing.invalid_field("scope", "a token with scope none needs at least one grant")
        secret = new_secret()
        command: CreateApiToken = {
            "type": "create_api_token",
            "name": body.name,
            "scope": body.scope,
            "grants": body.grants,
            "secret": self._hashed(secret, body.ttl_secs),
        }
        # A project given only in the query must not result in a cluster-wide token.
        if project := body.project or request.query_params.get(parsing.PROJECT_PARAMETER):
            command["project"] = project
        if body.user is not None:
            command["user"] = body.user
        access = self._access()
        await self._propose(request, command)
        return Created({**_secret_response(body.name, secret, command["secret"]), "access": access})

    async def rotate(self, request: Request, body: Rotation) -> Json[ApiTokenMade]:
        """Rotate an API token's secret. The new secret is returned only in this response."""
        name, secret = request.path_params["name"], new_secret()
        hashed = self._hashed(secret, body.ttl_secs)
        command: Command = {
            "type": "rotate_api_token",
            "name": name,
            "secret": hashed,
            "keep_until_ms": self._deadline_ms(body.keep_secs),
        }
        await self._change(request, command)
        return Json(_secret_response(name, secret, hashed))

    async def revoke(self, request: Request) -> Json[ApiTokenRevoked]:
        """Revoke an API token. Each server rejects its secrets once the change reaches it.

        Its services, schedules and runs continue, and the response lists them. A schedule starts no
        more runs only if it runs as the token's own account.
        """
        name = request.path_params["name"]
        await self._change(request, {"type": "revoke_api_token", "name": name})
        with contextlib.suppress(*PASSING):  # The token is revoked even if this fails.
            await self._core.read_barrier()
        response: ApiTokenRevoked = {"name": name, "revoked": True}
        if (work := parse(self._core.owned_work(name)))["total"]:
            response["work"] = work
        return Json(response)

    async def _change(self, request: Request, command: Command) -> None:
        try:
            await self._propose(request, command)
        except TokenNotFound as error:
            # The default hint points to the bootstrap tokens.
            hint = "list them with `zlayerd api-token ls`"
            raise Problem(404, "token_not_found", f"{error}", hint) from None

    def _access(self) -> RemoteAccess | None:
        if not (urls := list(self._options.remote_urls())):
            return None
        return {"cluster_id": self._cluster_id, "urls": urls, "ca_pem": self._options.https_ca()}

    def _hashed(self, secret: str, ttl_secs: int | None) -> ApiSecret:
        expires_ms = None if ttl_secs is None else self._deadline_ms(ttl_secs)
        return {"hash": secret_hash(secret), "expires_ms": expires_ms}

    def _deadline_ms(self, secs: int) -> int:
        return int((self._core.cluster_time_s() + secs) * 1000)


def _secret_response(name: str, secret: str, hashed: ApiSecret) -> ApiTokenMade:
    return {"name": name, "secret": secret, "expires_ms": hashed.get("expires_ms")}
