"""Applications over HTTP."""

# ruff: noqa: D102 - see ApplicationBackend

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from zlayer_native.client.http.backend import HttpBackend, query_of
from zlayer_native.client.http.compat import OlderServer
from zlayer_native.client.http.paths import APPLICATIONS, SOURCES, workload_path

if TYPE_CHECKING:
    from zlayer_native.model.generated.spec import VersionNote
    from zlayer_native.model.workload.workload import Workload


class HttpApplications:
    """An `ApplicationBackend`."""

    def __init__(self, backend: HttpBackend) -> None:
        self._backend = backend

    async def listing(self, *, all_projects: bool = False) -> Any:
        backend = self._backend.everywhere() if all_projects else self._backend
        return await backend.get(APPLICATIONS, all_projects=all_projects)

    async def show(self, name: str) -> Any:
        return await self._backend.get(self._path(name))

    async def release(
        self,
        name: str,
        declared: Sequence[Workload],
        note: VersionNote,
        *,
        prune: bool = False,
        force: bool = False,
        dry_run: bool = False,
    ) -> Any:
        # What is not set is left to the server, which may be of another version.
        documents = [
            one.model_dump(mode="json", exclude_unset=True) | one.model_dump(include={"kind"})
            for one in declared
        ]
        body = {"declarations": documents, "prune": prune, "force": force, "dry_run": dry_run}
        path = f"{self._path(name)}/releases"
        return await self._backend.call(self._backend.api.post, path, {**body, **note})

    async def roll_back(self, name: str, to: int | None, *, force: bool = False) -> Any:
        path = f"{self._path(name)}/rollback"
        body = {"force": force, **({} if to is None else {"to": to})}
        return await self._backend.call(self._backend.api.post, path, body)

    async def remove(self, name: str, *, force: bool = False) -> Any:
        query = query_of({"force": force})
        return await self._backend.call(self._backend.api.delete, self._path(name), query)

    async def sources(self, folder: str) -> Any:
        try:
            return await self._backend.get(f"{SOURCES}/{folder}")
        except OlderServer:
            return {"items": []}

    def _path(self, name: str) -> str:
        with self._backend.errors():
            return workload_path("applications", name)
