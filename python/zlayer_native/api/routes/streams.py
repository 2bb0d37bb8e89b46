"""Handlers of the WebSockets: output, watches, and streams to workers."""

import asyncio
from collections.abc import AsyncGenerator
from functools import partial
from typing import Annotated, Any, cast

from pydantic import Field
from starlette.routing import WebSocketRoute

from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.operations.feeds import services_of_core, watch_core_events
from zlayer_native.api.operations.opening import VOLUMES_KIND, open_stream
from zlayer_native.api.operations.output import run_parts, service_parts
from zlayer_native.api.routes.jobs import JobLogsParameters, job_name
from zlayer_native.api.routes.service_logs import LogsParameters
from zlayer_native.api.routes.services import service_name
from zlayer_native.api.routes.volumes import Volumes
from zlayer_native.api.security import access, accounts, actor, needed_grants
from zlayer_native.api.security.auth import Scope
from zlayer_native.api.sockets import Socket, Sockets
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.coordination import watch_numbers
from zlayer_native.model.output.run_part import Position
from zlayer_native.model.output.service_reader import TAIL_MAX
from zlayer_native.model.scalars.projects import qualify
from zlayer_native.system.supervision import first_of

#: Seconds between a watch's checks that this server can still reach a leader.
_LEADER_SECS = 15.0
#: Kinds of streams that give access only to the replica that they are opened for.
_REPLICA_STREAMS = ("exec", "attach", "cp", "port-forward")


class _TailParameters(parsing.Parameters):
    tail: Annotated[int | None, fields.Whole(0, TAIL_MAX)] = None


class _ServiceOutput(LogsParameters, _TailParameters):
    pass


class _RunOutput(JobLogsParameters, _TailParameters):
    raw: fields.Switch = False
    hold: fields.Switch = False


class _ServiceWatchParameters(parsing.Parameters):
    name: list[str] = Field(default_factory=list)


class _RevisionParameters(parsing.Parameters):
    after: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0


class _ValueWatchParameters(_RevisionParameters):
    prefix: str = ""
    mark: Annotated[int, fields.Whole(0, 2**64 - 1)] = 0


class _WorkerStreamParameters(parsing.Parameters):
    node: Annotated[int, fields.Whole(1, fields.ID_MAX)]
    replica: Annotated[
        str, Field(pattern=r"^[!-~]{0,200}$"), fields.Expected("NAME.SLOT.FENCE")
    ] = ""


class Streams(Handlers):
    """Handlers of WebSockets."""

    def routes(self) -> list[WebSocketRoute]:
        """Return the routes."""
        route = partial(Sockets(self._options.stopping).route, reach=access.Reach.PROJECT)
        base, volumes = "/api/v1", Volumes(self._core, self._options)
        volume = f"{base}/volumes/{{volume}}"
        return [
            route(f"{base}/services/{{name}}/logs", Scope.READ, self._service_output),
            route(f"{base}/jobs/{{name}}/logs", Scope.READ, self._run_output),
            route(f"{base}/services", Scope.READ, self._services, needed_grants.read_services),
            route(f"{base}/cluster/events", Scope.READ, self._events),
            route(f"{base}/values", Scope.OPERATE, self._values, needed_grants.read_values),
            route(f"{base}/streams/{{kind}}", Scope.OPERATE, self._stream),
            route(f"{volume}/export", Scope.OPERATE, volumes.stream_export),
            route(f"{volume}/import", Scope.OPERATE, volumes.stream_import),
            route(f"{volume}/move", Scope.OPERATE, volumes.stream_move),
        ]

    async def _service_output(self, socket: Socket, query: _ServiceOutput) -> None:
        which = query.model_dump(exclude={"node_id"})
        await socket.send_all(
            service_parts(access.core(socket.request), service_name(socket.request), **which)
        )

    async def _run_output(self, socket: Socket, query: _RunOutput) -> None:
        if query.hold:
            access.check_allowed(socket.request, Scope.OPERATE, None)
        position = cast("Position", query.model_dump(exclude_none=True))
        await socket.send_all(
            run_parts(access.core(socket.request), job_name(socket.request), position)
        )

    async def _services(self, socket: Socket, query: _ServiceWatchParameters) -> None:
        await self._watch(socket, services_of_core(access.core(socket.request), query.name))

    async def _events(self, socket: Socket, query: _RevisionParameters) -> None:
        await self._watch(socket, watch_core_events(access.core(socket.request), query.after))

    async def _values(self, socket: Socket, query: _ValueWatchParameters) -> None:
        async def parts() -> AsyncGenerator[Any]:
            watch = next(watch_numbers)
            try:
                while True:
                    yield await self._core.next_values(watch, query.prefix, query.after, query.mark)
            finally:
                self._core.close_watch(watch)

        await self._watch(socket, parts())

    async def _watch(self, socket: Socket, parts: AsyncGenerator[Any]) -> None:
        """Send a watch's updates. End if no leader is reachable, so silence means no changes."""

        async def check_leader() -> None:
            while True:
                await asyncio.sleep(_LEADER_SECS)
                await self._core.read_barrier()

        await self._core.read_barrier()
        await socket.accept()
        await first_of(socket.send_all(parts), check_leader())

    async def _stream(self, socket: Socket, query: _WorkerStreamParameters) -> None:
        socket.request.scope["method"] = "CONNECT"  # Audited as a write.
        kind, caller = socket.request.path_params["kind"], actor.name(socket.request)
        if kind == VOLUMES_KIND:
            raise InvalidRequest(
                "this kind is not for callers: use /api/v1/volumes", code="invalid"
            )
        if not (query.replica and kind in _REPLICA_STREAMS):
            access.check_whole_cluster(socket.request)
        replica = query.replica and qualify(access.project(socket.request), query.replica)
        lanes = await accounts.check_entry(socket.request, query.replica) if replica else None
        with await open_stream(self._core, query.node, kind, caller, replica, lanes) as stream:
            await socket.relay(stream)
