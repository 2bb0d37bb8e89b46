"""Claims of a bootstrap token, and their canonical JSON form.

Every field is validated, and unknown fields are rejected.
"""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from zlayer_native.errors import IdentityError, InvalidRequest
from zlayer_native.identity.names import check_cluster_id
from zlayer_native.model.scalars.labels import LABELS_MAX, is_label_key, is_label_value

TTL_SECS_DEFAULT, TTL_SECS_MAX = 3600, 365 * 24 * 3600
#: Maximum uses of one token, equal to the maximum number of nodes in a cluster.
USES_MAX = 100_000

_JTI = re.compile(r"[0-9a-f]{32}")
_NAMES = {"cluster", "jti", "iat", "exp", "role", "uses", "labels", "labels_allowed"}
#: Roles that a token can give to a machine.
ROLES = ("worker", "server", "client")
#: The year 9999: safe in the date types of every language.
_TIME_MAX = 253_402_300_799


def invalid_token_error(reason: str) -> InvalidRequest:
    """Return the error for a faulty token, for its holder or for the server's log."""
    return InvalidRequest(reason, code="token_invalid")


class Claims(Protocol):
    """The claims for a new token, without its id, which is derived. Times are Unix seconds."""

    @property
    def created_s(self) -> int:
        """Time at which the token was made."""

    @property
    def expires_s(self) -> int:
        """Time at which the token expires."""

    @property
    def role(self) -> str:
        """Role that a machine gets: `worker`, `server` or `client`."""

    @property
    def uses_max(self) -> int:
        """Number of distinct keys that the token admits, at least 1."""

    @property
    def labels(self) -> Mapping[str, str]:
        """Labels that every worker of this token gets."""

    @property
    def labels_allowed(self) -> Sequence[str]:
        """Label keys that a worker may set itself."""


@dataclass(frozen=True, kw_only=True)
class SignedClaims:
    """Claims with their cluster's id, as they are read from a token line; see `Claims`."""

    cluster_id: str
    #: Token id, 32 lower-case hex digits.
    jti: str
    created_s: int
    expires_s: int
    role: str = "worker"
    uses_max: int
    labels: Mapping[str, str]
    labels_allowed: Sequence[str]


def claims_json(claims: Claims, cluster_id: str, jti: str) -> bytes:
    """Return the claims as they are signed."""
    document = {
        "cluster": cluster_id,
        "jti": jti,
        "iat": claims.created_s,
        "exp": claims.expires_s,
        "role": claims.role,
        "uses": claims.uses_max,
        "labels": dict(claims.labels),
        "labels_allowed": list(claims.labels_allowed),
    }
    return json.dumps(document, separators=(",", ":"), sort_keys=True).encode()


def parse_claims(content: bytes) -> SignedClaims:
    """Read claims.

    Raises:
        InvalidRequest: a field is missing, unknown, of a wrong type or out of its range.
    """
    try:
        # Decoded first: given bytes, the parser would also accept UTF-16 and byte order marks.
        text = content.decode()
        document = json.loads(
            text, object_pairs_hook=_dict_without_duplicates, parse_constant=_reject_constant
        )
    except ValueError, RecursionError:
        raise invalid_token_error("its claims are not JSON") from None
    if not isinstance(document, dict) or document.keys() != _NAMES:
        raise invalid_token_error("its claims are not supported by this version")
    jti, cluster_id = document["jti"], document["cluster"]
    if not isinstance(jti, str) or not _JTI.fullmatch(jti):
        raise invalid_token_error("its id is not 32 hex digits")
    try:
        check_cluster_id(cluster_id if isinstance(cluster_id, str) else "")
    except IdentityError:
        raise invalid_token_error("its cluster id is not valid") from None
    if document["role"] not in ROLES:
        raise invalid_token_error("its role is unknown to this version")
    created_s = _integer(document, "iat", 0, _TIME_MAX)
    expires_s = _integer(document, "exp", created_s + 1, created_s + TTL_SECS_MAX)
    return SignedClaims(
        cluster_id=cluster_id,
        jti=jti,
        created_s=created_s,
        expires_s=expires_s,
        role=document["role"],
        uses_max=_integer(document, "uses", 1, USES_MAX),
        labels=_labels(document["labels"]),
        labels_allowed=_keys(document["labels_allowed"]),
    )


def _dict_without_duplicates(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    document = dict(pairs)
    if len(document) != len(pairs):
        raise ValueError("a key is given twice")
    return document


def _reject_constant(text: str) -> Any:
    raise ValueError(text)


def _integer(document: dict[str, Any], key: str, minimum: int, maximum: int) -> int:
    value = document[key]
    if type(value) is not int or not minimum <= value <= maximum:
        raise invalid_token_error(f"its `{key}` is not a whole number within {minimum}..{maximum}")
    return value


def _labels(value: Any) -> dict[str, str]:
    if not isinstance(value, dict):
        raise invalid_token_error("its labels are not a map")
    _keys(list(value))
    if not all(isinstance(text, str) and is_label_value(text) for text in value.values()):
        raise invalid_token_error("a label's value is not valid")
    return value


def _keys(value: Any) -> tuple[str, ...]:
    if not isinstance(value, list) or len(value) > LABELS_MAX:
        raise invalid_token_error(f"its labels are not a list of at most {LABELS_MAX}")
    for key in value:
        if not isinstance(key, str) or not is_label_key(key):
            raise invalid_token_error("a label's key is not valid")
    return tuple(value)
