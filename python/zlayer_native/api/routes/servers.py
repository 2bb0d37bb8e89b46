"""Handlers of `/api/v1/raft`: members, leadership and backups. Any server accepts them."""

import asyncio
import secrets
from pathlib import Path
from typing import Annotated, NotRequired, TypedDict, cast

from starlette.requests import Request
from starlette.responses import FileResponse
from starlette.types import Receive, Scope, Send

from zlayer_native._bridge.documents import parse
from zlayer_native.api.handlers import Handlers
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Created, Json
from zlayer_native.api.messages.consistency import Consistency, stale_if, wait_until_fresh
from zlayer_native.api.operations.backup_scratch import BACKUP_PREFIX
from zlayer_native.api.security import actor
from zlayer_native.errors import NoLeader, OutcomeUnknown, ZLayerError
from zlayer_native.model.generated import admin
from zlayer_native.model.generated.server_options import MemberOptions
from zlayer_native.model.generated.views import FeatureLevel
from zlayer_native.model.validation.fields import SERVER_ID_MAX
from zlayer_native.system.supervision import start


class NewServer(parsing.Body):
    """A server to add."""

    id: Annotated[int, fields.Whole(1, SERVER_ID_MAX)]
    #: Address that the other servers connect to.
    raft_addr: fields.DialAddress
    #: Address of its HTTP API.
    api_addr: fields.DialAddress
    #: Whether the server only receives the log and never votes.
    learner: fields.Switch = False


class RemovalParameters(parsing.Parameters):
    """How to remove a server."""

    #: Remove the server even if too few reachable servers would remain for a quorum.
    even_without_quorum: fields.Switch = False
    #: Remove the server even if its node has named volumes. Their slots then wait for their data.
    abandon_volumes: fields.Switch = False


class Successor(parsing.Body):
    """The server to transfer leadership to."""

    #: Id of the server; 0 selects the most up-to-date voter.
    to: Annotated[int, fields.Whole(0, SERVER_ID_MAX)] = 0


class Held(parsing.Body):
    """Whether to hold the feature level at its current value."""

    held: fields.Switch


class ServerList(admin.MembersView):
    """The servers of the cluster, sorted by id."""

    #: How the responding server's `cluster.peers` differs from this list, and how to fix that.
    notes: NotRequired[list[str]]


class ServerAdded(MemberOptions):
    """The server that was added."""

    voter: bool


class ServerRemoved(TypedDict):
    """The server that was removed."""

    id: int
    removed: bool


class Servers(Handlers):
    """Handlers of the Raft members and of the leadership."""

    async def index(self, request: Request) -> Json[ServerList]:
        """List the servers as seen by the leader, or by this server if there is no leader."""
        try:
            members = await self._core.admin_request({"members": {}})
        except NoLeader:
            members = {**self._core.members(), "leader": None}
        response = cast("ServerList", dict(members))
        if notes := self._options.peer_notes(members):
            response["notes"] = notes
        return Json(response, stale_if(members["leader"] is None))

    async def add(self, request: Request, body: NewServer) -> Created[ServerAdded]:
        """Add a server as a learner, then promote it to voter once it has caught up."""
        member = MemberOptions(id=body.id, raft_addr=body.raft_addr, api_addr=body.api_addr)
        await self._core.admin_request({"add": member})
        if not body.learner:
            await self._core.admin_request({"promote": {"ids": [body.id]}})
        return Created({**member, "voter": not body.learner})

    async def remove(self, request: Request, query: RemovalParameters) -> Json[ServerRemoved]:
        """Remove a server permanently; its id is never reused.

        Fails if too few reachable servers would remain, unless `even_without_quorum=true`.
        """
        server_id = parsing.whole_number("id", request.path_params["server_id"], 1, SERVER_ID_MAX)
        removal: admin.AdminRequestRemoveFields = {"id": server_id, "actor": actor.name(request)}
        if query.even_without_quorum:
            removal["even_without_quorum"] = True
        if query.abandon_volumes:
            removal["even_with_volumes"] = True
        was_member = _has_server(self._core.members(), server_id)
        try:
            await self._core.admin_request({"remove": removal})
        except OutcomeUnknown:
            # A leader that removes itself may stop before it responds.
            if not (was_member and await self._is_gone(server_id)):
                raise
        return Json({"id": server_id, "removed": True})

    async def _is_gone(self, server_id: int) -> bool:
        """Whether a membership without this server is known to be committed."""
        try:
            await self._core.read_barrier()
        except ZLayerError:
            return False
        members = self._core.members()
        return not members["is_changing"] and not _has_server(members, server_id)

    async def transfer(self, request: Request, body: Successor) -> Json[admin.Transferred]:
        """Transfer leadership to a given server, or to the most up-to-date voter."""
        return Json(await self._core.admin_request({"transfer": {"to": body.to or None}}))

    async def feature_level(self, request: Request, query: Consistency) -> Json[FeatureLevel]:
        """Get the active feature level and the levels that each server supports."""
        headers = await wait_until_fresh(query, self._core)
        return Json(parse(self._core.status())["feature_level"], headers)

    async def hold_feature_level(self, request: Request, body: Held) -> Json[FeatureLevel]:
        """Hold the feature level at its current value, or release it; return the new state."""
        await self._propose(request, {"type": "hold_feature_level", "held": body.held})
        # The leader has applied it; this server may be behind.
        await self._core.read_barrier()
        return Json(parse(self._core.status())["feature_level"])

    async def snapshot(self, request: Request) -> Backup:
        """Download a backup of the control state. It contains no private keys or token strings."""
        path = self._options.scratch / f"{BACKUP_PREFIX}{secrets.token_hex(8)}"
        saving = start(self._core.admin_request({"snapshot": {"path": str(path)}}))
        try:
            await asyncio.shield(saving)
        except BaseException:
            # A disconnect ends the wait but not the core's work, so the file may appear later.
            saving.add_done_callback(lambda done: _discard(done, path))
            raise
        return Backup(path)


class Backup(FileResponse):
    """Response that sends a backup file and then removes it, even if sending fails."""

    media_type = "application/octet-stream"

    def __init__(self, path: Path) -> None:
        super().__init__(path, media_type=self.media_type)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the file, and remove it."""
        try:
            await super().__call__(scope, receive, send)
        finally:
            Path(self.path).unlink(missing_ok=True)  # noqa: ASYNC240 - a quick call


def _has_server(members: admin.MembersView, server_id: int) -> bool:
    return any(member["id"] == server_id for member in members["items"])


def _discard(saving: asyncio.Future[admin.BackupHeader], path: Path) -> None:
    if not saving.cancelled():
        saving.exception()  # Retrieve the exception, so that asyncio does not log it.
    path.unlink(missing_ok=True)
