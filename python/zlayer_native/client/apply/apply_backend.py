"""The backend interface that `apply` uses to talk to a cluster."""

from collections.abc import Callable
from typing import Any, Literal, Protocol, overload

from zlayer_native.client.following.read_backend import Backend, Changed, Kind
lazy from zlayer_native.client.following.applications import ApplicationBackend
lazy from zlayer_native.client.following.volumes import VolumeBackend
lazy from zlayer_native.client.generated.documents import JobChanged, ServiceChanged
lazy from zlayer_native.model.applications.submission import Submission
lazy from zlayer_native.model.generated.spec import VersionNote
lazy from zlayer_native.model.packing.packing import Contents, Packed
lazy from zlayer_native.model.workload.workload import Workload


class ApplyBackend(Backend, Protocol):
    """A `Backend` that changes services and jobs. Verbs and bodies are those of the HTTP API."""

    @property
    def volumes(self) -> VolumeBackend:
        """The named volumes."""

    @property
    def applications(self) -> ApplicationBackend:
        """The applications."""

    async def apply(
        self,
        declared: Workload,
        dry_run: bool,
        if_revision: int | None,
        note: VersionNote | None = None,
        *,
        force: bool = False,
        only: str | None = None,
        submission: Submission | None = None,
    ) -> Changed:
        """Create or update a service or job; `only` limits the run of a job to some tasks."""

    @overload
    async def change(
        self, kind: Literal["services"], name: str, verb: str, **body: Any
    ) -> ServiceChanged: ...

    @overload
    async def change(
        self, kind: Literal["jobs"], name: str, verb: str, **body: Any
    ) -> JobChanged: ...

    async def change(self, kind: Kind, name: str, verb: str, **body: Any) -> Changed:
        """Change a service or job, such as by `scale` or `remove`."""

    async def admit(self, contents: Contents) -> None:
        """Raise if an artifact is too large. Other errors are reported by the upload."""

    async def store(
        self, packed: Packed, on_progress: Callable[[int], None] = lambda _: None
    ) -> bool:
        """Make sure that the cluster has an artifact; return whether it had to be sent."""
