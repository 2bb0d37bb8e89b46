"""What services and jobs share in the library: applying them with their files, and listing them."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from zlayer_native.client.following.backend import Document, Kind
from zlayer_native.client.library.backend import ClusterBackend
from zlayer_native.errors import ArtifactError, ConfigError
from zlayer_native.model.documents.local_files import resolve, resolve_inputs
from zlayer_native.model.services.reading import read_declared
from zlayer_native.model.workload.workload import W, Workload
from zlayer_native.system.log import get_logger

if TYPE_CHECKING:
    from zlayer_native.model.packing.packing import Contents

_PAGE = 500

_log = get_logger("zlayer_native.cluster.services")


async def listed(backend: ClusterBackend, kind: Kind, all_projects: bool) -> list[Document]:
    """Return the services or jobs of one project, or of all."""
    found: list[Document] = []
    while True:
        after = found[-1]["name"] if found else ""
        found += (page := await backend.listing(kind, after, _PAGE, all_projects=all_projects))
        if len(page) < _PAGE:
            return found


async def applied(
    backend: ClusterBackend,
    model: type[W],
    given: W | Mapping[str, Any] | str | os.PathLike[str],
    dry_run: bool,
    if_revision: int | None,
    *,
    force: bool = False,
) -> Document:
    """Read the local files of a service or job, store its artifact, and apply it."""
    declared, inputs = await asyncio.to_thread(lambda: resolve_inputs(_declared(model, given)))
    declared, packed = await asyncio.to_thread(resolve, declared, admitting(backend))
    for warning in (warnings := packed.warnings if packed else ()):
        _log.warning(warning, **{model.noun: declared.name})
    for upload in () if dry_run else filter(None, (packed, inputs)):
        await backend.store(upload)
    answer = await backend.apply(declared, dry_run, if_revision, force=force)
    return {**answer, "notes": [*warnings, *answer["notes"]]}


def admitting(backend: ClusterBackend) -> Callable[[Contents], None]:
    """Return the check of an artifact's size, for the thread that packs it."""
    loop = asyncio.get_running_loop()
    return lambda found: asyncio.run_coroutine_threadsafe(_admit(backend, found), loop).result()


async def _admit(backend: ClusterBackend, contents: Contents) -> None:
    """Raise if an artifact is too large. Other faults are left to the upload."""
    try:
        await backend.admit(contents.size)
    except ArtifactError as error:
        if error.reason == "too_large":
            largest = contents.largest("{} bytes".format)
            raise ArtifactError(f"{error}; {largest}", reason=error.reason) from None


def _declared(model: type[W], given: W | Mapping[str, Any] | str | os.PathLike[str]) -> W:
    if isinstance(given, model):
        return given
    if isinstance(given, Workload):
        raise ConfigError(f"{given.name} is a {given.noun}: use cluster.{given.noun}s.apply")
    if isinstance(given, Mapping):
        return model(**given)
    path = os.fspath(given)
    found = [one.service for one in read_declared([path], model)]
    if len(found) > 1:
        names = ", ".join(one.name for one in found)
        raise ConfigError(
            f"{path} has several {model.noun}s ({names}): use `cluster.apply`, or load them with"
            f" `read_{model.noun}s` and apply each one"
        )
    return found[0]
