"""Client-side errors for failed calls."""

from collections.abc import Iterable

import grpc
import grpc.aio

from zlayer_native.enrollment.reasons import PASSING, Reason
from zlayer_native.enrollment.retry import ClockSkew, RetryAfter
from zlayer_native.enrollment.rpc_status import REASON_KEY, RETRY_AFTER_KEY, printable
from zlayer_native.errors import EnrollmentError, ProofRefused

#: Codes that are worth a retry when the response has no reason.
_TRANSIENT_CODES = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.INTERNAL,
}
#: Upper limit in seconds of the retry delay that a server can request.
_RETRY_AFTER_SECS_MAX = 300.0


class CallRefused(EnrollmentError):
    """The service refused the call. `reason` is a stable name."""

    def __init__(self, message: str, *, code: str = "UNKNOWN", reason: str = "") -> None:
        super().__init__(message, code=code)
        self.reason = reason


def error_from_rpc(error: grpc.aio.AioRpcError, address: str) -> EnrollmentError:
    """Return the error for a call that failed at `address`."""
    metadata = _text_metadata(error.trailing_metadata() or ())
    reason, hint = metadata.get(REASON_KEY, ""), metadata.get(RETRY_AFTER_KEY)
    code = error.code()
    text = f"{address}: {printable(error.details() or code.name)}"
    if code is grpc.StatusCode.UNIMPLEMENTED:
        text = f"{address}: this server's version does not know the call: upgrade the servers first"
    if reason == Reason.CLOCK_SKEW:
        return ClockSkew(text)
    if hint is not None and hint.isascii() and hint.isdigit():
        wait_s = min(int(hint) / 1000, _RETRY_AFTER_SECS_MAX)
        return RetryAfter(text, code=code.name, retry_after_s=wait_s)
    if reason in PASSING or (not reason and code in _TRANSIENT_CODES):
        return EnrollmentError(text, code=code.name, retryable=True)
    if reason == Reason.PROOF_REFUSED:
        return ProofRefused(text, code=code.name)
    return CallRefused(text, code=code.name, reason=reason)


def _text_metadata(metadata: Iterable[tuple[str, str | bytes]]) -> dict[str, str]:
    return {key: value for key, value in metadata if isinstance(value, str)}
