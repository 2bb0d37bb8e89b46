"""Reads the statuses of refusals from the Rust source."""

from pathlib import Path

from zlayer_native import errors
from zlayer_native.enrollment.retry import ClockSkew
from zlayer_native.enrollment.rpc_status import IdentityCopied, RateLimited, RpcStatus, status_for

REFUSAL = Path(__file__).parents[2] / "rust" / "zlayer-net" / "src" / "refusal.rs"


def statuses() -> list[RpcStatus]:
    kinds = [kind for kind in vars(errors).values() if isinstance(kind, type)]
    raised: list[BaseException] = [kind("x") for kind in kinds if issubclass(kind, Exception)]
    raised += [
        errors.EnrollmentError("x", code=code) for code in ("ABORTED", "FAILED_PRECONDITION")
    ]
    raised += [errors.InvalidRequest("x", code=reason) for reason in ("too_large", "malformed")]
    raised += [errors.TokenInvalid("x", code="wrong_cluster"), ClockSkew("x"), RateLimited("x")]
    raised.append(IdentityCopied("x"))
    return [status_for(error) for error in raised]
