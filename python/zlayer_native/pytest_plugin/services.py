"""Services of a test's cluster: applying them, waiting for them, and their last output."""

from __future__ import annotations

import functools
import os
from collections import deque
from collections.abc import Mapping
from typing import Any

from zlayer_native.api_client import artifacts
from zlayer_native.api_client.client import Api
from zlayer_native.api_client.paths import SERVICES
from zlayer_native.cluster.service_model import ServiceView
from zlayer_native.config.labels import is_name
from zlayer_native.errors import ApiError, RolloutFailed, RolloutTimeout, ServiceNotFound
from zlayer_native.log import get_logger
from zlayer_native.pytest_plugin.daemons import Daemons
from zlayer_native.services import Service, parse_service, read_services, rollout, to_spec
from zlayer_native.services.lines import OutputLines
from zlayer_native.services.local_files import resolve


def apply(
    daemons: Daemons, given: Service | Mapping[str, Any] | str | os.PathLike[str], *, wait: bool
) -> ServiceView:
    """Apply services one after another, once all have been checked; return the last one."""
    if isinstance(given, Service):
        services = [given]
    elif isinstance(given, Mapping):
        services = [parse_service(given)]
    else:
        services = read_services(os.fspath(given))
    with daemons.api() as api:
        resolved = [resolve(one, functools.partial(artifacts.admit, api)) for one in services]
    for service, packed in resolved:
        with daemons.api() as api:
            if packed is not None:
                for warning in packed.warnings:
                    get_logger(__name__).warning(warning, service=service.name)
                artifacts.upload(api, packed, lambda _: None)
            declared = service.model_dump(mode="json", exclude_unset=True)
            version = api.put(f"{SERVICES}/{service.name}", declared)["version"]
        found = show(daemons, service.name, wait=wait, version=version)
    return found


def show(daemons: Daemons, name: str, *, wait: bool, version: int | None = None) -> ServiceView:
    """Return a service, with `wait` once its rollout is done."""
    awaited = "no server has answered"

    def look() -> dict[str, Any] | None:
        nonlocal awaited
        found = _get(daemons, name)
        if not wait or rollout.is_done(found, version):
            return found
        if failed := rollout.failure(found, version):
            raise RolloutFailed(failed, phase=found["phase"])
        if found["pending"] and not daemons.nodes():
            raise RolloutTimeout(
                f"{name} has nowhere to run: call add_worker() first, or pass wait=False"
            )
        awaited = rollout.awaited(found)
        return None

    try:
        shown = daemons.wait(look, name)
    except RolloutTimeout:
        raise
    except TimeoutError:
        raise RolloutTimeout(
            f"{name} did not finish within {daemons.timeout:g} s: {awaited}"
        ) from None
    # The API shows the declaration in place of the core's spec.
    return ServiceView.of({**shown, "spec": to_spec(parse_service(shown["spec"]))})


def _get(daemons: Daemons, name: str) -> dict[str, Any]:
    if is_name(name):
        try:
            with daemons.api() as api:
                return api.get(f"{SERVICES}/{name}")
        except ApiError as error:
            if error.code != "service_not_found":
                raise
    raise ServiceNotFound(f"there is no service {name!r}")


def last_output(api: Api, name: str, lines_max: int, parts_max: int = 20) -> str:
    """Return the last lines of a service's output, within its first `parts_max` parts."""
    kept: deque[str] = deque(maxlen=lines_max)
    for previous in ("true", "false"):  # A replica that was rolled back has the cause.
        lines, cursors = OutputLines(), ""
        for _ in range(parts_max):
            part = api.get(f"{SERVICES}/{name}/logs", {"cursors": cursors, "previous": previous})
            pieces = lines.take(part["items"], part["errors"])
            kept.extend(f"{one['replica']} | {one['text']}" for one in pieces)
            cursors = part["cursors"]
            if not part["items"]:
                break
        else:
            kept.append("(later output was not read)")
        kept.extend(f"{one['replica']} | {one['text']}" for one in lines.end())
    return "\n".join(kept)
