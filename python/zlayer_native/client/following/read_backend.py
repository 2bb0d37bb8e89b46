"""The `Backend` protocol: access to a cluster through this process's core, or over HTTP."""

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import (
    Any,
    BinaryIO,
    Literal,
    Protocol,
    cast,
    overload,
)

from zlayer_native.errors import PASSING, ApiError, Unreachable, ZLayerError
lazy from zlayer_native.client.generated.documents import (
    JobChanged,
    JobShown,
    JobSummary,
    Node,
    RunSummary,
    ServiceChanged,
    ServiceShown,
    ServiceSummary,
)
lazy from zlayer_native.model.generated.services import ServicesNews
lazy from zlayer_native.model.streams.stream import Stream

type Kind = Literal["services", "jobs"]
#: A service or a job, and the response to a change of one.
type Shown = ServiceShown | JobShown
type Changed = ServiceChanged | JobChanged

#: Seconds between two tries while no server can answer.
RETRY_SECS = 0.2
_NOT_FOUND = ("service_not_found", "job_not_found")


class Backend(Protocol):
    """Reads from a cluster. Parameters, responses and error codes are those of the HTTP API."""

    #: Minimum number of seconds to allow for the first response, even if a wait's timeout is
    #: shorter.
    least_secs: float

    @overload
    async def show(
        self, kind: Literal["services"], name: str, *, why: bool = ...
    ) -> ServiceShown: ...

    @overload
    async def show(self, kind: Literal["jobs"], name: str, **query: int | None) -> JobShown: ...

    async def show(self, kind: Kind, name: str, **query: Any) -> Shown:
        """Return a service or a job."""

    @overload
    async def listing(
        self, kind: Literal["services"], after: str, limit: int, *, all_projects: bool = ...
    ) -> Sequence[ServiceSummary]: ...

    @overload
    async def listing(
        self, kind: Literal["jobs"], after: str, limit: int, *, all_projects: bool = ...
    ) -> Sequence[JobSummary]: ...

    async def listing(
        self, kind: Kind, after: str, limit: int, *, all_projects: bool = False
    ) -> Sequence[ServiceSummary | JobSummary]:
        """Return a page of the services or jobs, of one project or of all."""

    async def node(self, node_id: int) -> Node:
        """Return a node, with all acknowledged changes."""

    def output(self, kind: Kind, name: str, query: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield the output of a service or a job's run in chunks, until an error occurs."""

    def service_news(self, names: Sequence[str]) -> AsyncGenerator[ServicesNews]:
        """Yield the state of these services, or of all, and then their changes."""

    async def open_stream(self, node_id: int, kind: str, replica: str) -> Stream:
        """Open a stream to a worker, for the replica `NAME.SLOT.FENCE` if the kind has one."""

    async def download(self, sha256: str, file: BinaryIO) -> None:
        """Write an artifact to a file."""

    async def note_fetched(self, name: str, run: int) -> None:
        """Record that all outputs of a run were downloaded."""

    def note(self, text: str) -> None:
        """Show a status message to a waiting user, such as that the servers are unreachable."""


async def find_service(backend: Backend, name: str) -> ServiceShown | None:
    """Return a service; None if it does not exist."""
    try:
        return await backend.show("services", name)
    except ZLayerError as error:
        if code_of(error) not in _NOT_FOUND:
            raise
        return None


async def find_job(backend: Backend, name: str, **query: int | None) -> JobShown | None:
    """Return a job; None if it does not exist."""
    try:
        return await backend.show("jobs", name, **query)
    except ZLayerError as error:
        if code_of(error) not in _NOT_FOUND:
            raise
        return None


async def find(backend: Backend, kind: Kind, name: str) -> Shown | None:
    """Return a service or a job; None if it does not exist.

    A job is requested without the list of its lanes (the replicas that run its tasks).
    """
    if kind == "jobs":
        return await find_job(backend, name, max_lanes=0)
    return await find_service(backend, name)


def run_of(job: JobShown | JobSummary) -> RunSummary:
    """Return the run in a job's response; raise `ApiError` if the job has not run yet."""
    if (run := job["run"]) is None:
        raise ApiError(f"{job['name']} has not run yet", code="no_run")
    return run


def is_being_removed(workload: Shown) -> bool:
    """Whether a service or job will be deleted once its replicas have stopped."""
    if "removing" in workload:
        return cast("JobShown", workload)["removing"]
    return workload["intent"] == "remove"


def is_transient(error: ZLayerError) -> bool:
    """Whether an error is transient, so that the same request may succeed later."""
    is_busy = isinstance(error, ApiError) and error.status in (429, 503)
    return is_busy or isinstance(error, (Unreachable, *PASSING))


def code_of(error: ZLayerError) -> str:
    """Return the stable name of an error; empty if it has none."""
    return str(getattr(error, "code", ""))


def key_of(error: ZLayerError) -> tuple[str, str]:
    """Split a validation error into the rejected key and the rest of the message.

    Checks before the core's name the key only at the start of the message.
    """
    key = getattr(error, "field", "") or str(error).partition(": ")[0]
    return key, str(error).removeprefix(key).removeprefix(": ")


class TransientErrors:
    """Tracks a period of transient errors, and reports its start and its end once each."""

    def __init__(self, note: Callable[[str], None]) -> None:
        self._note = note
        self.text = ""

    def take(self, error: ZLayerError) -> None:
        """Record a transient error; raise any other."""
        if not is_transient(error):
            raise error
        if not self.text:
            self._note(f"{error}; trying again")
        self.text = str(error)

    def end(self) -> None:
        """Record a successful response."""
        if self.text:
            self._note("the server answers again")
        self.text = ""

    def attempt[T](self, fetch: Callable[[], T]) -> T | None:
        """Run a blocking request, and return its result; None after a transient error."""
        try:
            result = fetch()
        except ZLayerError as error:
            self.take(error)
            return None
        self.end()
        return result
