"""Statuses of refused calls: a gRPC code, a stable reason and a text for each cause.

The reason is sent in the trailing metadata `zlayer-reason`, the time to wait before a retry in
`zlayer-retry-after-ms`. The status details repeat both as `google.rpc.ErrorInfo` and `RetryInfo`,
which gRPC libraries understand. RESOURCE_EXHAUSTED is always transient. Texts reveal nothing that
the caller does not know.
"""

from dataclasses import dataclass

import grpc
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status

from zlayer_native.enrollment.reasons import Reason
from zlayer_native.enrollment.retry import ClockSkew
from zlayer_native.errors import (
    CoreStopped,
    EnrollmentError,
    FeatureLevelTooLow,
    IdentityError,
    InvalidRequest,
    KeyInUse,
    KeyUnknown,
    LabelNotPermitted,
    LimitReached,
    NodeNotFound,
    NoLeader,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ProofRefused,
    ServerIdTaken,
    ServerRemoved,
    TokenInvalid,
    TokenUsedUp,
    ZLayerError,
)

REASON_KEY = "zlayer-reason"
RETRY_AFTER_KEY = "zlayer-retry-after-ms"
#: gRPC's own key of the status details, a serialised `google.rpc.Status`.
DETAILS_KEY = "grpc-status-details-bin"
#: The `ErrorInfo` domain of the reasons; `server.<cluster>` uses the same one.
DOMAIN = "zlayer.cluster.v1"

#: Retry delay after a transient failure, in milliseconds: about one election.
_RETRY_SOON_MS = 1000


@dataclass(frozen=True)
class RpcStatus:
    """The status of a refused call. `retry_after_ms` is None if a retry would be refused too."""

    code: grpc.StatusCode
    reason: Reason
    text: str
    retry_after_ms: int | None = None

    def metadata(self) -> tuple[tuple[str, str | bytes], ...]:
        """Return the trailing metadata."""
        pairs: list[tuple[str, str | bytes]] = [(REASON_KEY, self.reason.value)]
        if self.retry_after_ms is not None:
            pairs.append((RETRY_AFTER_KEY, str(self.retry_after_ms)))
        pairs.append((DETAILS_KEY, self._details()))
        return tuple(pairs)

    def _details(self) -> bytes:
        status = Status(code=self.code.value[0], message=self.text)
        status.details.add().Pack(ErrorInfo(reason=self.reason.name, domain=DOMAIN))
        if self.retry_after_ms is not None:
            retry = RetryInfo()
            retry.retry_delay.FromMilliseconds(self.retry_after_ms)
            status.details.add().Pack(retry)
        return status.SerializeToString()


class RateLimited(ZLayerError):
    """A rate or concurrency limit of the service was reached; `retry_after_s` is in seconds."""

    def __init__(self, message: str, *, retry_after_s: float = 1.0) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class IdentityCopied(ZLayerError):
    """A certificate that was already renewed is being renewed again with another key."""

    def __init__(self, message: str, *, node_id: int = 0) -> None:
        super().__init__(message)
        self.node_id = node_id


_CODE = grpc.StatusCode
_INTERNAL = RpcStatus(
    _CODE.INTERNAL, Reason.INTERNAL, "the server could not do this; its log says why"
)

#: Errors with one status each, looked up by exact type.
_FIXED: dict[type[ZLayerError], RpcStatus] = {
    TokenUsedUp: RpcStatus(
        _CODE.FAILED_PRECONDITION,
        Reason.TOKEN_USED_UP,
        "the token has no uses left: each machine takes one, and one more when it has lost its"
        " identity; `zlayerd token inspect ID` lists who took them; make a new one",
    ),
    KeyInUse: RpcStatus(
        _CODE.INVALID_ARGUMENT, Reason.KEY_IN_USE, "this key was used before; make a new one"
    ),
    KeyUnknown: RpcStatus(
        _CODE.UNAUTHENTICATED, Reason.PROOF_REFUSED, "the certificate or its proof is not valid"
    ),
    ProofRefused: RpcStatus(
        _CODE.UNAUTHENTICATED, Reason.PROOF_REFUSED, "the certificate or its proof is not valid"
    ),
    NodeNotFound: RpcStatus(
        _CODE.PERMISSION_DENIED, Reason.NODE_REMOVED, "this node was removed from the cluster"
    ),
    LimitReached: RpcStatus(
        _CODE.FAILED_PRECONDITION, Reason.LIMIT_REACHED, "the cluster has reached one of its limits"
    ),
    NotLeader: RpcStatus(
        _CODE.UNAVAILABLE, Reason.NOT_LEADER, "this server does not lead", _RETRY_SOON_MS
    ),
    NoLeader: RpcStatus(_CODE.UNAVAILABLE, Reason.NO_LEADER, "there is no leader", _RETRY_SOON_MS),
    # A retry with the same key gets the result that the first call may have had.
    OutcomeUnknown: RpcStatus(
        _CODE.UNAVAILABLE,
        Reason.OUTCOME_UNKNOWN,
        "the outcome is not known yet; try again",
        _RETRY_SOON_MS,
    ),
    Overloaded: RpcStatus(
        _CODE.RESOURCE_EXHAUSTED, Reason.OVERLOADED, "the server is overloaded", _RETRY_SOON_MS
    ),
    CoreStopped: RpcStatus(
        _CODE.UNAVAILABLE, Reason.STOPPING, "the server is shutting down", _RETRY_SOON_MS
    ),
    FeatureLevelTooLow: RpcStatus(
        _CODE.FAILED_PRECONDITION,
        Reason.FEATURE_LEVEL_TOO_LOW,
        "the cluster is being upgraded, and does not speak this yet",
        _RETRY_SOON_MS,
    ),
    IdentityError: RpcStatus(
        _CODE.UNAVAILABLE, Reason.CANNOT_SIGN, "the server can't sign now; its log says why", 10_000
    ),
}

#: Short enough for a client that shows 200 characters.
_IDENTITY_COPIED = RpcStatus(
    _CODE.PERMISSION_DENIED,
    Reason.IDENTITY_COPIED,
    "this certificate was renewed before, with another key: its identity was copied or restored. "
    "Delete it and enrol with a new token; remove the node if the identity may have been stolen",
)

_REASONS = frozenset(Reason)

#: Maximum characters of a text that quotes the caller's input. Longer texts are truncated.
_TEXT_CHARACTERS_MAX = 200


def status_for(error: BaseException) -> RpcStatus:
    """Return the status for an error; an unforeseen one is `internal`, without details."""
    match error:
        case TokenInvalid(code="wrong_cluster"):
            text = "the token is for another cluster"
            return RpcStatus(_CODE.FAILED_PRECONDITION, Reason.WRONG_CLUSTER, text)
        case TokenInvalid():
            return RpcStatus(_CODE.UNAUTHENTICATED, Reason.TOKEN_INVALID, printable(str(error)))
        case LabelNotPermitted():
            return RpcStatus(
                _CODE.PERMISSION_DENIED, Reason.LABEL_NOT_PERMITTED, printable(str(error))
            )
        case InvalidRequest() | ServerIdTaken() | ServerRemoved():
            reason = Reason(error.code) if error.code in _REASONS else Reason.INVALID
            return RpcStatus(_CODE.INVALID_ARGUMENT, reason, printable(str(error)))
        case RateLimited():
            wait_ms = max(1, int(error.retry_after_s * 1000))
            return RpcStatus(_CODE.RESOURCE_EXHAUSTED, Reason.RATE_LIMITED, str(error), wait_ms)
        case IdentityCopied():
            return _IDENTITY_COPIED
        case ClockSkew():
            return RpcStatus(
                _CODE.FAILED_PRECONDITION, Reason.CLOCK_SKEW, str(error), _RETRY_SOON_MS
            )
        case EnrollmentError(code="ABORTED"):
            return RpcStatus(_CODE.ABORTED, Reason.NONCE, "the nonce has expired", 1)
        case EnrollmentError(code="FAILED_PRECONDITION"):
            return RpcStatus(_CODE.FAILED_PRECONDITION, Reason.CERTIFICATE_TOO_OLD, str(error))
    for kind, status in _FIXED.items():
        if type(error) is kind:
            return status
    return _INTERNAL


def printable(text: str) -> str:
    """Make untrusted text safe for logs and terminals: printable ASCII, cut to 200 characters."""
    shown = "".join(c if " " <= c <= "~" else ascii(c)[1:-1] for c in text[:_TEXT_CHARACTERS_MAX])
    return shown[:_TEXT_CHARACTERS_MAX]
