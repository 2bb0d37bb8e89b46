"""Errors of commands and administrative requests. Twin of `rust/zlayer-py/src/errors.rs`."""

from __future__ import annotations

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
)


class ErrorDocument(TypedDict, total=False):
    """Why a command or a request has no outcome. Refusals have fields of their own beside these."""

    code: str
    message: str
    #: Of `not_leader`: the server that leads, where that is known.
    leader_id: int | None
    #: Of `revision_mismatch`: the revision that the key has.
    revision: NotRequired[int]
    #: Of `invalid`: the key or field.
    field: NotRequired[str]
    #: Of `lock_held`: its holder, and the fence that it was granted under.
    owner: NotRequired[str]
    fence: NotRequired[int]


def error_of(document: ErrorDocument) -> Exception:
    """Make the exception that a document stands for."""
    code, message = str(document.get("code", "")), str(document.get("message", "unknown error"))
    if code in REFUSALS:
        refusal = REFUSALS[code](message, code=code, **_refusal_fields(code, document))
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
    """The fields of a refusal that its class has, too."""
    match code:
        case "revision_mismatch":
            names = {"revision"}
        case "lock_held":
            names = {"owner", "fence"}
        case _:
            return {}
    return {name: value for name, value in document.items() if name in names}
