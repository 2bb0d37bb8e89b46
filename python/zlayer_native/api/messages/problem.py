"""Errors in the API's one format: problem documents of RFC 9457, with `code` and `hint`."""

from http import HTTPStatus
from typing import Literal, NotRequired, TypedDict

from starlette.responses import JSONResponse

from zlayer_native import errors
from zlayer_native._bridge.advice import advice_in
from zlayer_native.model.generated.services import Advice
from zlayer_native.model.text.suggestion import with_project

#: Maximum length of a problem's `detail`. It may quote the caller, and must fit a list of all keys
#: of a job.
_DETAIL_CHARACTERS_MAX = 800


class ProblemDocument(TypedDict):
    """An error in RFC 9457 format."""

    #: The same for all errors; use `code` to distinguish them.
    type: Literal["about:blank"]
    #: Reason phrase of the HTTP status.
    title: str
    #: HTTP status code.
    status: int
    #: Human-readable error message.
    detail: str
    #: Stable, machine-readable error code.
    code: str
    #: Suggested fix; empty if there is none.
    hint: str
    #: With the code `revision_mismatch`, the current revision, if it is known.
    revision: NotRequired[int]
    #: The key that the core has refused, such as `route.host`; left out if it names none.
    field: NotRequired[str]
    #: The commands that the core suggests in `detail`; left out if there are none.
    advice: NotRequired[list[Advice]]


class ProblemResponse(JSONResponse):
    """Response with a problem document."""

    media_type = "application/problem+json"


class Problem(Exception):
    """An error response: status, code, detail and hint."""

    def __init__(self, status: int, code: str, detail: str, hint: str = "") -> None:
        super().__init__(detail)
        self.status = status
        self.code = code
        self.detail = sanitize_text(detail, _DETAIL_CHARACTERS_MAX)
        self.hint = hint
        self.revision: int | None = None
        self.field = ""

    def advise_in(self, project: str) -> None:
        """Add the request's project to the commands that the problem suggests."""
        self.detail = with_project(self.detail, project)
        self.hint = with_project(self.hint, project)

    def response(self, headers: dict[str, str] | None = None) -> ProblemResponse:
        """Make the HTTP response."""
        document: ProblemDocument = {
            "type": "about:blank",
            "title": HTTPStatus(self.status).phrase,
            "status": self.status,
            "detail": self.detail,
            "code": self.code,
            "hint": self.hint,
        }
        if self.revision is not None:
            document["revision"] = self.revision
        if self.field:
            document["field"] = sanitize_text(self.field, _DETAIL_CHARACTERS_MAX)
        if advice := advice_in(self.detail):
            document["advice"] = advice
        return ProblemResponse(document, status_code=self.status, headers=headers)


def sanitize_text(text: str, characters_max: int) -> str:
    """Truncate untrusted text and escape unprintable characters, for logs and terminals.

    That includes lone surrogates, which JSON can contain but UTF-8 can't encode.
    """
    return "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text[:characters_max])


#: Exception class, status, code and hint. The first matching class is used.
_PROBLEMS: tuple[tuple[type[errors.ZLayerError], int, str, str], ...] = (
    (errors.NodeNotFound, 404, "node_not_found", "list the nodes with `zlayerd node ls`"),
    (errors.TokenNotFound, 404, "token_not_found", "list the tokens with `zlayerd token ls`"),
    (errors.ServerNotFound, 404, "server_not_found", "list the servers with `zlayerd raft peers`"),
    (
        errors.ServiceNotFound,
        404,
        "service_not_found",
        "list the services with `zlayerd service ls`",
    ),
    (
        errors.VersionNotFound,
        404,
        "version_not_found",
        "`zlayerd service inspect NAME` lists the versions that are kept",
    ),
    (errors.ProjectNotFound, 404, "project_not_found", "list them with `zlayerd project ls`"),
    (errors.NotOwner, 409, "not_owner", "nothing was changed; --force does it all the same"),
    (errors.VolumeNotFound, 404, "volume_not_found", "list the volumes with `zlayerd volume ls`"),
    (errors.ApplicationNotFound, 404, "application_not_found", "list them with `zlayerd app ls`"),
    (errors.JobNotFound, 404, "job_not_found", "list the jobs with `zlayerd job ls`"),
    (errors.SecretNotFound, 404, "secret_not_found", "list the secrets with `zlayerd secret ls`"),
    (errors.InvalidRequest, 400, "invalid_request", ""),
    (errors.InvalidTtl, 400, "invalid_ttl", ""),
    (errors.LabelNotPermitted, 400, "label_not_permitted", ""),
    (errors.LimitReached, 409, "limit_reached", "remove what is not needed to make room"),
    (errors.ServiceBusy, 429, "service_busy", "other changes are in progress: try again"),
    (errors.Refused, 409, "refused", ""),
    (errors.MembershipChangeRefused, 409, "servers_unchanged", "see `zlayerd raft peers`"),
    (
        errors.OutcomeUnknown,
        503,
        "outcome_unknown",
        "it may have been done: check before you retry",
    ),
    (errors.Overloaded, 503, "overloaded", "try again in a second"),
    (errors.NotLeader, 503, "not_leader", "ask another server"),
    (
        errors.NoQuorum,
        503,
        "no_quorum",
        "bring those servers back; if they are lost for good, stop this server and run"
        " `zlayerd raft recover --data-dir FOLDER` there",
    ),
    (errors.NoLeader, 503, "no_leader", "the cluster has no leader; try again"),
    (errors.CoreStopped, 503, "core_stopped", "the server is stopping; see its log"),
    (errors.Unreachable, 503, "stream_broken", "`zlayerd node ls` shows whether the node is up"),
)


#: Hints for codes that are more specific than their exception class.
_HINTS = {
    "too_few_answer": "bring those servers back, or remove them first; --even-without-quorum "
    "forces the change, and then nothing can be written until enough servers answer",
    "too_many_servers": "remove one first: `zlayerd raft peers` lists them",
}


#: Status and hint for each reason of an `ArtifactError`.
_ARTIFACT_PROBLEMS = {
    "missing": (404, "upload it: apply a service file whose `artifact` is a local path"),
    "corrupt": (400, "check the hash and the size; if the files changed meanwhile, try again"),
    "too_large": (413, "list files in .zlayerignore, or raise artifacts.max_size on the servers"),
    "disk": (409, "free some space on that server; nothing was changed"),
}


def problem_of(error: errors.ZLayerError) -> Problem:
    """Convert an error to a problem. The details of an unexpected error are only logged."""
    if isinstance(error, errors.ArtifactError):
        status, hint = _ARTIFACT_PROBLEMS.get(
            error.reason, (503, "see `zlayerd status`; try again")
        )
        return Problem(status, f"artifact_{error.reason}", str(error), hint)
    for kind, status, code, hint in _PROBLEMS:
        if isinstance(error, kind):
            if isinstance(error, errors.Refused | errors.MembershipChangeRefused):
                code = code if error.code in ("refused", "invalid") else error.code
                hint = _HINTS.get(code, hint)
            problem = Problem(status, code, str(error), hint)
            problem.revision = getattr(error, "revision", None)
            problem.field = getattr(error, "field", "")
            return problem
    return unexpected_problem()


def unexpected_problem() -> Problem:
    """Build the problem for an unexpected error."""
    return Problem(500, "internal", "the server could not do this", "see the server's log")
