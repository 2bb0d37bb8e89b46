"""Adoption: attaching unreferenced data on a worker's disk to a volume.

A *found copy* is volume data that a worker reports but that no volume record refers to, for example
after a restore or an interrupted move.
"""

import asyncio
import contextlib
from typing import TypedDict

from zlayer_native.api.operations.volume_slots import Slot
from zlayer_native.api.operations.volume_transfers import REPORT_SECS, check_can_leave
from zlayer_native.errors import Refused, VolumeNotFound, ZLayerError
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.scalars.volume_names import volume_name
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.model.generated.admin import FoundCopy

#: Number of services whose volumes are adopted concurrently.
_CONCURRENCY = 16


class VolumeAdopted(TypedDict):
    """A volume that now uses data that was found on a worker's disk."""

    name: str
    project: str
    node_id: int
    node: str


class VolumeSkipped(TypedDict):
    """Volume data that was found on a worker's disk, but not adopted."""

    name: str
    project: str
    why: str


class VolumesAdopted(TypedDict):
    """The result of adopting all found volumes."""

    adopted: list[VolumeAdopted]
    skipped: list[VolumeSkipped]


def found_copies(slot: Slot, node: int | str | None) -> list[FoundCopy]:
    """Return the unreferenced copies of the slot's volume on `node`, or on all nodes."""
    copies = [
        candidate
        for candidate in slot.view["found"]
        if (candidate["copy"]["slot"], candidate["copy"]["name"]) == (slot.number, slot.volume)
        and (node is None or str(node) in (str(candidate["node_id"]), candidate["node_name"]))
    ]
    # A machine that has enrolled again also still appears as its former node. Skip that duplicate.
    connected_ids = {
        candidate["copy"]["id"] for candidate in copies if slot.is_connected(candidate["node_id"])
    }
    return [
        candidate
        for candidate in copies
        if slot.is_connected(candidate["node_id"]) or candidate["copy"]["id"] not in connected_ids
    ]


def check_reachable(slot: Slot, found: FoundCopy) -> None:
    """Reject a copy whose worker is not connected."""
    if not slot.is_connected(node := found["node_id"]):
        raise Refused(
            f"that data of volume {slot.name} is on {slot.label(node)}, which is not connected:"
            f" start it, or if it is gone for good, run `zlayerd node remove {node} --force`",
            code="refused",
        )


def _is_leftover(found: FoundCopy) -> bool:
    return "superseded_at" in found["copy"] or found["copy"].get("is_staged", False)


def _choose_copy(slot: Slot, node: int | str | None) -> FoundCopy:
    """Choose the copy to adopt. A leftover of a move is chosen only if its node is named."""
    if not (copies := found_copies(slot, node)):
        where = "any node" if node is None else f"node {str(node)[:100]}"
        reason = f"no data of volume {slot.name} of project {slot.project} was found on {where}"
        raise VolumeNotFound(f"{reason}: see `zlayerd volume ls`", code="volume_not_found")
    choose = f"`zlayerd volume adopt {slot.name} --node NODE --project {slot.project}`"
    best = [candidate for candidate in copies if not _is_leftover(candidate)]
    if not best and node is not None:
        best = [
            candidate for candidate in copies if not candidate["copy"].get("is_staged")
        ] or copies[:1]
    names = " and ".join(
        f"{candidate['node_name']} ({candidate['node_id']})" for candidate in best or copies
    )
    if not best:
        reason = f"a move or an import has left this copy of {slot.name} on node {names}"
        raise Refused(f"{reason}, and it may be out of date: {choose} uses it", code="refused")
    if len(best) > 1:
        reason = f"the nodes {names} all have data of volume {slot.name}"
        raise Refused(f"{reason}: choose one with {choose}", code="refused")
    return best[0]


async def _rescan(slot: Slot, node: int | str) -> None:
    """Make a worker rescan its disk, in case the data was put there a moment ago."""
    with contextlib.suppress(ZLayerError, TimeoutError):
        await slot.ask(slot.find_node(node), {"measure": []})
        async with asyncio.timeout(REPORT_SECS):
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
    """Make a volume use an unreferenced copy of its data.

    `is_named` means that the user asked for this specific volume. Otherwise, adoption is refused if
    a disconnected node may have newer data.
    """
    slot = Slot(core, actor, project, name)
    await slot.read()
    record = slot.records.get(slot.volume)
    if record and record["has_data"] and not found_copies(slot, node):
        current_node = slot.node(record["node_id"])
        if current_node and (
            node is None or str(node) in (str(current_node["id"]), current_node["name"])
        ):
            return {
                "name": name,
                "project": project,
                "node_id": current_node["id"],
                "node": current_node["name"],
            }
    if node is not None and not found_copies(slot, node):
        await _rescan(slot, node)
    check_reachable(slot, found := _choose_copy(slot, node))
    target, copy = found["node_id"], found["copy"]
    if record is not None:
        where = slot.label(record["node_id"])
        if record["has_data"]:
            reason = (
                f"volume {name} has its own data on {where}, and {slot.label(target)} has another"
            )
            remove = f"`zlayerd volume rm {name} --node {target} --project {project}`"
            raise Refused(
                f"{reason} copy: delete that with {remove}, or the volume", code="refused"
            )
        may_return = record["has_data"] is None and slot.node(record["node_id"]) is not None
        if not is_named and may_return and record["id"] not in (0, copy["id"]):
            reason = f"{where} is away, and may have newer data of volume {name}"
            use = f"`zlayerd volume adopt {name} --node {target} --project {project}`"
            raise Refused(f"{reason}: to go on without that, run {use}", code="refused")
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
        with contextlib.suppress(ZLayerError):  # Its replica may still be assigned.
            async with former.held():
                await former.forget()
    return {"name": slot.name, "project": project, "node_id": target, "node": found["node_name"]}


async def adopt_all(core: Server, actor: str) -> VolumesAdopted:
    """Adopt unreferenced volume data in all projects, skipping volumes with ambiguous copies."""
    by_service: dict[str, dict[str, None]] = {}
    for found in (await core.admin_request({"volumes": {}}))["found"]:
        copy = found["copy"]
        name = volume_name(copy["service"], copy["slot"], copy["name"])
        by_service.setdefault(copy["service"], {})[name] = None
    result: VolumesAdopted = {"adopted": [], "skipped": []}
    slots = asyncio.Semaphore(_CONCURRENCY)

    async def adopt_service(project: str, names: dict[str, None]) -> None:
        async with slots:
            for name in names:
                try:
                    result["adopted"].append(
                        await adopt(core, actor, project, name, None, is_named=False)
                    )
                except ZLayerError as error:
                    result["skipped"].append({"name": name, "project": project, "why": str(error)})

    await asyncio.gather(
        *(adopt_service(project_of(service), names) for service, names in by_service.items())
    )
    result["adopted"].sort(key=lambda volume: (volume["project"], volume["name"]))
    result["skipped"].sort(key=lambda volume: (volume["project"], volume["name"]))
    return result
