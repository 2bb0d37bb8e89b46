"""Reads join tokens locally, without a server."""

import sys
from pathlib import Path
from typing import TypedDict

from zlayer_native.client.admin.join_tokens import ID_PREFIX
from zlayer_native.errors import TokenInvalid
from zlayer_native.model.text import text
lazy from zlayer_native.identity.token import decode
lazy from zlayer_native.system.files.token_file import bare_token, read_token, read_token_file

#: Beginning of every token line.
_LINE_PREFIX = "zlt"


class TokenClaims(TypedDict):
    """What a join token says about itself."""

    cluster_id: str
    ca_fingerprints: list[str]
    jti: str
    created_ms: int
    expires_ms: int
    uses_max: int
    labels: dict[str, str]
    labels_allowed: list[str]
    format: int
    signature_checked: bool


def read_line(description: str) -> str | None:
    """Return the token in the file that an argument names; None if the argument is a token id.

    Raises:
        IdentityError: the file can't be read or holds no line.
        TokenInvalid: the argument is neither, nor a token line itself. It is not repeated.
    """
    if (line := bare_token(description)).startswith(_LINE_PREFIX):
        text.note(
            "warning: a token given as an argument is visible to every user of this machine, and"
            " kept in the shell's history: put it into a file, or pass - and give it on standard"
            " input"
        )
        return line
    if ID_PREFIX.fullmatch(description):
        return None
    if description == "-":
        return read_token(sys.stdin.buffer, "standard input")
    try:
        is_there = Path(description).exists()
    except OSError, ValueError:  # Too long for a name, or with a NUL.
        is_there = False
    if not is_there:
        raise TokenInvalid(
            "this is neither a token id (hex digits) nor an existing file",
            code="token_invalid",
        )
    return read_token_file(Path(description))


def read_offline(line: str) -> TokenClaims:
    """Decode a token line into a document; its signature is not checked.

    Raises:
        TokenInvalid: it is not a whole token.
    """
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
        "format": 2,
        "signature_checked": False,
    }
