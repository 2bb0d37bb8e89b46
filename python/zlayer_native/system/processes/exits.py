"""Exit codes: a stable interface for scripts and systemd."""

from zlayer_native import errors

OK = 0
ERROR = 1
USAGE = 2
DEGRADED = 3
NOT_FOUND = 4
NOT_ALLOWED = 5
UNREACHABLE = 6
OUTCOME_UNKNOWN = 7
QUORUM_AT_RISK = 8
CORE_STOPPED = 70
INTERRUPTED = 130

#: What each code means, in the words of the help, the man pages and docs/reference/operations.md.
MEANINGS = {
    OK: "ok",
    ERROR: "any other error",
    USAGE: "usage error, or not supported in this mode",
    DEGRADED: "degraded or incomplete, such as a failed rollout or a lost lock",
    NOT_FOUND: "not found",
    NOT_ALLOWED: "not allowed, such as a rejected token or a removed node",
    UNREACHABLE: "no server is reachable, or there is no leader",
    OUTCOME_UNKNOWN: "outcome unknown: the change may have been made; check before you retry",
    QUORUM_AT_RISK: "quorum at risk: too few servers would remain reachable; nothing was changed",
    CORE_STOPPED: "the core stopped",
    INTERRUPTED: "interrupted by Ctrl-C",
}

#: Code of an API error whose request may have been carried out.
UNKNOWN_CODE = "outcome_unknown"

#: The first match wins, so a subclass comes before its base.
_BY_CLASS: tuple[tuple[type[errors.ZLayerError], int], ...] = (
    (errors.NotSupported, USAGE),
    (errors.NodeNotFound, NOT_FOUND),
    (errors.ServiceNotFound, NOT_FOUND),
    (errors.TokenNotFound, NOT_FOUND),
    (errors.ServerNotFound, NOT_FOUND),
    (errors.TokenInvalid, NOT_ALLOWED),
    (errors.TokenUsedUp, NOT_ALLOWED),
    (errors.RemovedFromCluster, NOT_ALLOWED),
    (errors.ServerCopied, NOT_ALLOWED),
    (errors.CoreStopped, CORE_STOPPED),
    (errors.OutcomeUnknown, OUTCOME_UNKNOWN),
    (errors.NoLeader, UNREACHABLE),
    (errors.Unreachable, UNREACHABLE),
)
_BY_API_CODE = {"too_few_answer": QUORUM_AT_RISK}
_BY_HTTP_STATUS = {401: NOT_ALLOWED, 403: NOT_ALLOWED, 404: NOT_FOUND, 503: UNREACHABLE}


def code_of(error: errors.ZLayerError) -> int:
    """Return the exit code of an error that ended the command."""
    if isinstance(error, errors.ApiError) and error.code == UNKNOWN_CODE:
        return OUTCOME_UNKNOWN
    if code := _code_of_class(type(error)):
        return code
    if isinstance(error, errors.ApiError):
        # A server's refusal gets the same exit code as a local one.
        refusal_code = _code_of_class(errors.REFUSALS.get(error.code, errors.Refused))
        status_code = _BY_HTTP_STATUS.get(error.status, ERROR)
        return _BY_API_CODE.get(error.code) or refusal_code or status_code
    if isinstance(error, errors.EnrollmentError):
        return UNREACHABLE if error.retryable else NOT_ALLOWED
    return ERROR


def _code_of_class(kind: type[errors.ZLayerError]) -> int | None:
    return next((code for base, code in _BY_CLASS if issubclass(kind, base)), None)
