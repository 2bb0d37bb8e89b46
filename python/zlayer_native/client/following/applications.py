"""The backend protocol for applications, and the waits for releases and removals."""

import asyncio
from collections.abc import AsyncGenerator, Sequence
from typing import Protocol

from zlayer_native.client.following.read_backend import (
    Backend,
    Kind,
    find,
    is_being_removed,
)
from zlayer_native.client.following.waits import polled
from zlayer_native.model.text.reasons import REPLICA_FAILURE, reasons_in
lazy from zlayer_native.client.generated.documents import (
    ApplicationChanged,
    ApplicationsPage,
    PartChanged,
    ReleaseView,
    SourcesPage,
)
lazy from zlayer_native.model.applications.submission import Submission
lazy from zlayer_native.model.generated.applications import ApplicationView
lazy from zlayer_native.model.generated.spec import VersionNote
lazy from zlayer_native.model.workload.workload import Workload

#: Seconds between two reads of an application. Each of its rollouts takes longer than that.
_PAUSE_SECS = 0.3


class ApplicationBackend(Protocol):
    """The applications of a project. Documents are those of the HTTP API."""

    async def listing(self, *, all_projects: bool = False) -> ApplicationsPage:
        """Return the applications."""

    async def show(self, name: str) -> ApplicationView:
        """Return an application with its releases and members."""

    async def release(
        self,
        name: str,
        declared: Sequence[Workload],
        note: VersionNote,
        *,
        prune: bool = False,
        force: bool = False,
        dry_run: bool = False,
        submission: Submission | None = None,
    ) -> ApplicationChanged:
        """Make a release of services and jobs, which are in the order of their needs."""

    async def roll_back(
        self, name: str, to: int | None, *, force: bool = False
    ) -> ApplicationChanged:
        """Make a release with the declarations of an earlier one."""

    async def remove(self, name: str, *, force: bool = False) -> ApplicationChanged:
        """Remove an application with its services and jobs."""

    async def sources(self, folder: str) -> SourcesPage:
        """Return the services and jobs that were applied from the files of a folder."""


def application_states(
    backend: Backend, applications: ApplicationBackend, name: str, timeout: float | None
) -> AsyncGenerator[ApplicationView]:
    """Poll an application, and yield each response."""
    return polled(
        backend, timeout, lambda _: applications.show(name), lambda _: asyncio.sleep(_PAUSE_SECS)
    )


def ended_release(application: ApplicationView, number: int) -> ReleaseView | None:
    """Return a release once it has ended and its pruning or rollback is done; otherwise None.

    Raises:
        LookupError: the application does not have it any more.
    """
    releases = [item for item in application["releases"] if item["number"] == number]
    if not releases:
        raise LookupError(f"{application['name']}: release {number} is no longer kept")
    release = releases[0]
    # Wait no longer if the release failed with no earlier one to roll back to, or if a later
    # release has started.
    stays = release["state"] == "failed" and release["returned_to"] is None
    is_over = application["is_settled"] or stays or application["release"]["number"] != number
    return release if release["state"] != "rolling" and is_over else None


def failure_of(name: str, release: ReleaseView) -> str | None:
    """Describe how a finished release failed, with the cause on the first line; or None."""
    what = f"{name}: release {release['number']}"
    if release["state"] != "failed":
        return None if release["state"] == "succeeded" else f"{what} was superseded by another"
    back = f"back to release {release['returned_to']}"
    outcome = back if release["returned_to"] else "and stays, as no release has succeeded before"
    # The reason says what became of a service, and then why its last replica failed.
    reason = release["reason"]
    if not (named := REPLICA_FAILURE.search(reason)):
        return "\n".join(reasons_in(f"{what} failed, {outcome}: {reason}"))
    cause, *further = reasons_in(reason[named.start() :])
    consequence = f"{what} failed, {outcome}: {reason[: named.start()]}".removesuffix(": ")
    return "\n".join([f"{release['failed']} failed: {cause}", *further, consequence])


def remaining_parts(
    backend: Backend, parts: Sequence[PartChanged], timeout: float | None
) -> AsyncGenerator[list[PartChanged]]:
    """Poll removed services and jobs, and yield those that have not stopped yet."""

    async def is_still_being_removed(part: PartChanged) -> bool:
        kind: Kind = "jobs" if part["kind"] == "job" else "services"
        found = await find(backend, kind, part["name"])
        # If it exists and is not being removed, the name has been applied again.
        return found is not None and is_being_removed(found)

    async def poll(left: list[PartChanged] | None) -> list[PartChanged]:
        return [
            part for part in (parts if left is None else left) if await is_still_being_removed(part)
        ]

    return polled(backend, timeout, poll, lambda _: asyncio.sleep(_PAUSE_SECS))
