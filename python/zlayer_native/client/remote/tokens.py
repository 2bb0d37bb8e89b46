"""The tokens with which workers, servers and clients join."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from zlayer_native._public import public
from zlayer_native.client.admin.join_tokens import find_token, list_admitted, list_tokens
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.consistency import consistency_for
from zlayer_native.client.remote.group import Group, as_list, from_document, whole_seconds
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.scalars.arguments import Duration, checked_text
lazy from zlayer_native.client.generated.documents import NewToken, Token


@public
@dataclass(frozen=True)
class JoinToken:
    """A join token, without its secret. Times are Unix milliseconds.

    Attributes:
        id: its id.
        name: its descriptive name; may be empty.
        role: `worker`, `server` or `client`.
        created_ms: when it was created.
        expires_ms: when it expires.
        uses_max: number of machines that can join with it.
        use_count: number of machines that have joined with it.
        revoked: whether it was revoked.
        labels: the labels of every worker that joins with it.
        labels_allowed: the keys of the labels that workers may set themselves.
        grants: the permissions of those that join with it.
    """

    id: str
    name: str
    role: str
    created_ms: int
    expires_ms: int
    uses_max: int
    use_count: int
    revoked: bool
    labels: Mapping[str, str] = field(hash=False)
    labels_allowed: tuple[str, ...]
    grants: tuple[str, ...]


@public
@dataclass(frozen=True)
class NewJoinToken:
    """A new join token, which can't be read again.

    Attributes:
        id: its id.
        token: the line that a machine joins with. It is a secret, and `repr` leaves it out.
        expires_ms: when it expires, in Unix milliseconds.
        join_addresses: the servers' addresses for a machine that joins.
    """

    id: str
    token: str = field(repr=False)
    expires_ms: int
    join_addresses: tuple[str, ...]


@public
class ClusterTokens(Group):
    """The join tokens of a cluster, as in `zlayerd token`. A change needs the scope `admin`.

    A token is given by its id, or by a prefix of that. An unknown one raises `TokenNotFound`.
    """

    async def create(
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
        """Create a join token. Anyone who has it can join the cluster.

        Args:
            role: of the machines that join. Whoever has a server's token can get the CA's key.
            ttl: how long it is valid: seconds, or text such as `10m`. 0 is the longest time that
                the servers allow.
            uses: number of machines that can join with it.
            name: a descriptive name.
            labels: for every worker that joins with it.
            allow_labels: keys of the labels that workers may set themselves.
            allow: grants of the workers or clients, such as `kv:rw:app/`.

        Raises:
            InvalidRequest: an argument can't be used, or a client would have no grant.
        """
        if role == "client" and not allow:
            raise InvalidRequest("allow: a client without a grant can do nothing", code="invalid")
        wanted: NewToken = {
            "role": role,
            "uses": uses,
            "name": name,
            "labels": dict(labels or {}),
            "labels_allowed": as_list(allow_labels),
        }
        if ttl_secs := whole_seconds(ttl, "ttl"):
            wanted["ttl_secs"] = ttl_secs
        else:
            wanted["longest"] = True
        if allow:
            wanted["grants"] = as_list(allow)
        created = await self._request(Api.tokens_create, wanted)
        return from_document(NewJoinToken, {**created, "id": created["jti"]})

    async def list(self) -> Sequence[JoinToken]:
        """Return the join tokens, including those that are no longer valid."""
        page = await self._read_latest(lambda api, fresh: list_tokens(api, fresh=fresh))
        return [*map(_token, page["items"])]

    async def get(self, token_id: str) -> JoinToken:
        """Return what a token allows, and how often it was used."""
        checked_text(token_id, "token_id")

        def read(api: Api, fresh: bool) -> Token:
            jti = find_token(api, token_id, fresh=fresh)
            return api.tokens_show(jti, consistency=consistency_for(fresh))

        return _token(await self._read_latest(read))

    async def admitted(self, token_id: str) -> Sequence[int]:
        """Return the ids of the nodes, servers or clients that have joined with a token."""
        checked_text(token_id, "token_id")
        return await self._read_latest(
            lambda api, fresh: list_admitted(
                api, find_token(api, token_id, fresh=fresh), fresh=fresh
            )
        )

    async def revoke(self, token_id: str) -> None:
        """Revoke a token. Machines that have joined with it stay in the cluster."""
        checked_text(token_id, "token_id")
        jti = await self._request(find_token, token_id, fresh=True)
        await self._request(Api.tokens_revoke, jti)


def _token(item: Token) -> JoinToken:
    return from_document(JoinToken, {**item, "id": item["jti"]})
