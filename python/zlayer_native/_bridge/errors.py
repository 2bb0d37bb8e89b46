"""Errors of commands and admin requests. The counterpart of `rust/zlayer-py/src/errors.rs`."""

from typing import NotRequired, TypedDict

from zlayer_native._bridge.advice import advice_in
from zlayer_native.advice import advice_of
from zlayer_native.errors import (
    MEMBERSHIP_CODES,
    REFUSALS,
    ArtifactError,
    CoreError,
    CoreStopped,
    MembershipChangeRefused,
    NoLeader,
    NoQuorum,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    Refused,
    StoreFull,
)


class ErrorDocument(TypedDict, total=False):
    """The JSON of a failed command or request. Refusals may have further fields."""

    code: str
    message: str
    #: With `not_leader`: the id of the leader, if it is known.
    leader_id: int | None
    #: With `revision_mismatch`: the key's current revision.
    revision: NotRequired[int]
    #: With `invalid`: the key or field.
    field: NotRequired[str]
    #: With `limit_reached`: what is limited.
    what: NotRequired[str]
    #: With `lock_held`: the holder, and the fence of its grant.
    owner: NotRequired[str]
    fence: NotRequired[int]


def error_of(document: ErrorDocument) -> Exception:
    """Convert an error document to an exception."""
    code, message = str(document.get("code", "")), str(document.get("message", "unknown error"))
    if code in REFUSALS:
        is_full = document.get("what") in ("keys", "bytes of values")
        kind = StoreFull if is_full else REFUSALS[code]
        refusal = kind(message, code=code, **_refusal_fields(code, document))
        if field := document.get("field"):
            refusal.field = field
        if "`" in message and (advice := advice_in(message)):
            refusal.advice = advice_of(advice)
        return refusal
    match code:
        case "not_leader":
            return NotLeader(message, leader_id=document.get("leader_id"))
        case "no_leader":
            return NoLeader(message)
        case "no_quorum":
            return NoQuorum(message)
        case "backup":
            return CoreError(message)
        case "unknown":
            return OutcomeUnknown(message)
        case "overloaded":
            return Overloaded(message)
        case "stopped":
            return CoreStopped(message)
    if code.startswith("artifact_"):
        return ArtifactError(message, reason=code.removeprefix("artifact_"))
    if code in MEMBERSHIP_CODES:
        return MembershipChangeRefused(message, code=code)
    return Refused(message, code=code or "refused")


def _refusal_fields(code: str, document: ErrorDocument) -> dict[str, object]:
    """Return the fields of a refusal that its exception class takes as arguments."""
    match code:
        case "revision_mismatch":
            names = {"revision"}
        case "lock_held":
            names = {"owner", "fence"}
        case "lock_not_held":
            names = {"fence"}
        case _:
            return {}
    return {name: value for name, value in document.items() if name in names}
