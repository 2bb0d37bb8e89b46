"""Named volumes over HTTP: requests, and the WebSockets that carry their data."""

# ruff: noqa: D102 - see VolumeBackend

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from zlayer_native.client.following.volumes import Tell, Write
from zlayer_native.client.http.backend import HttpBackend, query_of
from zlayer_native.client.http.paths import VOLUME_ADOPTION, VOLUME_CHECKS, VOLUMES, volume_path
from zlayer_native.errors import ApiError, OutcomeUnknown, Unreachable
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import start

if TYPE_CHECKING:
    from zlayer_native.model.workload.workload import Workload

#: The keys that decide where a service or job can run, and as which account.
_PLACING = {"name", "replicas", "volumes", "select", "os", "arch", "place", "resources", "ports"}
_PLACING |= {"user", "image", "image_digests", "sandbox", "network"}


class HttpVolumes:
    """A `VolumeBackend`."""

    def __init__(self, backend: HttpBackend) -> None:
        self._backend = backend

    async def listing(self, *, sizes: bool) -> Any:
        return await self._backend.call(self._backend.api.get, VOLUMES, query_of({"sizes": sizes}))

    async def show(self, name: str) -> Any:
        return await self._backend.call(self._backend.api.get, volume_path(name))

    async def on_node(self, node_id: int) -> Any:
        return (await self._backend.get(VOLUMES, node=node_id))["items"]

    async def remove(self, name: str, *, force: bool, node: int | str | None) -> Any:
        query = query_of({"force": force, "node": node})
        return await self._backend.call(self._backend.api.delete, volume_path(name), query)

    async def adopt(self, name: str, node: int | str | None) -> Any:
        body = {} if node is None else {"node": str(node)}
        return await self._backend.call(self._backend.api.post, f"{volume_path(name)}/adopt", body)

    async def adopt_all(self) -> Any:
        return await self._backend.call(self._backend.api.post, VOLUME_ADOPTION, {})

    async def announce(self, users: Sequence[Workload]) -> None:
        declarations = [
            one.model_dump(mode="json", include=_PLACING, exclude_unset=True)
            | {"kind": one.kind, "exec": ["true"]}
            for one in users
        ]
        body = {"declarations": declarations}
        await self._backend.call(self._backend.api.post, VOLUME_CHECKS, body)

    async def export(self, name: str, write: Write, tell: Tell, *, stop: bool) -> Any:
        with self._backend.errors(), await self._open(name, "export", {"stop": stop}) as stream:
            return await _result(stream, tell, write)

    async def import_(
        self,
        name: str,
        chunks: AsyncIterator[bytes],
        tell: Tell,
        *,
        node: int | str | None,
        size: int | None,
    ) -> Any:
        import asyncio

        async def send(stream: Stream) -> None:
            async for chunk in chunks:
                for at in range(0, len(chunk), CHUNK_BYTES):
                    await stream.send({"fd": 0}, chunk[at : at + CHUNK_BYTES])
            await stream.send({"eof": True})

        query = {"node": node, "size": size}
        with self._backend.errors(), await self._open(name, "import", query) as stream:
            tasks = sending, reading = start(send(stream)), start(_change(name, stream, tell))
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                # If the server has ended the stream, its last message says why.
                if sending.done() and not isinstance(sending.exception(), Unreachable):
                    sending.result()
                return await reading
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)

    async def move(
        self, name: str, tell: Tell, *, to: int | str | None, project: str | None = None
    ) -> Any:
        query = {"to": to, "project": project}
        with self._backend.errors(), await self._open(name, "move", query) as stream:
            return await _change(name, stream, tell)

    async def _open(self, name: str, verb: str, query: Mapping[str, Any]) -> Stream:
        try:
            return await self._backend.open_socket(f"{volume_path(name)}/{verb}", query)
        except ApiError as error:
            if error.code not in ("not_found", "older_server"):
                raise
            why = f"the server is older than 0.3.0, and can't {verb} a volume: upgrade it"
            raise ApiError(why, code="older_server") from None


async def _result(stream: Stream, tell: Tell, write: Write | None = None) -> Any:
    while "result" not in (frame := await stream.receive())[0]:
        await (write(frame[1]) if write and "fd" in frame[0] else tell(frame[0]))
    return frame[0]["result"]


async def _change(name: str, stream: Stream, tell: Tell) -> Any:
    try:
        return await _result(stream, tell)
    except Unreachable as error:
        raise OutcomeUnknown(
            f"{error}; volume {name} has either all its old data or all the new:"
            " see `zlayerd volume ls`, or run this again"
        ) from None
