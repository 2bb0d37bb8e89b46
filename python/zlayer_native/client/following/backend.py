"""A way to a cluster: through the core of this process, or over HTTP."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, BinaryIO, Literal, Protocol, TypeAlias, TypeVar

from zlayer_native.errors import PASSING, ApiError, Unreachable, ZLayerError

if TYPE_CHECKING:
    from zlayer_native.model.generated.services import ServicesNews
    from zlayer_native.model.streams.stream import Stream

Kind: TypeAlias = Literal["services", "jobs"]
Document: TypeAlias = dict[str, Any]
_T = TypeVar("_T")

#: Seconds between two tries while no server can answer.
RETRY_SECS = 0.2


class Backend(Protocol):
    """Parameters and documents are those of the HTTP API. Errors have its `code`."""

    #: Seconds that an answer may take although a wait is over.
    least_secs: float

    async def show(self, kind: Kind, name: str, **query: Any) -> Document:
        """Return a service or a job."""

    async def listing(
        self, kind: Kind, after: str, limit: int, *, all_projects: bool = False
    ) -> Sequence[Document]:
        """Return a page of the services or jobs, of one project or of all."""

    async def node(self, node_id: int) -> Document:
        """Return a node, with all acknowledged changes."""

    def output(self, kind: Kind, name: str, query: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield part after part of the output of a service or a run, until an error."""

    def service_news(self, names: Sequence[str]) -> AsyncGenerator[ServicesNews]:
        """Yield the state of these services, or of all, and then their changes."""

    async def open_stream(self, node_id: int, kind: str, replica: str) -> Stream:
        """Open a stream to a worker, for the replica `NAME.SLOT.FENCE` if the kind has one."""

    async def download(self, sha256: str, file: BinaryIO) -> None:
        """Write an artifact to a file."""

    async def note_fetched(self, name: str, run: int) -> None:
        """Record that all outputs of a run were downloaded."""

    def note(self, text: str) -> None:
        """Tell a person who waits, for example that the servers are away."""


def is_passing(error: ZLayerError) -> bool:
    """Whether the same request may have an answer later."""
    is_busy = isinstance(error, ApiError) and error.status in (429, 503)
    return is_busy or isinstance(error, (Unreachable, *PASSING))


def code_of(error: ZLayerError) -> str:
    """Return the stable name of an error; empty if it has none."""
    return str(getattr(error, "code", ""))


def key_of(error: ZLayerError) -> tuple[str, str]:
    """Return the key that was refused, and the rest of the message.

    Servers of 0.2.0, and checks before the core's, name the key only at the start of the message.
    """
    key = getattr(error, "field", "") or str(error).partition(": ")[0]
    return key, str(error).removeprefix(key).removeprefix(": ")


class Trouble:
    """Why there is no answer at present. Its beginning and its end are told once."""

    def __init__(self, note: Callable[[str], None]) -> None:
        self._note = note
        self.text = ""

    def take(self, error: ZLayerError) -> None:
        """Note an error that may pass; raise any other."""
        if not is_passing(error):
            raise error
        if not self.text:
            self._note(f"{error}; trying again")
        self.text = str(error)

    def end(self) -> None:
        """Note an answer."""
        if self.text:
            self._note("the server answers again")
        self.text = ""

    def attempt(self, fetch: Callable[[], _T]) -> _T | None:
        """Return what a blocking request does; None after an error that may pass."""
        try:
            found = fetch()
        except ZLayerError as error:
            self.take(error)
            return None
        self.end()
        return found
