"""Warnings that `apply` prints about a workload's Unix account and its project's limits."""

from collections.abc import Iterator, Mapping
from typing import Any

from zlayer_native._bridge.documents import parse
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.scalars import units
from zlayer_native.model.scalars.projects import DEFAULT
from zlayer_native.model.workload.blocks import Stop
from zlayer_native.model.workload.workload import Workload

#: The lowest port that needs no privilege, unless a node has changed that.
_PORT_MIN = 1024


def account_notes(core: Any, workload: Workload, of_token: str | None) -> Iterator[str]:
    """Yield warnings if a workload's account overrides the image's user or can't bind a port.

    `core` is scoped to the project, and `of_token` is the account of the caller's token.
    """
    # In a private network, any user may bind any port.
    on_node = () if workload.network else workload.ports.values()
    ports = [port for port in on_node if port != "auto" and int(port) < _PORT_MIN]
    # Not for temporary jobs, or `zlayerd run` would print the note every time.
    has_image_user = workload.image and not (workload.user or getattr(workload, "temporary", False))
    if not (ports or has_image_user):
        return
    project = getattr(core, "project", None)
    account = of_token or _settings(core).get("user")
    if account and has_image_user:
        whose = "this token" if of_token else f"project {project}"
        yield (
            f"it runs as {account}, the account of {whose}, and not as the image's own user. An"
            " image that has to start as root, such as nginx, fails: use one that runs as any user,"
            f" or a project without --user. `user: {account}` hides this note"
        )
    user = account or (None if workload.image else workload.user)
    for port in ports if user not in (None, "root") else ():
        yield (
            f"port {port} is privileged, and {user} may not bind it: use a port from {_PORT_MIN}"
            " up, or lower net.ipv4.ip_unprivileged_port_start on the nodes"
        )


def stop_notes(core: Any, job: Job) -> Iterator[str]:
    """Yield a warning if the project's time limit shortens a job's `stop.timeout`."""
    # Skip temporary jobs with default settings, or `zlayerd run` would print the note every time.
    if job.temporary and job.stop == Stop():
        return
    max_time_ms = _settings(core).get("max_time_ms")
    if max_time_ms and units.milliseconds(job.stop.timeout) > max_time_ms:
        yield (
            f"stop.timeout is cut from {job.stop.timeout} to {units.duration_text(max_time_ms)},"
            f" the --max-time of project {core.project}"
        )


def _settings(core: Any) -> Mapping[str, Any]:
    project = getattr(core, "project", None)
    projects = parse(core.projects(project))["items"] if project and project != DEFAULT else ()
    return projects[0]["settings"] if projects else {}
