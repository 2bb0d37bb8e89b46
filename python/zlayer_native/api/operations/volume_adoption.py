"""Adoption: a copy that a worker has found on its disk becomes a volume's data."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, TypedDict

from zlayer_native.api.operations.volume_slots import Slot
from zlayer_native.api.operations.volume_transfers import REPORT_SECS, check_can_leave
from zlayer_native.errors import Refused, VolumeNotFound, ZLayerError
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.scalars.volume_names import volume_name
from zlayer_native.system.time_limits import time_limit

if TYPE_CHECKING:
    from zlayer_native._bridge.server import Server
    from zlayer_native.model.generated.admin import FoundCopy

#: Services whose volumes are adopted at a time.
_AT_ONCE = 16


class VolumeAdopted(TypedDict):
    """A volume that has taken over data that was found."""

    name: str
    project: str
    node_id: int
    node: str


class VolumeSkipped(TypedDict):
    """A found volume that was not adopted."""

    name: str
    project: str
    why: str


class VolumesAdopted(TypedDict):
    """What became of all found volumes."""

    adopted: list[VolumeAdopted]
    skipped: list[VolumeSkipped]


def found_copies(slot: Slot, node: int | str | None) -> list[FoundCopy]:
    """Return the found copies of the named volume, on one node or on all."""
    copies = [
        one
        for one in slot.view["found"]
        if (one["copy"]["slot"], one["copy"]["name"]) == (slot.number, slot.volume)
        and (node is None or str(node) in (str(one["node_id"]), one["node_name"]))
    ]
    # A machine that has enrolled again is also remembered as the node that it was.
    seen = {one["copy"]["id"] for one in copies if slot.is_connected(one["node_id"])}
    return [
        one for one in copies if slot.is_connected(one["node_id"]) or one["copy"]["id"] not in seen
    ]


def check_reachable(slot: Slot, found: FoundCopy) -> None:
    """Refuse a copy that is known only from a worker's last report."""
    if not slot.is_connected(node := found["node_id"]):
        raise Refused(
            f"that data of volume {slot.name} is on {slot.label(node)}, which is not connected:"
            f" start it, or if it is gone for good, run `zlayerd node remove {node} --force`",
            code="refused",
        )


def _is_leftover(found: FoundCopy) -> bool:
    return "superseded_at" in found["copy"] or found["copy"].get("is_staged", False)


def _chosen(slot: Slot, node: int | str | None) -> FoundCopy:
    """Return the one copy that is meant. What a move has left is meant only with its node."""
    if not (copies := found_copies(slot, node)):
        where = "any node" if node is None else f"node {str(node)[:100]}"
        why = f"no data of volume {slot.name} of project {slot.project} was found on {where}"
        raise VolumeNotFound(f"{why}: see `zlayerd volume ls`", code="volume_not_found")
    choose = f"`zlayerd volume adopt {slot.name} --node NODE --project {slot.project}`"
    best = [one for one in copies if not _is_leftover(one)]
    if not best and node is not None:
        best = [one for one in copies if not one["copy"].get("is_staged")] or copies[:1]
    names = " and ".join(f"{one['node_name']} ({one['node_id']})" for one in best or copies)
    if not best:
        why = f"a move or an import has left this copy of {slot.name} on node {names}"
        raise Refused(f"{why}, and it may be out of date: {choose} uses it", code="refused")
    if len(best) > 1:
        why = f"the nodes {names} all have data of volume {slot.name}"
        raise Refused(f"{why}: choose one with {choose}", code="refused")
    return best[0]


async def _look_again(slot: Slot, node: int | str) -> None:
    """Have a worker read its disk: somebody may have put the data there a moment ago."""
    with contextlib.suppress(ZLayerError, TimeoutError):
        await slot.ask(slot.find_node(node), {"measure": []})
        async with time_limit(REPORT_SECS):
            while not found_copies(slot, node):
                await asyncio.sleep(0.1)
                await slot.read()


async def adopt(
    core: Server,
    actor: str,
    project: str,
    name: str,
    node: int | str | None,
    *,
    is_named: bool = True,
) -> VolumeAdopted:
    """Adopt the data of one volume. Unless it `is_named`, no other data may exist anywhere."""
    slot = Slot(core, actor, project, name)
    await slot.read()
    slot.check_upgraded()
    record = slot.records.get(slot.volume)
    if record and record["has_data"] and not found_copies(slot, node):
        own = slot.node(record["node_id"])
        if own and (node is None or str(node) in (str(own["id"]), own["name"])):
            return {"name": name, "project": project, "node_id": own["id"], "node": own["name"]}
    if node is not None and not found_copies(slot, node):
        await _look_again(slot, node)
    check_reachable(slot, found := _chosen(slot, node))
    target, copy = found["node_id"], found["copy"]
    if record is not None:
        where = slot.label(record["node_id"])
        if record["has_data"]:
            why = f"volume {name} has its own data on {where}, and {slot.label(target)} has another"
            remove = f"`zlayerd volume rm {name} --node {target} --project {project}`"
            raise Refused(f"{why} copy: delete that with {remove}, or the volume", code="refused")
        may_return = record["has_data"] is None and slot.node(record["node_id"]) is not None
        if not is_named and may_return and record["id"] not in (0, copy["id"]):
            why = f"{where} is away, and may have newer data of volume {name}"
            use = f"`zlayerd volume adopt {name} --node {target} --project {project}`"
            raise Refused(f"{why}: to go on without that, run {use}", code="refused")
    request = {"find": slot.qualified(slot.volume), "id": copy["id"]}
    former = None
    if slot.view["is_per_node"] and slot.number != target:  # The node has enrolled again.
        former, slot = (
            slot,
            Slot(core, actor, project, f"{slot.local_service}.{target}.{slot.volume}"),
        )
        await slot.read()
        request["as"] = slot.qualified(slot.volume)
    check_can_leave(slot, target, [*slot.records])
    await slot.ask(target, request)
    async with slot.held():
        await slot.change({"switch": {"node_id": target, "ids": {slot.volume: copy["id"]}}})
    await slot.ask(
        target, {"activate": slot.qualified(slot.volume), "id": copy["id"], "adopt": True}
    )
    if former is not None and record is not None:
        with contextlib.suppress(ZLayerError):  # Its replica may not have been given up yet.
            async with former.held():
                await former.forget()
    return {"name": slot.name, "project": project, "node_id": target, "node": found["node_name"]}


async def adopt_all(core: Server, actor: str) -> VolumesAdopted:
    """Adopt each found volume, of any project, about which there is no doubt."""
    by_service: dict[str, dict[str, None]] = {}
    for found in (await core.admin_request({"volumes": {}}))["found"]:
        copy = found["copy"]
        name = volume_name(copy["service"], copy["slot"], copy["name"])
        by_service.setdefault(copy["service"], {})[name] = None
    done: VolumesAdopted = {"adopted": [], "skipped": []}
    room = asyncio.Semaphore(_AT_ONCE)

    async def each(project: str, names: dict[str, None]) -> None:
        async with room:
            for name in names:
                try:
                    done["adopted"].append(
                        await adopt(core, actor, project, name, None, is_named=False)
                    )
                except ZLayerError as error:
                    done["skipped"].append({"name": name, "project": project, "why": str(error)})

    await asyncio.gather(*(each(project_of(one), names) for one, names in by_service.items()))
    done["adopted"].sort(key=lambda one: (one["project"], one["name"]))
    done["skipped"].sort(key=lambda one: (one["project"], one["name"]))
    return done
