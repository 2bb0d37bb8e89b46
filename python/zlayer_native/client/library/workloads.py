"""What services and jobs share in the library: applying one of them, and listing them."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from zlayer_native.client.apply import parts
from zlayer_native.client.apply.applying import apply_one
from zlayer_native.client.apply.pulling import pull_again
from zlayer_native.client.following.backend import Document, Kind
from zlayer_native.client.library.backend import ClusterBackend
from zlayer_native.model.workload.workload import W
from zlayer_native.system.log import get_logger
from zlayer_native.system.threads import in_thread

if TYPE_CHECKING:
    from zlayer_native.model.packing.packing import Packed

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
    only: str | None = None,
    pull: bool = False,
) -> Document:
    """Read a service or job, and apply it. Warnings about its files are logged."""

    def warn(name: str, packed: Packed) -> None:
        for warning in packed.warnings:
            _log.warning(warning, **{model.noun: name})

    part = await in_thread(lambda: parts.of_one(given, model))
    if pull:
        pull_again([part])
    how = parts.How(
        dry_run=dry_run, force=force, if_revision=if_revision, only=only, on_packed=warn
    )
    return await apply_one(backend, part, how)
