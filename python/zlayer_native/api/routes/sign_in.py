"""Handlers of `/api/v1/sign-in` and `/api/v1/whoami`: sessions for browsers."""

from typing import Annotated, Literal, NotRequired, TypedDict, cast

from starlette.requests import Request

from zlayer_native._bridge.server import Server
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Created, Json, pick_fields
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.middleware import bearer_secret
from zlayer_native.api.protocol import ApiOptions
from zlayer_native.api.security.auth import ApiToken, Scope, secret_hash
from zlayer_native.api.security.sessions import CODE_SECS, SIGN_IN_HINT, Sessions
from zlayer_native.errors import NoLeader, OutcomeUnknown
from zlayer_native.model.generated.admin import KeptCode
from zlayer_native.model.generated.commands import ApiScope

#: Default and maximum lifetime of a session, in seconds: a working day, and a month for wall
#: displays.
_TTL, _TTL_MAX = 12 * 3600, 30 * 24 * 3600


class NewSignInCode(parsing.Body):
    """The session that a sign-in code will create."""

    #: Maximum scope of the session. It never exceeds that of the calling token, and has no grants.
    scope: Annotated[Literal["read", "operate"], fields.Expected("read or operate")] = "operate"
    #: Seconds the session is valid for, from now, unless the token expires first.
    ttl_secs: Annotated[int, fields.Whole(10, _TTL_MAX)] = _TTL


class SignInCode(TypedDict):
    """A one-time code, valid at any server while the one that issued it runs."""

    code: str
    expires_ms: int


class CodeToUse(parsing.Body):
    """A one-time code."""

    code: Annotated[str, fields.Expected("text")]


class SignedIn(TypedDict):
    """A new session. Its secret is returned only once."""

    #: Use it as a bearer token, at any server.
    secret: str
    #: Name of the API token that the session derives from.
    name: str
    scope: ApiScope
    expires_ms: int | None


class Identity(TypedDict):
    """The caller's identity and permissions."""

    #: Name of the API token.
    name: str
    scope: ApiScope
    grants: list[str]
    #: The project that the token is limited to; absent for a token of the whole cluster.
    project: NotRequired[str]
    #: Whether the caller may change services and jobs, and without a `project` also nodes.
    can_operate: bool
    #: Whether the caller is a browser session.
    is_session: bool
    #: Expiry time; null if valid until revoked.
    expires_ms: int | None


class SignIn(Handlers):
    """Handlers that turn an API token into a browser's session."""

    def __init__(self, core: Server, options: ApiOptions, sessions: Sessions) -> None:
        super().__init__(core, options)
        self._sessions = sessions

    async def new_code(self, request: Request, body: NewSignInCode) -> Created[SignInCode]:
        """Create a one-time code for signing in with a browser at `/ui/#code=CODE`."""
        token: ApiToken = request.scope["state"]["token"]
        if token.is_session:
            reason = "a browser session can't create sign-in links; use an API token"
            raise Problem(403, "not_allowed", reason, SIGN_IN_HINT)
        scope = Scope[body.scope.upper()]
        session = self._sessions.issue(bearer_secret(request.headers), scope, body.ttl_secs)
        code = self._sessions.new_code(self._options.node_id)
        kept: KeptCode = {
            "hash": secret_hash(code),
            "owner": token.sha256,
            "session": session,
            "ttl_ms": CODE_SECS * 1000,
        }
        await self._core.admin_request({"keep_code": kept})
        expires_s = self._core.cluster_time_s() + CODE_SECS
        return Created({"code": code, "expires_ms": int(expires_s * 1000)})

    async def use_code(self, request: Request, body: CodeToUse) -> Json[SignedIn]:
        """Exchange a one-time code for a session."""
        secret = await self._redeem_code(body.code)
        token = None if secret is None else self._sessions.authenticate(secret)
        if secret is None or token is None:
            reason = "this link has been used or has expired, or its server has restarted"
            raise Problem(401, "invalid_code", reason, SIGN_IN_HINT)
        request.scope["state"]["token"] = token  # For the audit line.
        return Json(pick_fields(SignedIn, {"secret": secret, **_identity(token)}))

    async def _redeem_code(self, code: str) -> str | None:
        """Redeem a code at the server that issued it; return the session's secret, if valid."""
        server = self._sessions.server_of(code)
        if server is None:
            reason = "this link is incomplete, or is not of this cluster"
            raise Problem(401, "invalid_code", reason, SIGN_IN_HINT)
        try:
            return await self._core.admin_request(
                {"take_code": {"server": server, "hash": secret_hash(code)}}
            )
        except NoLeader, OutcomeUnknown:
            reason = f"server {server} made this link, and does not answer"
            raise Problem(401, "invalid_code", reason, SIGN_IN_HINT) from None

    async def whoami(self, request: Request) -> Json[Identity]:
        """Get the caller's name and permissions."""
        return Json(_identity(request.scope["state"]["token"]))


def _identity(token: ApiToken) -> Identity:
    identity: Identity = {
        "name": token.name,
        "scope": cast("ApiScope", token.scope.name.lower()),
        "grants": list(token.grants),
        "can_operate": token.scope >= Scope.OPERATE,
        "is_session": token.is_session,
        "expires_ms": None if token.expires_s is None else token.expires_s * 1000,
    }
    return identity if token.project is None else {**identity, "project": token.project}
