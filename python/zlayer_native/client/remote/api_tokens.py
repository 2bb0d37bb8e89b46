"""The tokens of the HTTP API."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal

from zlayer_native._public import public
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.consistency import consistency_for
from zlayer_native.client.remote.group import Group, as_list, from_document, whole_seconds
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.scalars.arguments import Duration, checked_text
from zlayer_native.model.scalars.projects import shown
lazy from zlayer_native.client.generated import documents


@public
@dataclass(frozen=True)
class ApiToken:
    """An API token, without its secret. Times are Unix milliseconds.

    Attributes:
        name: its name, as the audit log shows it.
        scope: `none`, `monitor`, `read`, `operate` or `admin`.
        grants: its permissions in addition to the scope.
        created_ms: when it was created.
        expires_ms: when its secret expires; None for never.
        previous_expires_ms: when the secret from before a rotation expires; None if there is none.
        server_id: for the admin secret in a server's data directory, the id of that server.
        project: the project that it is limited to; None for the whole cluster.
        user: the account that its work runs as; None for its project's.
    """

    name: str
    scope: str
    grants: tuple[str, ...]
    created_ms: int
    expires_ms: int | None
    previous_expires_ms: int | None
    server_id: int | None
    project: str | None = None
    user: str | None = None


@public
@dataclass(frozen=True)
class NewApiToken:
    """An API token with its secret, which can't be read again.

    Attributes:
        name: its name.
        secret: what `connect(token=…)` takes. `repr` leaves it out.
        expires_ms: when the secret expires, in Unix milliseconds; None for never.
    """

    name: str
    secret: str = field(repr=False)
    expires_ms: int | None


@public
class ClusterApiTokens(Group):
    """The tokens of the HTTP API, as in `zlayerd api-token`. A change needs the scope `admin`."""

    async def create(
        self,
        name: str,
        *,
        scope: Literal["none", "monitor", "read", "operate", "admin"] = "none",
        allow: Sequence[str] = (),
        project: str | None = None,
        user: str | None = None,
        ttl: Duration | None = None,
    ) -> NewApiToken:
        """Create a token, and return its secret.

        Args:
            name: its name.
            scope: what it may do; each scope includes those before it.
            allow: grants in addition to the scope, such as `kv:rw:app/`.
            project: limit it to this project; by default to that of the connection, if any.
            user: run its work as this account, in place of the project's.
            ttl: how long the secret is valid: seconds, or text such as `90d`. None never expires.

        Raises:
            InvalidRequest: it has neither a scope nor a grant, or an argument can't be used.
            TokenExists: another token has this name.
        """
        checked_text(name, "name")
        if scope == "none" and not allow:
            raise InvalidRequest("a token needs a `scope` or `allow`", code="invalid")
        wanted: documents.NewApiToken = {"name": name, "scope": scope, "grants": as_list(allow)}
        if ttl is not None:
            wanted["ttl_secs"] = whole_seconds(ttl, "ttl")
        # An empty project name is sent, so that the server rejects it. Omitting it would grant
        # access to the whole cluster.
        if (
            limit := (self._backend.api.project or None) if project is None else project
        ) is not None:
            wanted["project"] = limit
        if user is not None:
            wanted["user"] = user
        return from_document(NewApiToken, await self._request(Api.api_tokens_create, wanted))

    async def list(self) -> Sequence[ApiToken]:
        """Return the tokens of all projects, and the servers' own admin secrets."""
        page = await self._read_latest(
            lambda api, fresh: api.api_tokens_index(consistency=consistency_for(fresh))
        )
        return [from_document(ApiToken, item) for item in page["items"]]

    async def rotate(
        self, name: str, *, keep: Duration = 0, ttl: Duration | None = None
    ) -> NewApiToken:
        """Replace a token's secret. The old one stays valid for `keep`, at most 30 days.

        Raises:
            TokenNotFound: there is no such token.
        """
        checked_text(name, "name")
        wanted: documents.Rotation = {"keep_secs": whole_seconds(keep, "keep")}
        if ttl is not None:
            wanted["ttl_secs"] = whole_seconds(ttl, "ttl")
        created = await self._request(Api.api_tokens_rotate, name, wanted)
        return from_document(NewApiToken, created)

    async def revoke(self, name: str) -> Sequence[str]:
        """Revoke a token. Return the first few of its services and jobs, which keep running.

        Raises:
            TokenNotFound: there is no such token.
        """
        checked_text(name, "name")
        work = (await self._request(Api.api_tokens_revoke, name)).get("work")
        return [shown(item["name"], "") for item in work["items"]] if work else []
