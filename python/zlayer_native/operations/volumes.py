"""Operations on named volumes. The core knows where they are, and their workers have the data."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Literal, TypedDict

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.generated.commands import Command
from zlayer_native._bridge.server import Server
from zlayer_native.config.projects import local_name, project_of, qualify
from zlayer_native.errors import Refused, Unreachable, VolumeInUse, VolumeNotFound, ZLayerError
from zlayer_native.streams.opening import VOLUMES_KIND, open_stream
from zlayer_native.time_limits import time_limit

#: Workers that are asked at a time, volumes in one question, and seconds for all answers.
_ASKED_MAX, _NAMES_MAX, _MEASURE_SECS = 32, 200, 15.0


class VolumeSummary(TypedDict):
    """A named volume."""

    #: `SERVICE.SLOT.VOLUME`.
    name: str
    project: str
    service: str
    slot: int
    #: Its name in the service file.
    volume: str
    node_id: int
    #: Name of its node; null if that was removed.
    node: str | None
    created_ms: int
    #: `in_use`: a replica has it; `wanted`: its slot waits to start with it.
    state: Literal["in_use", "wanted", "unused"]
    #: Its folder on the node; null if it is not known.
    path: str | None
    #: Disk space that it takes; null if it is not known.
    size_bytes: int | None
    #: Why its size is not known; otherwise empty.
    detail: str


class VolumeRemoved(TypedDict):
    """The volume that was removed."""

    name: str
    #: False if its node could not be reached, so that its folder is still on that machine.
    data_deleted: bool


@dataclass(frozen=True)
class VolumeOperations:
    """Reads and removes volumes in the name of `actor`."""

    core: Server
    actor: str

    async def summaries(self, project: str | None) -> list[VolumeSummary]:
        """Return the volumes of one project, or of all, without their paths and sizes."""
        await self.core.read_barrier()
        return [
            {
                "name": f"{local_name(one['service'])}.{one['slot']}.{one['name']}",
                "project": project_of(one["service"]),
                "service": local_name(one["service"]),
                "slot": one["slot"],
                "volume": one["name"],
                "node_id": one["node_id"],
                "node": one["node_name"],
                "created_ms": one["created_ms"],
                "state": one["state"],
                "path": None,
                "size_bytes": None,
                "detail": "its node was removed" if one["node_name"] is None else "not measured",
            }
            for one in parse(self.core.within(project).volumes())["items"]
        ]

    async def find(self, project: str, name: str) -> VolumeSummary:
        """Return one volume, as `summaries` does."""
        for one in await self.summaries(project):
            if one["name"] == name:
                return one
        why = f"there is no volume {name[:200]} in project {project}; a name is SERVICE.SLOT.VOLUME"
        raise VolumeNotFound(why, code="volume_not_found")

    async def measure(self, volumes: list[VolumeSummary]) -> None:
        """Fill in the paths and sizes, as far as their workers answer."""
        by_node: dict[int, list[VolumeSummary]] = {}
        for one in volumes:
            if one["node"] is not None:
                by_node.setdefault(one["node_id"], []).append(one)
        room = asyncio.Semaphore(_ASKED_MAX)

        async def ask(own: list[VolumeSummary]) -> None:
            try:
                async with time_limit(_MEASURE_SECS), room:
                    while own:
                        await self._measure(own[:_NAMES_MAX])
                        own = own[_NAMES_MAX:]
            except (ZLayerError, TimeoutError) as error:
                for one in own:
                    one["detail"] = str(error) or f"not measured within {_MEASURE_SECS:g} s"

        await asyncio.gather(*map(ask, by_node.values()))

    async def _measure(self, own: list[VolumeSummary]) -> None:
        with await open_stream(self.core, own[0]["node_id"], VOLUMES_KIND) as stream:
            await stream.send({"measure": [qualify(one["project"], one["name"]) for one in own]})
            for one in own:
                one["path"] = (await stream.receive())[0]["path"]
            for one, size in zip(own, (await stream.receive())[0]["bytes"], strict=False):
                missing = (None, "its node has no folder for it")
                one["size_bytes"], one["detail"] = (size, "") if one["path"] else missing

    async def remove(self, project: str, name: str, *, force: bool) -> VolumeRemoved:
        """Delete a volume's data, then its record: after a failure, the call can be repeated."""
        volume = await self.find(project, name)
        stop = f"run `zlayerd service stop {volume['service']} --wait` first"
        if volume["state"] == "in_use":
            why = f"volume {name} is in use: {stop}, or remove its node if that is lost for good"
            raise VolumeInUse(why, code="volume_in_use")
        if volume["state"] == "wanted" and not force:
            why = f"volume {name} is wanted, and its slot would start empty: {stop}, or use --force"
            raise VolumeInUse(why, code="volume_in_use")
        is_deleted = volume["node"] is not None and await self._delete(volume, force=force)
        command: Command = {
            "type": "remove_volume",
            "service": qualify(project, volume["service"]),
            "slot": volume["slot"],
            "name": volume["volume"],
        }
        await self.core.propose({"type": "by", "actor": self.actor, "command": command})
        return {"name": name, "data_deleted": is_deleted}

    async def _delete(self, volume: VolumeSummary, *, force: bool) -> bool:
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
            await stream.send({"remove": qualify(volume["project"], volume["name"])})
            await stream.receive()
        return True
