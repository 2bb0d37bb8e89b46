"""Handlers of `/api/v1/volumes`. docs/protocol.md describes the frames of the WebSockets."""

import functools
from collections.abc import AsyncIterator, Coroutine, Mapping
from typing import Annotated, Any, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.messages.workloads import read_workload
from zlayer_native.api.operations.volume_adoption import VolumeAdopted, VolumesAdopted
from zlayer_native.api.operations.volume_transfers import VolumeCopied
from zlayer_native.api.operations.volumes import (
    VolumeOperations,
    VolumeRemoved,
    VolumesAnswer,
    VolumeSummary,
)
from zlayer_native.api.security import access, accounts, actor
from zlayer_native.api.sockets import Socket
from zlayer_native.model.jobs.declaration import Job
from zlayer_native.model.services.declaration import Service
from zlayer_native.system.supervision import first_of

_Node = Annotated[
    str | None, Field(pattern=r"^[!-~]{1,253}$"), fields.Expected("the id or the name of a node")
]


class VolumesParameters(parsing.Parameters):
    """Query parameters for listing volumes."""

    #: Ask the workers for paths and sizes, for up to 15 seconds.
    sizes: fields.Switch = False
    #: Only those on the node with this id, of all projects that the token may see.
    node: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None


class VolumeRemoval(parsing.Parameters):
    """How to remove a volume."""

    #: Remove it even if its node can't be reached, or its slot would then start without the data.
    force: fields.Switch = False
    #: Delete only the data that was found on the node with this id or name.
    node: _Node = None


class VolumeAdoption(parsing.Body):
    """Which data to adopt."""

    #: Id or name of the node that has it; needed if several have.
    node: _Node = None


class VolumeMove(parsing.Body):
    """Where to move a volume."""

    #: Id or name of the node; by default, any that can run the slot's replica.
    to: _Node = None


class VolumeUsers(parsing.Body):
    """Services and jobs that are about to be applied together."""

    #: Each in the form of its file, with `name`, and for a job with `kind`; at most 200.
    declarations: Annotated[list[dict[str, Any]], Field(max_length=200)]


class VolumeUsersChecked(TypedDict):
    """The services and jobs that can share their volumes."""

    names: list[str]


class _Export(parsing.Parameters):
    stop: fields.Switch = False
    live: fields.Switch = False


class _Import(parsing.Parameters):
    node: _Node = None
    size: Annotated[int | None, fields.Whole(0, 2**63 - 1)] = None


class _Move(parsing.Parameters):
    to: _Node = None


class Volumes(Handlers):
    """Handlers of named volumes."""

    async def index(self, request: Request, query: VolumesParameters) -> Json[VolumesAnswer]:
        """List named volumes, and other data that was found on the workers' disks.

        Without a project, it lists all that the token may see.
        """
        if query.node is None:
            return Json(await self._operations(request).listing(sizes=query.sizes))
        operations = VolumeOperations(self._core, "", access.token(request).project)
        listed = await operations.listing(sizes=False)
        items = [volume for volume in listed["items"] if volume["node_id"] == query.node]
        found = [volume for volume in listed["found"] if volume["node_id"] == query.node]
        if query.sizes:
            await operations.measure([*items, *found])
        return Json({"items": items, "found": found})

    async def show(self, request: Request) -> Json[VolumeSummary]:
        """Get a volume, named `SERVICE.SLOT.VOLUME` or if shared `VOLUME`, with path and size."""
        return Json(await self._operations(request).show(request.path_params["volume"]))

    async def remove(self, request: Request, query: VolumeRemoval) -> Json[VolumeRemoved]:
        """Delete a volume and its data. Fails with `volume_in_use` while a replica has it."""
        name, operations = request.path_params["volume"], self._operations(request)
        await accounts.check_volume(request, name)
        return Json(await operations.remove(name, force=query.force, node=query.node))

    async def check(self, request: Request, body: VolumeUsers) -> Json[VolumeUsersChecked]:
        """Check that services and jobs can be on one node with the shared volumes that they name.

        For ten minutes, a new volume then goes to a node that suits them all. Nothing is stored.
        """
        users = [
            read_workload(
                Job if document.get("kind") == "job" else Service,
                str(document.get("name")),
                document,
            )
            for document in body.declarations
        ]
        await self._operations(request).announce(users)
        return Json({"names": [user.name for user in users]})

    async def adopt(self, request: Request, body: VolumeAdoption) -> Json[VolumeAdopted]:
        """Make a volume use data that was found on a node's disk. Project tokens are refused."""
        access.check_whole_cluster(request)
        return Json(await self._operations(request).adopt(request.path_params["volume"], body.node))

    async def adopt_all(self, request: Request) -> Json[VolumesAdopted]:
        """Adopt unreferenced volume data in all projects, and list the volumes that are skipped."""
        return Json(await self._operations(request).adopt_all())

    async def move(self, request: Request, body: VolumeMove) -> Json[VolumeCopied]:
        """Move a slot's volumes to another node, and answer when that is done.

        A WebSocket at the same path reports the progress. The WebSockets at the sibling paths
        `export` and `import` transfer a volume's archive.
        """

        async def ignore(_: Mapping[str, Any]) -> None:
            pass

        name = request.path_params["volume"]
        await (check := functools.partial(accounts.check_volume, request))(name)
        return Json(await self._operations(request).move(name, ignore, to=body.to, check=check))

    async def stream_export(self, socket: Socket, query: _Export) -> None:
        """Send a volume's archive."""

        async def write(chunk: bytes) -> None:
            await socket.send_frame({"fd": 1}, chunk)

        await accounts.check_volume(socket.request, socket.request.path_params["volume"])
        name, operations = await self._accept(socket)
        export = operations.export(name, write, socket.send_frame, stop=query.stop, live=query.live)
        await _respond(socket, export)

    async def stream_import(self, socket: Socket, query: _Import) -> None:
        """Import an archive as a volume's data. After the upload, the caller may disconnect."""

        async def chunks() -> AsyncIterator[bytes]:
            while "eof" not in (frame := await socket.receive_frame())[0]:
                yield frame[1]

        await accounts.check_volume(socket.request, socket.request.path_params["volume"])
        name, operations = await self._accept(socket)
        tell = socket.send_frame
        result = await operations.import_(name, chunks(), tell, node=query.node, size=query.size)
        await socket.send_frame({"result": result})
        await socket.until_gone()

    async def stream_move(self, socket: Socket, query: _Move) -> None:
        """Move a slot's volumes. The move is cancelled if the caller disconnects."""
        await accounts.check_volume(socket.request, socket.request.path_params["volume"])
        name, operations = await self._accept(socket)
        check = functools.partial(accounts.check_volume, socket.request)
        await _respond(socket, operations.move(name, socket.send_frame, to=query.to, check=check))

    async def _accept(self, socket: Socket) -> tuple[str, VolumeOperations]:
        socket.request.scope["method"] = "CONNECT"  # Audited as a write.
        await socket.accept()
        return socket.request.path_params["volume"], self._operations(socket.request)

    def _operations(self, request: Request) -> VolumeOperations:
        return VolumeOperations(self._core, actor.name(request), access.explicit_project(request))


async def _respond(socket: Socket, work: Coroutine[Any, Any, VolumeCopied]) -> None:
    """Send the result of `work` unless the caller disconnects. The caller closes first."""

    async def send_result() -> None:
        await socket.send_frame({"result": await work})

    await first_of(send_result(), socket.until_gone())
    await socket.until_gone()
