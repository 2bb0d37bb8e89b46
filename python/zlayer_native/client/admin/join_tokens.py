"""Lookup of join tokens."""

import re

from zlayer_native.client.generated.paths import TOKENS, token_nodes_path
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.consistency import consistency_for
from zlayer_native.client.http.paging import read_list
from zlayer_native.errors import ApiError, TokenNotFound
lazy from zlayer_native.client.generated.documents import TokensPage

_ID_DIGITS = 32
ID_PREFIX = re.compile(rf"[0-9a-f]{{1,{_ID_DIGITS}}}")
#: Maximum number of tokens that an error message lists.
_LISTED_MAX = 10


def list_tokens(api: Api, prefix: str = "", *, fresh: bool = False) -> TokensPage:
    """Return the tokens whose ids begin with `prefix`, with all pages merged into one.

    With `fresh`, the read is linearizable: it sees all acknowledged writes, and needs a leader.
    """
    consistency = consistency_for(fresh)
    return read_list(
        TOKENS,
        lambda after, size: api.tokens_index(
            after=after, limit=size, prefix=prefix, consistency=consistency
        ),
        first="",
        last_id=lambda page: page["items"][-1]["jti"],
    )


def list_admitted(
    api: Api, jti: str, limit: int | None = None, *, fresh: bool = False
) -> list[int]:
    """List the ids of the nodes or servers that a token admitted, or the first `limit` of them."""
    consistency = consistency_for(fresh)
    return read_list(
        token_nodes_path(jti),
        lambda after, size: api.tokens_nodes(jti, after=after, limit=size, consistency=consistency),
        first=0,
        last_id=lambda page: page["items"][-1],
        limit=limit,
    )["items"]


def find_token(api: Api, prefix: str, *, fresh: bool = False) -> str:
    """Find the one token whose id has this prefix; return its whole id.

    Raises:
        TokenNotFound: no token has it.
        ApiError: several tokens have it; the message lists them.
    """
    if not ID_PREFIX.fullmatch(prefix):
        raise TokenNotFound(
            f"there is no such token: expected an id of {_ID_DIGITS} hex digits, or a prefix of one"
        )
    if len(prefix) == _ID_DIGITS:
        return prefix
    items = list_tokens(api, prefix, fresh=fresh)["items"]
    if not items:
        raise TokenNotFound(f"there is no token whose id begins with {prefix}")
    if len(items) > 1:
        listed = [f"{item['jti']} {item['name']}".rstrip() for item in items[:_LISTED_MAX]]
        if len(items) > _LISTED_MAX:
            listed.append(f"and {len(items) - _LISTED_MAX} more")
        raise ApiError(
            f"{len(items)} tokens have an id that begins with {prefix}: {'; '.join(listed)}",
            code="ambiguous",
            hint="give more digits",
        )
    return items[0]["jti"]
