"""Checks that run on all parts before any of them is applied."""

import asyncio
import re
from collections.abc import Mapping, Sequence
from typing import Any, TypedDict, cast

from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.parts import ApplyOptions, Part, error_of
from zlayer_native.client.following.read_backend import code_of, find, is_being_removed, key_of
from zlayer_native.errors import ZLayerError
from zlayer_native.model.applications.order import Cycle, in_order
from zlayer_native.model.documents.file_vars import suggestions
from zlayer_native.model.reporting.problems import PROBLEMS_MAX, ConfigProblem
from zlayer_native.model.services.route import Route
from zlayer_native.system.supervision import start
lazy from zlayer_native.client.generated.documents import ServiceChanged

#: Maximum number of concurrent dry runs that wait for an image registry. It equals the number of
#: image tags that a node looks up at once.
_LOOKUPS_MAX = 8


class _Postponed(TypedDict, total=False):
    """Keys that a dry run leaves empty, because they are only valid after earlier parts."""

    needs: tuple[()]
    route: None


def check_routes(parts: Sequence[Part]) -> None:
    """Check the parts' routes for conflicts. A dry run only sees routes that already exist."""
    owners: dict[str, str] = {}
    if problems := [
        part.problem("route.host", f"{host}{route.path} is also the route of {first}: change one")
        for part in parts
        if (route := getattr(part.workload, "route", None))
        for host in route.host
        if (first := owners.setdefault(host + route.path, part.name)) != part.name
    ]:
        raise error_of(problems)


async def check_shared_volumes(backend: ApplyBackend, parts: Sequence[Part]) -> None:
    """Check all users of each shared volume together. A dry run sees only one of them."""
    users = {
        part.name: part
        for part in parts
        if any(volume.shared for volume in part.workload.volumes.values())
    }
    if len(users) < 2:
        return
    declared = []
    for part in users.values():
        # Without `replicas`, a service keeps its replica count.
        count = (
            {"replicas": cast("ServiceChanged", part.planned)["wanted"]}
            if part.kind == "services"
            else {}
        )
        declared.append(part.workload.model_copy(update=count))
    try:
        await backend.volumes.announce(declared)
    except ZLayerError as error:
        match = re.fullmatch(r"(\S+): (volumes\.\S+): (.+)", str(error), re.DOTALL)
        if not match or match[1] not in users:
            raise
        raise error_of([users[match[1]].problem(match[2], match[3])]) from None


async def in_order_of_needs(
    backend: ApplyBackend, parts: Mapping[str, Part], *, allows_missing: bool = False
) -> list[Part]:
    """Sort the parts by their `needs`, including indirect ones through existing workloads.

    Raises:
        ConfigError: a need does not exist, or the needs form a cycle.
    """
    needs = {name: part.workload.needs for name, part in parts.items()}
    named = {name for names in needs.values() for name in names} - needs.keys()
    wanted, missing = named.copy(), set[str]()
    while wanted and len(missing) <= PROBLEMS_MAX:  # The report would not show further problems.
        name = wanted.pop()
        existing = await find(backend, "services", name) or await find(backend, "jobs", name)
        is_gone = existing is None or is_being_removed(existing)
        if is_gone and not allows_missing:
            missing |= {name} & named
        needs[name] = tuple(existing["spec"].get("needs", ())) if existing else ()
        wanted.update(other for other in needs[name] if other not in needs)
    text = "there is no service or job {} in these files or in the cluster{}"
    in_files = (name for part in parts.values() for name in part.workload.needs)
    suggested = suggestions((name for name in in_files if name in missing), parts)
    if problems := [
        part.problem("needs", text.format(name, suggested[name]))
        for part in parts.values()
        for name in missing.intersection(part.workload.needs)
    ]:
        raise error_of(problems)
    try:
        return [parts[name] for name in in_order(needs) if name in parts]
    except Cycle as cycle:
        part = next(parts[name] for name in (*cycle.names, *parts) if name in parts)
        raise error_of([part.problem("needs", str(cycle))]) from None


async def plan_all(backend: ApplyBackend, parts: Sequence[Part], how: ApplyOptions) -> None:
    """Have the cluster check each service or job; those with an image are checked concurrently.

    Raises:
        ConfigError: with a line for each problem, in the order of the parts.
    """
    room = asyncio.Semaphore(_LOOKUPS_MAX)

    async def planned(index: int) -> ConfigProblem | None:
        async with room:
            return await _plan(backend, parts[index], how, parts[:index])

    with_image = (index for index, part in enumerate(parts) if part.workload.image)
    started = {index: start(planned(index)) for index in with_image}
    problems = []
    try:
        for index in range(len(parts)):
            if problem := await (started.get(index) or planned(index)):
                problems.append(problem)
            if len(problems) > PROBLEMS_MAX:
                break
    finally:
        for task in started.values():
            task.cancel()
        await asyncio.gather(*started.values(), return_exceptions=True)
    if problems:
        raise error_of(problems)


async def _plan(
    backend: ApplyBackend, part: Part, how: ApplyOptions, earlier: Sequence[Part]
) -> ConfigProblem | None:
    """Have the cluster check a part; return its problem, if it has one.

    Args:
        backend: the cluster.
        part: its `planned` is set to the response.
        how: the options.
        earlier: the parts that are applied before it.
    """
    postponed: _Postponed = {}
    while True:
        try:
            await dry_run(backend, part, how, postponed)
        except ZLayerError as error:
            key, text = key_of(error)
            if code_of(error) not in ("invalid", "invalid_request") or " " in key:
                error.add_note(f"{part.origin}: {part.name} was not accepted; nothing has changed")
                raise
            if key == "only":  # The file has no such key.
                raise
            if key == "needs" and key not in postponed and any(map(_drops_needs, earlier)):
                # The files reverse a dependency. The cycle is gone once the earlier parts are
                # applied.
                postponed["needs"] = ()
            elif (
                key == "route.host" and not how.converges and _takes_route(part, earlier, postponed)
            ):
                # With `service apply --wait`, the earlier part has released the route by then.
                postponed["route"] = None
            else:
                return part.problem(key, text)
        else:
            if postponed:
                part.planned.pop("up_to_date", None)
            return None


def _drops_needs(part: Part) -> bool:
    """Whether a part removes a dependency, which may break a cycle that the cluster reports."""
    had = part.current["spec"].get("needs", ()) if part.current else ()
    return not {*had} <= {*part.workload.needs}


def _takes_route(part: Part, earlier: Sequence[Part], postponed: Mapping[str, Any]) -> bool:
    """Whether a part wants a host and path that an earlier part currently holds."""
    own = getattr(part.workload, "route", None)
    if own is None or "route" in postponed:
        return False
    routes = (
        other.current_service["spec"].get("route") for other in earlier if other.current_service
    )
    held = (
        Route.model_validate({"host": route["host"], "path": route["path"]})
        for route in routes
        if route
    )
    return any(route.path == own.path and not {*route.host}.isdisjoint(own.host) for route in held)


async def dry_run(
    backend: ApplyBackend, part: Part, how: ApplyOptions, keys: Mapping[str, Any]
) -> None:
    """Dry-run a service or job with the values in `keys`; store the response in `part.planned`.

    If the part would get a new version anyway, switch to the artifact in `part.if_changed`, and
    repeat the dry run.
    """
    while True:
        declared = part.workload.model_copy(update=keys)
        part.planned = await backend.apply(
            declared,
            True,
            how.if_revision,
            part.note,
            force=how.force,
            only=part.only,
            submission=how.submission,
        )
        is_same = part.current and part.planned["version"] == part.current["version"]
        if part.if_changed is None or is_same:
            return
        part.shipment, part.if_changed = part.if_changed, None
