"""Requests about applications, and their answers.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native.model.generated.services import Submission, Verdict
from zlayer_native.model.generated.spec import Spec, VersionNote


class ApplicationsQuery(TypedDict):
    """The applications of a project."""

    project: NotRequired[str | None]
    """Name of the project; none for all."""


class ApplicationQuery(TypedDict):
    """One application."""

    name: str
    """Name of the application."""


class SourcesQuery(TypedDict):
    """The services and jobs that were applied from the files of one folder."""

    folder: str
    """Identifies the folder: the part of a source before its `/`."""
    project: NotRequired[str | None]
    """Name of the project; none for `default`."""


PlainApplicationVerb: TypeAlias = Literal["remove"]


ReleaseStatus: TypeAlias = Literal["rolling", "succeeded", "failed", "superseded"]
"""The state of a release."""


PartKind: TypeAlias = Literal["service", "job"]
"""The kind of a member."""


MemberStanding: TypeAlias = Literal["released", "changed", "left_over", "missing"]
"""How a service or job relates to the release that is in force."""


PartAction: TypeAlias = Literal["created", "updated", "unchanged", "rerun", "retried", "removed"]
"""What a request has done to a service or job."""


class ApplicationVerbRollBackFields(TypedDict):
    to: NotRequired[int | None]
    """Number of that release; none for the one before."""


class PartDeclaration(TypedDict):
    """A service or job in a requested release."""

    name: str
    """Its name within the project."""
    replicas: NotRequired[int | None]
    """Replicas that are wanted; none keeps the number, or stands for 1 for a new service."""
    spec: Spec
    """What is declared."""


class ApplicationMember(TypedDict):
    """A service or job of an application, as it is now."""

    name: str
    """Name of the service or job, within the project."""
    kind: PartKind
    """Whether it is a service or a job."""
    version: int | None
    """The version that it runs or rolls out; null if it was removed."""
    standing: MemberStanding
    """How it relates to the release that is in force."""
    verdict: Verdict
    """Health of the service or job itself."""


class PartChanged(TypedDict):
    """A service or job that a change of its application affected."""

    name: str
    """Name of the service or job, within the project."""
    kind: PartKind
    """Whether it is a service or a job."""
    action: PartAction
    """What was done."""
    version: int
    """The version that is declared now."""
    revision: int
    """Revision of the service or job after the request."""
    run: int | None
    """For a job without a schedule, its newest run; otherwise null."""


class Sourced(TypedDict):
    """A service or job with the file that it was last applied from."""

    name: str
    """Name of the service or job, within the project."""
    kind: PartKind
    """Whether it is a service or a job."""
    source: str
    """`FOLDER/FILE`, as `apply` gave it."""


class ApplicationVerbRollBack(TypedDict):
    """Make a release with the declarations of an earlier one."""

    roll_back: ApplicationVerbRollBackFields


class ReleasePart(TypedDict):
    """A service or job of a release."""

    name: str
    """Name of the service or job, within the project."""
    kind: PartKind
    """Whether it is a service or a job."""
    version: int
    """The version that the release gave it."""
    run: int | None
    """For a job without a schedule, its newest run at the time of the release; otherwise null."""
    changed: bool
    """Whether the release has changed it."""


class ApplicationVerbReleaseFields(TypedDict):
    declarations: list[PartDeclaration]
    """Its services and jobs, in the order of their needs."""
    note: VersionNote
    """Message and commit of the release."""
    prune: bool
    """Remove the other members once it has succeeded."""


class ApplicationChanged(TypedDict):
    """What a request has done to an application, or would do."""

    name: str
    """Name of the application."""
    release: int | None
    """Number of the new release; null after a removal."""
    rollback_of: int | None
    """If that is a rollback, the release that first had its declarations; otherwise null."""
    parts: list[PartChanged]
    """What happened to each service and job."""
    prune: list[str]
    """Members that are removed once the release has succeeded."""
    left_over: list[str]
    """Members that are not in the release, and stay."""
    notes: list[str]
    """Human-readable notes."""


class SourcesPage(TypedDict):
    """The services and jobs that were applied from the files of one folder."""

    items: list[Sourced]
    """The first thousand, by name."""


class ReleaseView(TypedDict):
    """One release."""

    number: int
    """Its number, from 1."""
    state: ReleaseStatus
    """Whether the release is rolling out, or how it has ended."""
    reason: str
    """Why it failed; otherwise empty."""
    failed: str
    """The service that failed; otherwise empty."""
    returned_to: int | None
    """The release that its services returned to after its failure; otherwise null."""
    message: str
    """A one-line description; may be empty."""
    commit: str
    """
    The git commit of its files, with `-dirty` if there were uncommitted changes; may be
    empty.
    """
    owner: str
    """Name of the token that made it."""
    at_ms: int
    """Time at which the release began."""
    ended_ms: int | None
    """When it ended; null while it rolls out."""
    rollback_of: int | None
    """If it is a rollback, the release that first had its declarations; otherwise null."""
    prune: list[str]
    """Members that are removed once it has succeeded."""
    parts: list[ReleasePart]
    """Its services and jobs, in the order of their needs."""


class ApplicationVerbRelease(TypedDict):
    """Make a release, and the application if it is new."""

    release: ApplicationVerbReleaseFields


class ApplicationView(TypedDict):
    """An application with its releases and members."""

    name: str
    """Name of the application."""
    verdict: Verdict
    """Its health: that of its newest release, or of its worst member."""
    release: ReleaseView
    """The application's newest release."""
    current: int | None
    """Number of the newest release that has succeeded; null if none has."""
    rollback_to: int | None
    """Number of the release that a rollback without a number goes to; null if that is refused."""
    is_settled: bool
    """Nothing is being rolled out, rolled back or removed."""
    services: int
    """Number of its services."""
    jobs: int
    """Number of its jobs."""
    releases: list[ReleaseView]
    """The kept releases, newest first."""
    members: list[ApplicationMember]
    """Its services and jobs, by name."""


ApplicationVerb: TypeAlias = ApplicationVerbRelease | ApplicationVerbRollBack | PlainApplicationVerb
"""An operation that a user requests on an application."""


class ApplicationSummary(TypedDict):
    """A summary of an application."""

    name: str
    """Name of the application."""
    verdict: Verdict
    """Its health: that of its newest release, or of its worst member."""
    release: ReleaseView
    """The application's newest release."""
    current: int | None
    """Number of the newest release that has succeeded; null if none has."""
    rollback_to: int | None
    """Number of the release that a rollback without a number goes to; null if that is refused."""
    is_settled: bool
    """Nothing is being rolled out, rolled back or removed."""
    services: int
    """Number of its services."""
    jobs: int
    """Number of its jobs."""


class ApplicationRequest(TypedDict):
    """A request to change an application."""

    name: str
    """Name of the application."""
    verb: ApplicationVerb
    """The requested operation."""
    actor: NotRequired[str]
    """Name of the caller; may be empty."""
    user: NotRequired[str | None]
    """The account of the actor's token, if it has one of its own."""
    is_admin: NotRequired[bool]
    """The actor has the scope `admin`."""
    force: NotRequired[bool]
    """Also cancel the runs of other owners."""
    dry_run: NotRequired[bool]
    """Change nothing, and say what would be changed."""
    submission: NotRequired[Submission | None]
    """The apply that the request belongs to."""


class ApplicationsPage(TypedDict):
    """The applications."""

    items: list[ApplicationSummary]
    """All of them, by name."""
    revision: int
    """Revision of the newest event."""
