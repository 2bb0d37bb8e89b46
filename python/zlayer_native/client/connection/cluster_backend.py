"""The backend protocol that the library's classes need."""

from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, Protocol

from zlayer_native.client.apply.apply_backend import ApplyBackend
lazy from zlayer_native.client.generated.documents import (
    ClusterHealth,
    DrainPreview,
    EventsAnswer,
    NodesListed,
    QueueView,
    ReplicaUsage,
    SecretsStored,
    SecretStored,
    SecretSummary,
    UsageReport,
)
lazy from zlayer_native.library.discovery.events import EventsPart


class ClusterBackend(ApplyBackend, Protocol):
    """A `Backend` that raises the library's errors. Verbs and bodies are those of the HTTP API."""

    @property
    def state(self) -> str:
        """`open` or `closed`, for `repr`."""

    async def now(self) -> float:
        """Return the cluster's time, as well as it is known here, in Unix seconds."""

    def everywhere(self) -> ClusterBackend:
        """Return a backend for one call that ignores a chosen project."""

    def locate(self, *names: str) -> tuple[ClusterBackend, Sequence[str]]:
        """Return a backend for the project in names such as `vision/web`, and the bare names."""

    def advising(self) -> AbstractContextManager[None]:
        """Return a context that adds the project to the commands that an error suggests."""

    async def find_node(self, wanted: str, *, or_client: bool = False) -> int:
        """Return the id of the node with this id or unique name."""

    async def secrets(self, *, all_projects: bool = False) -> Sequence[SecretSummary]:
        """Return the secrets, without their values."""

    async def put_secret(
        self, name: str, value: bytes | None, *, for_job: bool = False
    ) -> SecretStored:
        """Store a secret; None removes it. With `for_job`, only the caller's jobs may use it."""

    async def put_secrets(self, values: Mapping[str, bytes]) -> SecretsStored:
        """Store several secrets in one step."""

    async def health(self) -> ClusterHealth:
        """Return the cluster's health."""

    async def nodes(self, selector: str, after: int, limit: int, *, stale: bool) -> NodesListed:
        """Return a page of the nodes."""

    async def change_node(self, node_id: int, verb: str, **body: Any) -> None:
        """Change a node as the route `nodes_VERB` does with this body."""

    async def preview_drain(self, **query: Any) -> DrainPreview:
        """Return the replicas that a drain could not move to another node."""

    async def events(self, after: int, limit: int) -> EventsAnswer:
        """Return a page of events; the read is linearizable."""

    def event_news(self, after: int) -> AsyncGenerator[EventsPart]:
        """Yield the events above a revision as they happen."""

    async def queue(self, **query: Any) -> QueueView:
        """Return a page of the queue."""

    async def accounting(self, since_ms: int) -> UsageReport:
        """Return what projects and owners have reserved since then."""

    async def usage(
        self, names: Sequence[str], *, all_projects: bool = False
    ) -> Sequence[ReplicaUsage]:
        """Return what the replicas of these services and jobs, or of all, use now."""
