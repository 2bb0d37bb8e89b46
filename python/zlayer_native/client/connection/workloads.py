"""Applying and listing, as shared by the library's services and jobs."""

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from zlayer_native.client.apply import parts
from zlayer_native.client.apply.applying import apply_one
from zlayer_native.client.apply.pulling import pull_again
from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.client.following.read_backend import Changed
from zlayer_native.model.workload.workload import Workload
from zlayer_native.system.log import get_logger
from zlayer_native.system.threads import in_thread
lazy from zlayer_native.client.generated.documents import JobSummary, ServiceSummary
lazy from zlayer_native.model.packing.packing import Packed

_PAGE = 500

_log = get_logger("zlayer_native.cluster.services")


async def list_all_services(backend: ClusterBackend, all_projects: bool) -> list[ServiceSummary]:
    """Return the services of one project, or of all."""
    return await _all_pages(
        lambda after: backend.listing("services", after, _PAGE, all_projects=all_projects)
    )


async def list_all_jobs(backend: ClusterBackend, all_projects: bool) -> list[JobSummary]:
    """Return the jobs of one project, or of all."""
    return await _all_pages(
        lambda after: backend.listing("jobs", after, _PAGE, all_projects=all_projects)
    )


async def _all_pages[Summary: "ServiceSummary | JobSummary"](
    read_page: Callable[[str], Awaitable[Sequence[Summary]]],
) -> list[Summary]:
    summaries: list[Summary] = []
    while True:
        page = await read_page(summaries[-1]["name"] if summaries else "")
        summaries += page
        if len(page) < _PAGE:
            return summaries


async def applied[W: Workload](
    backend: ClusterBackend,
    model: type[W],
    given: W | Mapping[str, Any] | str | os.PathLike[str],
    dry_run: bool,
    if_revision: int | None,
    *,
    force: bool = False,
    only: str | None = None,
    pull: bool = False,
    accept_volumes: Sequence[str] = (),
) -> Changed:
    """Read a service or job, and apply it. Warnings about its files are logged."""

    def warn(name: str, packed: Packed) -> None:
        for warning in packed.warnings:
            _log.warning(warning, **{model.noun: name})

    part = await in_thread(lambda: parts.of_one(given, model))
    if pull:
        pull_again([part])
    apply_options = parts.ApplyOptions(
        dry_run=dry_run,
        force=force,
        accept_volumes=accept_volumes,
        if_revision=if_revision,
        only=only,
        on_packed=warn,
    )
    return await apply_one(backend, part, apply_options)
