"""The named volumes of a cluster's services."""

import asyncio
import builtins
import contextlib
import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from zlayer_native._public import public
from zlayer_native.client.connection.cluster_backend import ClusterBackend
from zlayer_native.client.following.volumes import (
    logging_progress_callback,
    move_failure,
    move_off,
    read_chunks,
    size_of,
)
from zlayer_native.client.following.waits import start_failure
from zlayer_native.errors import RolloutFailed, ZLayerError
from zlayer_native.model.scalars.projects import qualify
from zlayer_native.model.views.replica import known_fields
from zlayer_native.system.files.whole_file import undone_on_error, whole_file
from zlayer_native.system.process_bound import ProcessBound
lazy from zlayer_native.client.generated.documents import FoundVolume, VolumeCopied, VolumeSummary


@public
@dataclass(frozen=True, slots=True)
class Volume:
    """A named volume, or data for one that was found on a node.

    Attributes:
        name: `SERVICE.SLOT.VOLUME`, or `VOLUME` alone for a shared one.
        project: name of its project.
        node_id: id of its node.
        node: name of that node; None if it was removed.
        state: `in_use`, `wanted`, `unused`, `missing` or `found`.
        path: its folder on the node; None if that is not known.
        size_bytes: disk space that it takes; None if that is not known.
        detail: what else there is to know; may be empty.
        shared: whether all services and jobs that name it have the same folder.
        users: names of the services and jobs that declare it.
    """

    name: str
    project: str
    node_id: int
    node: str | None
    state: str
    path: str | None
    size_bytes: int | None
    detail: str
    shared: bool = False
    users: tuple[str, ...] = ()


@public
@dataclass(frozen=True, slots=True)
class VolumeCopy:
    """The result of an export, an import or a move.

    Attributes:
        names: the volumes that were copied. A move takes all that have to be on one node.
        node_id: id of the node that has them now.
        node: name of that node.
        size_bytes: size of their archives.
    """

    names: tuple[str, ...]
    node_id: int
    node: str
    size_bytes: int


@public
@dataclass(frozen=True, slots=True)
class VolumeAdoption:
    """The result of adopting a found volume.

    Attributes:
        name: `SERVICE.SLOT.VOLUME`.
        project: name of its project.
        node: name of its node; None if it was not adopted.
        why: why it was not; otherwise empty.
    """

    name: str
    project: str
    node: str | None
    why: str


def _volume(item: VolumeSummary | FoundVolume) -> Volume:
    state = "missing" if item["state"] != "found" and item.get("is_missing") else item["state"]
    users = () if item["state"] == "found" else tuple(item.get("users", ()))
    return Volume(**known_fields(Volume, {"shared": False, **item, "state": state, "users": users}))


def _copy(done: VolumeCopied) -> VolumeCopy:
    return VolumeCopy(tuple(done["names"]), done["node_id"], done["node"], done["bytes"])


async def _check_move(backend: ClusterBackend, before: VolumeSummary, done: VolumeCopied) -> None:
    """Raise `RolloutFailed` unless the users of the moved volumes work on the new node."""

    async def watch(service: str, slot: int | None) -> str | None:
        located, (name,) = backend.everywhere().locate(qualify(done["project"], service))
        return await start_failure(located, name, slot, done["node_id"])

    if failure := await move_failure(backend.volumes, before, done, watch):
        raise RolloutFailed(failure, phase="done")


async def move_all(backend: ClusterBackend, node_id: int) -> None:
    """Move all volumes off a node; raise the first error once all have been tried."""
    errors: list[ZLayerError] = []
    moves = move_off(backend.volumes, node_id, lambda _: logging_progress_callback())
    async for before, done in moves:
        try:
            if isinstance(done, ZLayerError):
                raise done
            await _check_move(backend, before, done)
        except ZLayerError as error:
            errors.append(error)
    if errors:
        raise errors[0]


@public
class ClusterVolumes(ProcessBound):
    """The named volumes of a cluster. A node is given by its id or its name.

    An interrupted or cancelled import or move leaves either all the old data in use, or all the
    new. `on_progress` gets the bytes copied so far, and an estimate of the whole or None.

    Every method raises `NoLeader` while there is no leader, and `VolumeNotFound` for an unknown
    name. A change raises `OutcomeUnknown` when it may have been made.
    """

    def __init__(self, core: ClusterBackend) -> None:
        self._backend = core

    def _describe(self) -> str:
        return self._backend.state

    async def list(
        self, *, sizes: bool = False, all_projects: bool = False
    ) -> builtins.list[Volume]:
        """List the volumes, followed by data on the workers' disks that no volume refers to.

        With `sizes`, the workers are asked to measure each one. Without a project, or with
        `all_projects`, the list covers all projects that the caller may see.
        """
        backend = self._backend.everywhere() if all_projects else self._backend
        response = await backend.volumes.listing(sizes=sizes)
        return [*map(_volume, response["items"]), *map(_volume, response.get("found", ()))]

    async def get(self, name: str) -> Volume:
        """Return a volume, with its folder on its node and its size."""
        backend, (local_name,) = self._backend.locate(name)
        return _volume(await backend.volumes.show(local_name))

    async def export(
        self,
        name: str,
        to: str | os.PathLike[str] | BinaryIO,
        *,
        stop: bool = False,
        live: bool = False,
        on_progress: Callable[[int, int | None], None] | None = None,
    ) -> VolumeCopy:
        """Write a volume as a tar archive to an open file, or atomically to a path.

        `stop` stops the volume's replica meanwhile. `live` accepts an inconsistent copy.

        Raises:
            VolumeInUse: without `stop` or `live`, a file changed during the export. A path keeps
                its old contents, and an open file is truncated to its old size if it is seekable.
        """
        backend, (local_name,) = self._backend.locate(name)
        is_path = isinstance(to, str | os.PathLike)
        with whole_file(Path(to)) if is_path else undone_on_error(to) as file:  # type: ignore[arg-type]

            async def write(chunk: bytes) -> None:
                await asyncio.to_thread(file.write, chunk)

            report_progress = logging_progress_callback(on_progress)
            return _copy(
                await backend.volumes.export(
                    local_name, write, report_progress, stop=stop, live=live
                )
            )

    async def import_(
        self,
        name: str,
        source: str | os.PathLike[str] | BinaryIO,
        *,
        node: int | str | None = None,
        on_progress: Callable[[int, int | None], None] | None = None,
    ) -> VolumeCopy:
        """Replace a volume's data by a tar archive. Its replica restarts once that is unpacked.

        `node` is for a volume that does not exist yet, or whose node is lost.

        Raises:
            InvalidRequest: the archive is truncated or can't be used; nothing was changed.
            LimitReached: the node has no room for it; nothing was changed.
        """
        backend, (local_name,) = self._backend.locate(name)
        with contextlib.ExitStack() as stack:
            if isinstance(source, str | os.PathLike):
                source = stack.enter_context(await asyncio.to_thread(Path(source).open, "rb"))
            chunks = read_chunks(source.read)
            report_progress = logging_progress_callback(on_progress)
            volumes = backend.volumes
            return _copy(
                await volumes.import_(
                    local_name, chunks, report_progress, node=node, size=size_of(source)
                )
            )

    async def move(
        self,
        name: str,
        to: int | str | None = None,
        *,
        on_progress: Callable[[int, int | None], None] | None = None,
    ) -> VolumeCopy:
        """Move a slot's volumes to a node, or to any that suits. Its replica stops meanwhile.

        A shared volume stops all its users, and their other volumes move with it. The call returns
        once the replicas have been healthy on the new node for `update.healthy_for`.

        Raises:
            Refused: the replica could not run there, or the node has no room; nothing was changed.
            RolloutFailed: the data has moved, but a replica fails on the new node, or has not
                started there after five minutes.
        """
        backend, (local_name,) = self._backend.locate(name)
        before = await backend.volumes.show(local_name)
        done = await backend.volumes.move(local_name, logging_progress_callback(on_progress), to=to)
        await _check_move(backend, before, done)
        return _copy(done)

    async def adopt(self, name: str, node: int | str | None = None) -> VolumeAdoption:
        """Use data that was found on a node as the volume's data. It needs the scope `admin`.

        Raises:
            Refused: several nodes have such data, or the volume has its own.
        """
        backend, (local_name,) = self._backend.locate(name)
        done = await backend.volumes.adopt(local_name, node)
        return VolumeAdoption(done["name"], done["project"], done["node"], "")

    async def adopt_all(self) -> tuple[VolumeAdoption, ...]:
        """Adopt the found volumes of all projects, except ambiguous ones, which need `adopt`."""
        done = await self._backend.volumes.adopt_all()
        adopted = (VolumeAdoption(v["name"], v["project"], v["node"], "") for v in done["adopted"])
        skipped = (VolumeAdoption(v["name"], v["project"], None, v["why"]) for v in done["skipped"])
        return (*adopted, *skipped)

    async def remove(
        self, name: str, *, force: bool = False, node: int | str | None = None
    ) -> None:
        """Delete a volume and its data, or with `node` only the data that was found there.

        `force` also removes one whose node can't be reached, or whose slot then starts empty.

        Raises:
            VolumeInUse: a replica has it, or waits for it.
        """
        backend, (local_name,) = self._backend.locate(name)
        await backend.volumes.remove(local_name, force=force, node=node)
