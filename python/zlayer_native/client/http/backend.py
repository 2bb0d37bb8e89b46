"""The requests and WebSockets of the backend over HTTP; `RemoteBackend` has the changes."""

from __future__ import annotations

import asyncio
import contextlib
import copy
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, BinaryIO, Self, TypeVar

from zlayer_native.client.following.backend import RETRY_SECS, Document, Kind, is_passing
from zlayer_native.client.http.client import Api, Query
from zlayer_native.client.http.connection import TIMEOUT_SECS
from zlayer_native.client.http.paths import ARTIFACTS, NODES, SERVICES, workload_path
from zlayer_native.errors import ApiError, Unreachable
from zlayer_native.model.jobs import runs
from zlayer_native.system.threads import in_thread

if TYPE_CHECKING:
    from zlayer_native.client.http.socket import Socket

#: Seconds between two reads of a service's output where there is no WebSocket.
POLL_SECS = 0.5

_T = TypeVar("_T")


def query_of(values: Mapping[str, Any]) -> Query:
    """Return the parameters that are set. An older server refuses those that it does not know."""
    given = ((key, value) for key, value in values.items() if value not in (None, ""))
    return {key: "true" if value is True else value for key, value in given if value is not False}


class HttpBackend:
    """A `Backend`; `note` is told when the servers are away, and back."""

    least_secs = 1.0

    def __init__(self, api: Api, note: Callable[[str], None] = lambda _: None) -> None:
        self.api, self._note = api, note

    def note(self, text: str) -> None:  # noqa: D102 - see Backend
        self._note(text)

    def check(self) -> None:
        """Raise if this may not be used any more; for a subclass."""

    def errors(self) -> contextlib.AbstractContextManager[None]:
        """Return the context of every request, in which a subclass may translate errors."""
        return contextlib.nullcontext()

    async def call(self, request: Callable[..., _T], *arguments: Any, **options: Any) -> _T:
        """Make a request."""
        with self.errors():
            return await in_thread(lambda: request(*arguments, **options))

    async def get(self, path: str, **query: Any) -> Document:
        """Get a document. The API's own timeout may be that of a change, which is long."""
        return await self.call(self.api.get, path, query_of(query), within=TIMEOUT_SECS)

    async def show(self, kind: Kind, name: str, **query: Any) -> Document:  # noqa: D102
        with self.errors():
            return await self.get(workload_path(kind, name), **query)

    async def listing(  # noqa: D102 - see Backend
        self, kind: Kind, after: str, limit: int, *, all_projects: bool = False
    ) -> Sequence[Document]:
        return await self.items(f"/api/v1/{kind}", all_projects, after=after, limit=limit)

    async def items(self, path: str, all_projects: bool, **query: Any) -> Sequence[Document]:
        """Get the items of a list that covers `default` unless told more."""
        backend = self.everywhere() if all_projects else self
        return [*(await backend.get(path, all_projects=all_projects, **query))["items"]]

    def everywhere(self) -> Self:
        """Return a backend for one call, whose requests name no project."""
        self.check()
        whole = copy.copy(self)
        whole.api = self.api.everywhere()
        return whole

    async def node(self, node_id: int) -> Document:  # noqa: D102 - see Backend
        return await self.everywhere().get(f"{NODES}/{int(node_id)}", consistency="linearizable")

    async def download(self, sha256: str, file: BinaryIO) -> None:  # noqa: D102 - see Backend
        await self.call(self.api.copy, f"{ARTIFACTS}/{sha256}", file.write)

    async def note_fetched(self, name: str, run: int) -> None:  # noqa: D102 - see Backend
        await self.call(self.api.post, f"{workload_path('jobs', name)}/fetched", {"run": run})

    async def open_stream(self, node_id: int, kind: str, replica: str) -> Socket:  # noqa: D102 - see Backend
        with self.errors():
            return await self._open(
                f"/api/v1/streams/{kind}", {"node": node_id, "replica": replica}
            )

    async def open_socket(self, path: str, query: Mapping[str, Any]) -> Socket:
        """Open a WebSocket."""
        return await self._open(path, query)

    async def output(self, kind: Kind, name: str, query: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield the parts from a WebSocket, or else by polling."""
        with self.errors():
            path, asked = f"{workload_path(kind, name)}/logs", dict(query)
            while True:
                try:
                    socket = await self._open(path, asked)
                    break
                except ApiError as error:
                    if error.status == 0 and not error.code:
                        raise  # No server takes a connection.
                    is_lasting = not is_passing(error)
                # A plain request also finds a server with a leader, and tells what is wrong.
                while True:
                    yield (part := await self._poll(path, asked))
                    if not is_lasting:
                        break
                    if kind == "jobs" and not part["more"]:
                        await asyncio.sleep(runs.pause(part["run"]))
                    elif kind == "services" and not part["items"]:
                        await asyncio.sleep(POLL_SECS)
            with socket:
                while True:
                    yield await socket.receive_part()
                    self.check()

    async def _poll(self, path: str, asked: Document) -> Document:
        """Get a part, and move `asked` past it."""
        part = await self.get(path, **{**asked, "tail": None, "raw": None, "hold": None})
        asked["cursors"] = part["cursors"]
        if "revision" in part:
            asked |= {"after_revision": part["revision"], "run": part["run"] and part["run"]["run"]}
            asked["wait_ms"] = asked.get("wait_ms") and min(asked["wait_ms"], 1000)
        return part

    def service_news(self, names: Sequence[str]) -> AsyncGenerator[Any]:  # noqa: D102
        return self.watch(SERVICES, {"name": [*names]})

    async def watch(self, path: str, position: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield the parts of a watch, over any break. The first after one is marked `reopened`.

        Args:
            path: of the WebSocket.
            position: its parameters, which the caller keeps up to date.
        """
        with self.errors():
            while True:
                try:
                    with await self._open(path, position) as socket:
                        yield {**await socket.receive_part(), "reopened": True}
                        while True:
                            yield await socket.receive_part()
                            self.check()
                except ApiError as error:
                    if not is_passing(error):
                        raise
                    await asyncio.sleep(RETRY_SECS)

    async def _open(self, path: str, query: Mapping[str, Any]) -> Socket:
        self.check()
        with contextlib.suppress(OSError):
            await (socket := self._socket(path, query_of(query))).connect()
            return socket
        # A request goes on to a server that answers, or says why none does.
        await in_thread(self.api.is_ready)
        try:
            await (socket := self._socket(path, query_of(query))).connect()
            return socket
        except OSError as error:
            why = f"can't open a WebSocket to {self.api.url}: {error or 'no answer'}"
            raise Unreachable(why, code="stream_broken") from None

    def _socket(self, path: str, query: Query) -> Socket:
        from zlayer_native.client.http.socket import Socket  # Most verbs open none.

        return Socket(self.api, path, query)
