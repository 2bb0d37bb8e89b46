"""Applications over HTTP."""

# ruff: noqa: D102 - see ApplicationBackend

from collections.abc import Sequence

from zlayer_native.client.http.client import Api
from zlayer_native.client.http.http_backend import HttpBackend
lazy from zlayer_native.client.generated.documents import (
    ApplicationChanged,
    ApplicationsPage,
    ApplicationView,
    EarlierRelease,
    NewRelease,
    SourcesPage,
)
lazy from zlayer_native.model.applications.submission import Submission
lazy from zlayer_native.model.generated.spec import VersionNote
lazy from zlayer_native.model.workload.workload import Workload


class HttpApplications:
    """An `ApplicationBackend`."""

    def __init__(self, backend: HttpBackend) -> None:
        self._backend = backend

    async def listing(self, *, all_projects: bool = False) -> ApplicationsPage:
        return await self._backend.across(all_projects).read(
            Api.applications_index, all_projects=all_projects
        )

    async def show(self, name: str) -> ApplicationView:
        return await self._backend.read(Api.applications_show, name)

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
        # What is not set is left to the server, which may be of another version.
        declarations = [
            one.model_dump(mode="json", exclude_unset=True) | one.model_dump(include={"kind"})
            for one in declared
        ]
        body: NewRelease = {
            "declarations": declarations,
            "prune": prune,
            "force": force,
            "dry_run": dry_run,
            "message": note.get("message", ""),
            "commit": note.get("commit", ""),
        }
        if accepted := note.get("accept_volumes"):
            body["accept_volumes"] = accepted
        api = self._backend.api.applying(submission)
        return await self._backend.call(api.applications_release, name, body)

    async def roll_back(
        self, name: str, to: int | None, *, force: bool = False
    ) -> ApplicationChanged:
        body: EarlierRelease = {"force": force}
        if to is not None:
            body["to"] = to
        return await self._backend.send(Api.applications_roll_back, name, body)

    async def remove(self, name: str, *, force: bool = False) -> ApplicationChanged:
        return await self._backend.send(Api.applications_remove, name, force=force)

    async def sources(self, folder: str) -> SourcesPage:
        return await self._backend.read(Api.applications_sources, folder)
