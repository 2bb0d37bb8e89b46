"""Lookup of tokens over the API, and reading of token lines without a server."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Any

from zlayer_native.client.http import compat
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.paging import read_list
from zlayer_native.errors import ApiError, TokenInvalid, TokenNotFound

TOKENS = "/api/v1/cluster/tokens"

#: Beginning of every token line.
_LINE_PREFIX = "zlt"
_ID_DIGITS = 32
_PREFIX = re.compile(rf"[0-9a-f]{{1,{_ID_DIGITS}}}")
#: Tokens that an error message lists.
_LISTED_MAX = 10


def list_tokens(api: Api, prefix: str = "") -> dict[str, Any]:
    """List the tokens whose ids begin with `prefix`, as the API's list."""
    query = {"prefix": prefix} if prefix else {}
    try:
        return read_list(api, TOKENS, query, first="", id_of=lambda token: str(token["jti"]))
    except compat.OlderServer:  # It has no pages.
        page = api.get(TOKENS)
        return {**page, "items": [item for item in page["items"] if item["jti"].startswith(prefix)]}


def list_admitted(api: Api, jti: str, limit: int | None = None) -> list[int]:
    """List the ids of the nodes or servers that a token admitted, or the first `limit` of them."""
    path = f"{TOKENS}/{jti}/nodes"
    try:
        return list(read_list(api, path, {}, first=0, id_of=int, limit=limit)["items"])
    except compat.OlderServer:
        return sorted(set(api.get(f"{TOKENS}/{jti}")["uses"].values()))[:limit]


def find_token(api: Api, prefix: str) -> str:
    """Find the one token whose id has this prefix; return its whole id.

    Raises:
        TokenNotFound: no token has it.
        ApiError: several tokens have it; the message lists them.
    """
    if not _PREFIX.fullmatch(prefix):
        raise TokenNotFound(
            f"there is no such token: expected an id of {_ID_DIGITS} hex digits, or a prefix of one"
        )
    if len(prefix) == _ID_DIGITS:
        return prefix
    items = list_tokens(api, prefix)["items"]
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
    return str(items[0]["jti"])


def read_line(what: str) -> str | None:
    """Read the token line of the file that an argument names; None if it is an id, for the server.

    Raises:
        IdentityError: the file can't be read or holds no line.
        TokenInvalid: the argument is neither, nor a token line itself. It is not repeated.
    """
    from zlayer_native.system.files.token_file import bare_token, read_token, read_token_file

    if (line := bare_token(what)).startswith(_LINE_PREFIX):
        compat.warn_of_token_argument()
        return line
    if _PREFIX.fullmatch(what):
        return None
    if what == "-":
        return read_token(sys.stdin.buffer, "standard input")
    try:
        is_there = Path(what).exists()
    except (OSError, ValueError):  # Too long for a name, or with a NUL.
        is_there = False
    if not is_there:
        raise TokenInvalid(
            "this is neither a token id (hex digits) nor an existing file",
            code="token_invalid",
        )
    return read_token_file(Path(what))


def read_offline(line: str) -> dict[str, Any]:
    """Decode a token line into a document; its signature is not checked.

    Raises:
        TokenInvalid: it is not a whole token.
    """
    from zlayer_native.node.identity.token import decode, has_first_format

    read = decode(line)
    claims = read.claims
    return {
        "cluster_id": claims.cluster_id,
        "ca_fingerprints": list(read.fingerprints()),
        "jti": claims.jti,
        "created_ms": claims.created_s * 1000,
        "expires_ms": claims.expires_s * 1000,
        "uses_max": claims.uses_max,
        "labels": dict(claims.labels),
        "labels_allowed": list(claims.labels_allowed),
        "format": 1 if has_first_format(line) else 2,
        "signature_checked": False,
    }
