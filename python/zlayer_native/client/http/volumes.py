"""Named volumes over HTTP: requests, and the WebSockets that carry their data."""

# ruff: noqa: D102 - see VolumeBackend

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast
lazy import asyncio

from zlayer_native.client.following.volumes import Tell, TransferProgress, Write
from zlayer_native.client.generated.paths import volume_path
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.http_backend import HttpBackend
from zlayer_native.errors import InvalidRequest, OutcomeUnknown, Unreachable
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import start
lazy from zlayer_native.client.generated.documents import (
    VolumeAdopted,
    VolumeAdoption,
    VolumeCopied,
    VolumeRemoved,
    VolumesAdopted,
    VolumesAnswer,
    VolumeSummary,
)
lazy from zlayer_native.model.workload.workload import Workload

if TYPE_CHECKING:

    class _Frame(TransferProgress, total=False):
        """The head of a frame from the server. The last one has the result."""

        result: VolumeCopied


#: The declaration's keys that decide on which nodes it can run, and as which account.
_PLACING = {"name", "replicas", "volumes", "select", "os", "arch", "place", "resources", "ports"}
_PLACING |= {"user", "image", "image_digests", "sandbox", "network"}


class HttpVolumes:
    """A `VolumeBackend`."""

    def __init__(self, backend: HttpBackend) -> None:
        self._backend = backend

    async def listing(self, *, sizes: bool) -> VolumesAnswer:
        return await self._backend.send(Api.volumes_index, sizes=sizes)

    async def show(self, name: str) -> VolumeSummary:
        return await self._backend.send(Api.volumes_show, name)

    async def on_node(self, node_id: int) -> list[VolumeSummary]:
        return (await self._backend.read(Api.volumes_index, node=node_id))["items"]

    async def remove(self, name: str, *, force: bool, node: int | str | None) -> VolumeRemoved:
        # An empty `node` would be omitted from the request, which would then delete the volume
        # itself.
        if node == "":
            raise InvalidRequest("node: expected the id or name of a node", code="invalid")
        node = None if node is None else str(node)
        return await self._backend.send(Api.volumes_remove, name, force=force, node=node)

    async def adopt(self, name: str, node: int | str | None) -> VolumeAdopted:
        body: VolumeAdoption = {} if node is None else {"node": str(node)}
        return await self._backend.send(Api.volumes_adopt, name, body)

    async def adopt_all(self) -> VolumesAdopted:
        return await self._backend.send(Api.volumes_adopt_all)

    async def announce(self, users: Sequence[Workload]) -> None:
        declarations = [
            user.model_dump(mode="json", include=_PLACING, exclude_unset=True)
            | {"kind": user.kind, "exec": ["true"]}
            for user in users
        ]
        await self._backend.send(Api.volumes_check, {"declarations": declarations})

    async def export(
        self, name: str, write: Write, report_progress: Tell, *, stop: bool, live: bool
    ) -> VolumeCopied:
        # A server that can't detect changes refuses the parameter `live`, also if it is false.
        query = {"stop": stop, "live": None if stop and not live else str(live).lower()}
        with self._backend.errors(), await self._open(name, "export", query) as stream:
            return await _result(stream, report_progress, write)

    async def import_(
        self,
        name: str,
        chunks: AsyncIterator[bytes],
        report_progress: Tell,
        *,
        node: int | str | None,
        size: int | None,
    ) -> VolumeCopied:
        async def send(stream: Stream) -> None:
            async for chunk in chunks:
                for at in range(0, len(chunk), CHUNK_BYTES):
                    await stream.send({"fd": 0}, chunk[at : at + CHUNK_BYTES])
            await stream.send({"eof": True})

        query = {"node": node, "size": size}
        with self._backend.errors(), await self._open(name, "import", query) as stream:
            tasks = sending, reading = (
                start(send(stream)),
                start(_change(name, stream, report_progress)),
            )
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                # If the server closed the stream, its last message gives the reason.
                if sending.done() and not isinstance(sending.exception(), Unreachable):
                    sending.result()
                return await reading
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)

    async def move(
        self, name: str, report_progress: Tell, *, to: int | str | None, project: str | None = None
    ) -> VolumeCopied:
        query = {"to": to, "project": project}
        with self._backend.errors(), await self._open(name, "move", query) as stream:
            return await _change(name, stream, report_progress)

    async def _open(self, name: str, verb: str, query: Mapping[str, Any]) -> Stream:
        return await self._backend.open_socket(f"{volume_path(name)}/{verb}", query)


async def _result(
    stream: Stream, report_progress: Tell, write: Write | None = None
) -> VolumeCopied:
    while True:
        head, data = cast("tuple[_Frame, bytes]", await stream.receive())
        if "result" in head:
            return head["result"]
        if write and "fd" in head:
            await write(data)
        else:
            await report_progress(head)


async def _change(name: str, stream: Stream, report_progress: Tell) -> VolumeCopied:
    try:
        return await _result(stream, report_progress)
    except Unreachable as error:
        raise OutcomeUnknown(
            f"{error}; volume {name} has either all its old data or all the new:"
            " see `zlayerd volume ls`, or run this again"
        ) from None
