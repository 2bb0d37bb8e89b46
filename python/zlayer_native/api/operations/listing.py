"""Pages of the leader's lists of services and of jobs."""

from typing import Any, Literal

from zlayer_native._bridge.server import Server


async def page_of(
    core: Server,
    kind: Literal["services", "jobs"],
    after: str,
    limit: int,
    *,
    all_projects: bool,
    **filters: Any,
) -> Any:
    """Return a page of the core's project, or with `all_projects` of its whole scope.

    Raises:
        NoLeader: no server leads.
    """
    request: Any = {kind: {"after": after, "limit": limit, **filters}}
    # A leader that predates projects rejects the field, and has only `default` anyway.
    if all_projects and core.project_count() > 1:
        request[kind]["project"] = "*"
    return await core.admin_request(request)
