"""What `apply` says about the account that a declaration will run as."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from zlayer_native._bridge.documents import parse
from zlayer_native.model.scalars.projects import DEFAULT
from zlayer_native.model.workload.workload import Workload

#: The lowest port that needs no privilege, unless a node has changed that.
_PORT_MIN = 1024


def account_notes(core: Any, workload: Workload, of_token: str | None) -> Iterator[str]:
    """Yield the warnings. `core` is the project's view, and `of_token` the caller's own account."""
    ports = [port for port in workload.ports.values() if port != "auto" and int(port) < _PORT_MIN]
    # `zlayerd run` would say it each time.
    has_image_user = workload.image and not (workload.user or getattr(workload, "temporary", False))
    if not (ports or has_image_user):
        return
    project, given = getattr(core, "project", None), of_token
    if given is None and project and project != DEFAULT:
        found = parse(core.projects(project))["items"]
        given = found[0]["settings"].get("user") if found else None
    if given and has_image_user:
        whose = "this token" if of_token else f"project {project}"
        yield (
            f"it runs as {given}, the account of {whose}, and not as the image's own user. An image"
            " that has to start as root, such as nginx, fails: use one that runs as any user, or a"
            f" project without an account. `user: {given}` hides this note"
        )
    user = given or (None if workload.image else workload.user)
    for port in ports if user not in (None, "root") else ():
        yield (
            f"port {port} is privileged, and {user} may not bind it: use a port from {_PORT_MIN}"
            " up, or lower net.ipv4.ip_unprivileged_port_start on the nodes"
        )
