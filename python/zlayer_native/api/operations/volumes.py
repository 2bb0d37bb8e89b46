"""Operations on named volumes. The core knows where they are, and the workers have the data."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Literal, NotRequired, TypedDict, cast

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.operations import volume_adoption, volume_transfers
from zlayer_native.api.operations.opening import VOLUMES_KIND, open_stream
from zlayer_native.api.operations.volume_adoption import VolumeAdopted, VolumesAdopted
from zlayer_native.api.operations.volume_slots import NAMES, Slot
from zlayer_native.api.operations.volume_transfers import Check, VolumeCopied
from zlayer_native.client.following.volumes import Tell, Write
from zlayer_native.errors import (
    InvalidRequest,
    Refused,
    Unreachable,
    VolumeInUse,
    VolumeNotFound,
    ZLayerError,
)
from zlayer_native.model.jobs.spec import job_to_spec
from zlayer_native.model.scalars.projects import DEFAULT, local_name, project_of, qualify
from zlayer_native.model.scalars.volume_names import is_shared, volume_name
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.services.spec import to_spec
lazy from zlayer_native.model.generated.admin import Announced, FoundCopy
lazy from zlayer_native.model.jobs.declaration import Job
lazy from zlayer_native.model.workload.workload import Workload

#: Maximum number of workers that are queried concurrently.
_CONCURRENT_WORKERS_MAX = 32
#: Maximum number of volumes in one request to a worker.
_NAMES_MAX = 200
#: Time limit for measuring all volumes.
_MEASURE_SECS = 15.0
_UNMEASURED = "not measured"


class _Located(TypedDict):
    #: `SERVICE.SLOT.VOLUME`, or `VOLUME` alone for a shared one.
    name: str
    project: str
    #: Whether it belongs to the project as a whole: all services and jobs that name it get the same
    #: folder.
    shared: bool
    #: Name of its service; empty for a shared volume.
    service: str
    #: Number of its replica slot; 0 for a shared volume.
    slot: int
    #: Its name in the service file.
    volume: str
    node_id: int
    #: Name of its node; null if that was removed.
    node: str | None
    #: Its folder on the node; null if it is not known.
    path: str | None
    #: Disk space that it takes; null if it is not known.
    size_bytes: int | None
    #: Why its size is not known, or what kind of copy was found; otherwise empty.
    detail: str


class VolumeSummary(_Located):
    """A named volume."""

    created_ms: int
    #: `in_use`: a replica has it; `wanted`: its slot waits to start with it.
    state: Literal["in_use", "wanted", "unused"]
    #: Whether its worker has reported that it does not have the data.
    is_missing: bool
    #: Names of the services and jobs that declare it.
    users: list[str]


class FoundVolume(_Located):
    """Data on a node that no volume's record refers to."""

    state: Literal["found"]
    #: Id of this copy.
    copy_id: int


class VolumesAnswer(TypedDict):
    """Named volumes, sorted by service, slot and name."""

    items: list[VolumeSummary]
    #: Data on the workers' disks that no volume refers to, sorted by node; at most 5,000 entries.
    found: list[FoundVolume]
    #: After a restore, the ids of the nodes that have not reported since, and may have volumes.
    unreported: NotRequired[list[int]]


class VolumeRemoved(TypedDict):
    """The volume that was removed."""

    name: str
    #: False if its node could not be reached, or has other data of that name, which stays.
    data_deleted: bool


def _location_fields(
    service: str, slot: int, volume: str, node_id: int, node: str | None
) -> _Located:
    return {
        "name": volume_name(service, slot, volume),
        "project": project_of(service),
        "shared": is_shared(service),
        "service": "" if is_shared(service) else local_name(service),
        "slot": slot,
        "volume": volume,
        "node_id": node_id,
        "node": node,
        "path": None,
        "size_bytes": None,
        "detail": "its node was removed" if node is None else _UNMEASURED,
    }


def _describe_found_copy(found: FoundCopy) -> FoundVolume:
    copy = found["copy"]
    located = _location_fields(
        copy["service"], copy["slot"], copy["name"], found["node_id"], found["node_name"]
    )
    if copy.get("is_staged"):
        located["detail"] = "received by a move or an import that has not switched to it"
    elif "superseded_at" in copy:
        located["detail"] = "superseded by a move"
    return {**located, "state": "found", "copy_id": copy["id"]}


@dataclass(frozen=True)
class VolumeOperations:
    """A `VolumeBackend` that acts on behalf of `actor`.

    Attributes:
        scope: the project that is listed and acted in. With None all are listed, and names are
            those of `default`.
    """

    core: Server
    actor: str
    scope: str | None = None

    def _slot(self, name: str, project: str | None = None) -> Slot:
        return Slot(self.core, self.actor, project or self.scope or DEFAULT, name)

    def _name_on_worker(self, volume: _Located) -> str:
        """Return the name by which a volume's worker knows it."""
        return self._slot(volume["name"], volume["project"]).qualified(volume["volume"])

    async def listing(self, *, sizes: bool) -> VolumesAnswer:
        """List volumes and unreferenced data on workers. With `sizes`, also measure them."""
        await self.core.read_barrier()
        disks = await self.core.admin_request({"volumes": {}})
        missing, found = {*disks["missing"]}, [*map(_describe_found_copy, disks["found"])]
        recorded = parse(self.core.within(self.scope).volumes())
        items: list[VolumeSummary] = [
            {
                **_location_fields(
                    volume["service"],
                    volume["slot"],
                    volume["name"],
                    volume["node_id"],
                    volume["node_name"],
                ),
                "created_ms": volume["created_ms"],
                "state": volume["state"],
                "is_missing": f"{volume['service']}.{volume['slot']}.{volume['name']}" in missing,
                "users": [*map(local_name, volume["users"])],
            }
            for volume in recorded["items"]
        ]
        found = [volume for volume in found if self.scope in (None, volume["project"])]
        for item in (item for item in items if item["is_missing"]):
            item["detail"] = "its node does not have its data"
        if sizes:
            await self.measure([*items, *found])
        response: VolumesAnswer = {"items": items, "found": found}
        if "unreported" in recorded:
            response["unreported"] = recorded["unreported"]
        return response

    async def on_node(self, node_id: int) -> list[VolumeSummary]:
        """Return the recorded volumes of one node."""
        items = (await self.listing(sizes=False))["items"]
        return [volume for volume in items if volume["node_id"] == node_id]

    async def find(self, name: str) -> VolumeSummary:
        """Return one recorded volume, without its path and size."""
        project = self.scope or DEFAULT
        listed = await self.listing(sizes=False)
        for volume in listed["items"]:
            if (volume["project"], volume["name"]) == (project, name):
                return volume
        reason = f"there is no volume {name[:200]} in project {project}; {NAMES}"
        for found in listed["found"]:
            if (found["project"], found["name"]) == (project, name):
                node = found["node_id"]
                reason = (
                    f"there is no volume {name} in project {project}, but data for it was found on"
                    f" node {found['node']}: to use it, run"
                    f" `zlayerd volume adopt {name} --node {node} --project {project}`"
                    f"; to delete it, `zlayerd volume rm {name} --node {node} --project {project}`"
                )
        raise VolumeNotFound(reason, code="volume_not_found")

    async def show(self, name: str) -> VolumeSummary:
        """Return one recorded volume, with its path and size if its worker answers."""
        await self.measure([found := await self.find(name)])
        return found

    async def measure(self, volumes: Sequence[VolumeSummary | FoundVolume]) -> None:
        """Fill in the paths and sizes, for the workers that respond."""
        by_node: dict[int, list[VolumeSummary | FoundVolume]] = {}
        for volume in volumes:
            if volume["node"] is not None:
                by_node.setdefault(volume["node_id"], []).append(volume)
        slots = asyncio.Semaphore(_CONCURRENT_WORKERS_MAX)

        async def ask(batch: list[VolumeSummary | FoundVolume]) -> None:
            try:
                async with asyncio.timeout(_MEASURE_SECS), slots:
                    while batch:
                        await self._measure(batch[:_NAMES_MAX])
                        batch = batch[_NAMES_MAX:]
            except (ZLayerError, TimeoutError) as error:
                for volume in batch:
                    volume["detail"] = str(error) or f"not measured within {_MEASURE_SECS:g} s"

        await asyncio.gather(*map(ask, by_node.values()))

    async def _measure(self, batch: list[VolumeSummary | FoundVolume]) -> None:
        names = [*map(self._name_on_worker, batch)]
        with await open_stream(self.core, batch[0]["node_id"], VOLUMES_KIND) as stream:
            await stream.send(
                {"measure": names, "ids": [volume.get("copy_id", 0) for volume in batch]}
            )
            for volume in batch:
                volume["path"] = (await stream.receive())[0]["path"]
            for volume, size in zip(batch, (await stream.receive())[0]["bytes"], strict=False):
                volume["size_bytes"] = (
                    size if volume["path"] and not volume.get("is_missing") else None
                )
                if volume["detail"] == _UNMEASURED:
                    volume["detail"] = "" if volume["path"] else "its node has no folder for it"

    async def remove(
        self, name: str, *, force: bool, node: int | str | None = None
    ) -> VolumeRemoved:
        """Delete a volume's data and then its record, so that a failed call can be retried."""
        if node is not None:
            return await self._remove_found(name, node)
        volume, slot = await self.find(name), self._slot(name)
        await slot.read()
        record = slot.records.get(slot.volume)
        if record and record["is_held"]:
            raise VolumeInUse(f"volume {name} is being copied: wait for that", code="volume_in_use")
        node_state = (slot.node(volume["node_id"]) or {}).get("state")
        is_gone = volume["is_missing"] or node_state in ("Unreachable", "Left")
        # The replica is still assigned to a node, but as far as is known it is not running on the
        # data.
        is_awaited = volume["state"] == "in_use" and is_gone and record
        stop = f"run `zlayerd service stop {volume['service']} --wait` first"
        if volume["shared"]:
            stop = f"stop or remove its users first ({', '.join(volume['users'][:10])})"
        if volume["state"] == "in_use" and not is_awaited:
            reason = f"volume {name} is in use: {stop}, or remove its node if that is lost for good"
            raise VolumeInUse(reason, code="volume_in_use")
        if volume["state"] != "unused" and not force:
            subject = "users" if volume["shared"] else "slot"
            reason = f"volume {name} is wanted, and its {subject} would start empty"
            raise VolumeInUse(f"{reason}: {stop}, or use --force", code="volume_in_use")
        async with slot.held() if is_awaited else contextlib.nullcontext():
            copy_id = record["id"] if record else 0
            is_deleted = volume["node"] is not None and await self._delete(
                volume, copy_id, force=force
            )
            await slot.forget()
        return {"name": name, "data_deleted": is_deleted}

    async def _delete(self, volume: VolumeSummary, copy_id: int, *, force: bool) -> bool:
        try:
            stream = await open_stream(self.core, volume["node_id"], VOLUMES_KIND)
        except Unreachable:
            if force:
                return False
            raise Refused(
                f"volume {volume['name']} is on node {volume['node']}, which can't be reached:"
                " start it, or use --force to forget the volume and leave its folder there",
                code="refused",
            ) from None
        with stream:
            await stream.send({"remove": self._name_on_worker(volume), "id": copy_id})
            return bool((await stream.receive())[0]["removed"])

    async def _remove_found(self, name: str, node: int | str) -> VolumeRemoved:
        await (slot := self._slot(name)).read()
        if any(record["is_held"] for record in slot.records.values()):
            raise VolumeInUse(f"volume {name} is being copied: wait for that", code="volume_in_use")
        if not (copies := volume_adoption.found_copies(slot, node)):
            reason = f"no data of volume {name} of project {slot.project} was found on node"
            raise VolumeNotFound(f"{reason} {str(node)[:100]}", code="volume_not_found")
        if len(ids := sorted({str(candidate["node_id"]) for candidate in copies})) > 1:
            raise Refused(f"the nodes {', '.join(ids)} are named {node}: give the id")
        for candidate in copies:
            volume_adoption.check_reachable(slot, candidate)
            copy = {
                "id": candidate["copy"]["id"],
                "staged": candidate["copy"].get("is_staged", False),
            }
            await slot.ask(candidate["node_id"], {"remove": slot.qualified(slot.volume), **copy})
        return {"name": name, "data_deleted": True}

    async def adopt(self, name: str, node: int | str | None) -> VolumeAdopted:
        """Make a volume use unreferenced data that a worker has on its disk."""
        return await volume_adoption.adopt(self.core, self.actor, self.scope or DEFAULT, name, node)

    async def adopt_all(self) -> VolumesAdopted:
        """Adopt unreferenced volume data in all projects, skipping ambiguous copies."""
        return await volume_adoption.adopt_all(self.core, self.actor)

    async def export(
        self, name: str, write: Write, tell: Tell, *, stop: bool, live: bool
    ) -> VolumeCopied:
        """Write a volume's archive."""
        return await volume_transfers.export(self._slot(name), write, tell, stop=stop, live=live)

    async def import_(
        self,
        name: str,
        chunks: AsyncIterator[bytes],
        tell: Tell,
        *,
        node: int | str | None,
        size: int | None,
    ) -> VolumeCopied:
        """Replace a volume's data by an archive."""
        return await volume_transfers.import_(self._slot(name), chunks, tell, node=node, size=size)

    async def move(
        self,
        name: str,
        tell: Tell,
        *,
        to: int | str | None,
        project: str | None = None,
        check: Check | None = None,
    ) -> VolumeCopied:
        """Move a slot's volumes, and any other volumes that must stay on the same node."""
        return await volume_transfers.move(self._slot(name, project), tell, to=to, check=check)

    async def announce(self, users: Sequence[Workload]) -> None:
        """Check that workloads can share their volumes, and tell the scheduler to expect them."""
        announced: list[Announced] = [
            {
                "name": qualify(self.scope or DEFAULT, user.name),
                "replicas": (user.replicas or 0) if isinstance(user, Service) else 0,
                "spec": to_spec(user)
                if isinstance(user, Service)
                else job_to_spec(cast("Job", user)),
            }
            for user in users
        ]
        if reason := (await self.core.admin_request({"volumes": {"announced": announced}}))[
            "obstacle"
        ]:
            raise InvalidRequest(reason, code="invalid")
