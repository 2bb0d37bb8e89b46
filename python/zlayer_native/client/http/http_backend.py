"""The reads and WebSockets of the HTTP backend. `RemoteBackend` adds the writes."""

import asyncio
import contextlib
import copy
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import (
    Any,
    BinaryIO,
    Concatenate,
    Self,
    TypedDict,
    cast,
)

from zlayer_native.client.following.read_backend import RETRY_SECS, Kind, is_transient
from zlayer_native.client.generated.paths import (
    SERVICES,
    artifact_path,
    job_logs_path,
    service_logs_path,
)
from zlayer_native.client.http.client import Api
from zlayer_native.client.http.connection import TIMEOUT_SECS
from zlayer_native.client.request_parts import Query, query_of
from zlayer_native.errors import ApiError, Unreachable
from zlayer_native.model.jobs import runs
from zlayer_native.system.threads import in_thread
lazy from zlayer_native.client.generated.documents import Node, Output, RunOutput
lazy from zlayer_native.client.http.socket import Socket

#: Seconds between two reads of a service's output where there is no WebSocket.
POLL_SECS = 0.5
#: The OpenAPI document can't describe routes that are only WebSockets.
_STREAMS = "/api/v1/streams"
#: Parameters of logs that only the WebSocket accepts.
_SOCKET_PARAMETERS = ("tail", "raw", "hold")


class _Position(TypedDict, total=False):
    """The parameters of a request for output that change from one part to the next."""

    cursors: str
    run: int | None
    after_revision: int
    wait_ms: int | None


class HttpBackend:
    """A `Backend` over HTTP. `note` is called when the servers stop responding or recover."""

    least_secs = 1.0

    def __init__(self, api: Api, note: Callable[[str], None] = lambda _: None) -> None:
        self.api, self._note = api, note

    def note(self, text: str) -> None:  # noqa: D102 - see Backend
        self._note(text)

    def check(self) -> None:
        """Raise if the backend can no longer be used. Subclasses override this."""

    def errors(self) -> contextlib.AbstractContextManager[None]:
        """Return the context manager around each request; a subclass may translate errors in it."""
        return contextlib.nullcontext()

    async def call[**P, T](
        self, request: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Run a blocking request in a thread."""
        with self.errors():
            return await in_thread(lambda: request(*args, **kwargs))

    async def send[**P, T](
        self, operation: Callable[Concatenate[Api, P], T], /, *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Call a method of `Api`, such as `Api.jobs_trigger`, with the connection's timeout."""
        return await self.call(operation, self.api, *args, **kwargs)

    async def read[**P, T](
        self, operation: Callable[Concatenate[Api, P], T], /, *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """Like `send`, with the shorter timeout of a read."""
        return await self.call(operation, self.api.within(TIMEOUT_SECS), *args, **kwargs)

    async def show(self, kind: Kind, name: str, **query: Any) -> Any:  # noqa: D102 - see Backend
        if kind == "jobs":
            return await self.read(Api.jobs_show, name, **query)
        return await self.read(Api.services_show, name, **query)

    async def listing(  # noqa: D102 - see Backend
        self, kind: Kind, after: str, limit: int, *, all_projects: bool = False
    ) -> Sequence[Any]:
        read = self.across(all_projects).read
        query: dict[str, Any] = {"after": after, "limit": limit, "all_projects": all_projects}
        if kind == "jobs":
            return (await read(Api.jobs_index, **query))["items"]
        return (await read(Api.services_index, **query))["items"]

    def across(self, all_projects: bool) -> Self:
        """Return the backend for a list of all projects, or of the chosen project."""
        return self.everywhere() if all_projects else self

    def everywhere(self) -> Self:
        """Return a backend for one call, whose requests name no project."""
        self.check()
        unscoped = copy.copy(self)
        unscoped.api = self.api.everywhere()
        return unscoped

    async def node(self, node_id: int) -> Node:  # noqa: D102 - see Backend
        return await self.everywhere().read(
            Api.nodes_show, int(node_id), consistency="linearizable"
        )

    async def download(self, sha256: str, file: BinaryIO) -> None:  # noqa: D102 - see Backend
        await self.call(self.api.copy, artifact_path(sha256), file.write)

    async def note_fetched(self, name: str, run: int) -> None:  # noqa: D102 - see Backend
        await self.send(Api.jobs_fetched, name, {"run": run})

    async def open_stream(self, node_id: int, kind: str, replica: str) -> Socket:  # noqa: D102 - see Backend
        with self.errors():
            return await self._open(f"{_STREAMS}/{kind}", {"node": node_id, "replica": replica})

    async def open_socket(self, path: str, query: Mapping[str, Any]) -> Socket:
        """Open a WebSocket."""
        return await self._open(path, query)

    async def output(self, kind: Kind, name: str, query: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield chunks of output from a WebSocket, or by polling if none can be opened."""
        with self.errors():
            path = job_logs_path(name) if kind == "jobs" else service_logs_path(name)
            parameters = cast("_Position", dict(query))
            while True:
                try:
                    socket = await self._open(path, parameters)
                    break
                except ApiError as error:
                    if error.status == 0 and not error.code:
                        raise  # No server takes a connection.
                    is_lasting = not is_transient(error)
                # An HTTP request also fails over to a server with a leader, and reports errors.
                while True:
                    yield (part := await self._poll(kind, name, parameters))
                    if not is_lasting:
                        break
                    if kind == "services":
                        if not part["items"]:
                            await asyncio.sleep(POLL_SECS)
                    elif not (job_part := cast("RunOutput", part))["more"]:
                        await asyncio.sleep(runs.pause(job_part["run"]))
            with socket:
                while True:
                    yield await socket.receive_part()
                    self.check()

    async def _poll(self, kind: Kind, name: str, parameters: _Position) -> Output | RunOutput:
        """Request the next part of the output, and advance `parameters` past it."""
        query: dict[str, Any] = {
            key: value for key, value in parameters.items() if key not in _SOCKET_PARAMETERS
        }
        if kind == "services":
            output = await self.read(Api.service_logs_show, name, **query)
            parameters["cursors"] = output["cursors"]
            return output
        part = await self.read(Api.jobs_logs, name, **query)
        parameters["cursors"] = part["cursors"]
        if "revision" in part:
            parameters |= {
                "after_revision": part["revision"],
                "run": part["run"]["run"] if part["run"] else None,
            }
            wait_ms = parameters.get("wait_ms")
            parameters["wait_ms"] = wait_ms and min(wait_ms, 1000)
        return part

    def service_news(self, names: Sequence[str]) -> AsyncGenerator[Any]:  # noqa: D102
        return self.watch(SERVICES, {"name": [*names]})

    async def watch(self, path: str, position: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield the messages of a watch, reconnecting as needed.

        The first message of each connection has the key `reopened`.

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
                    if not is_transient(error):
                        raise
                    await asyncio.sleep(RETRY_SECS)

    async def _open(self, path: str, query: Mapping[str, Any]) -> Socket:
        self.check()
        with contextlib.suppress(OSError):
            await (socket := self._socket(path, query_of(query))).connect()
            return socket
        # An HTTP request fails over to a server that responds, or raises a helpful error.
        await in_thread(self.api.is_ready)
        try:
            await (socket := self._socket(path, query_of(query))).connect()
            return socket
        except OSError as error:
            message = f"can't open a WebSocket to {self.api.url}: {error or 'no answer'}"
            raise Unreachable(message, code="stream_broken") from None

    def _socket(self, path: str, query: Query) -> Socket:
        return Socket(self.api, path, query)
