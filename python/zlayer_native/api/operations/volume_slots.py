"""One slot's volumes, for an operation on them: their records, their workers, and the hold."""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast

from zlayer_native._bridge.documents import parse
from zlayer_native.api.operations.opening import VOLUMES_KIND, open_stream
from zlayer_native.errors import (
    PASSING,
    REFUSALS,
    InvalidRequest,
    NodeNotFound,
    Refused,
    Unreachable,
    VolumeInUse,
    VolumeNotFound,
    ZLayerError,
)
from zlayer_native.model.scalars.projects import DEFAULT, qualify
from zlayer_native.model.scalars.volume_names import is_shared, shared_key, volume_name
from zlayer_native.model.streams.stream import ALIVE_SECS, Stream, broken, opened
from zlayer_native.system.supervision import start
from zlayer_native.system.time_limits import time_limit

if TYPE_CHECKING:
    from zlayer_native._bridge.server import Server
    from zlayer_native.model.generated.admin import DisksView, VolumeRecord
    from zlayer_native.model.generated.commands import Command, SlotCopies, VolumeChange
    from zlayer_native.model.streams.frames import Head

_NAME = re.compile(
    r"([A-Za-z0-9][\w.-]{0,62})\.(0|[1-9]\d{0,9})\.([A-Za-z0-9][\w-]{0,62})", re.ASCII
)
_SHARED_NAME = re.compile(r"[A-Za-z0-9][\w-]{0,62}", re.ASCII)
#: What a message says of the names of volumes.
NAMES = "a name is SERVICE.SLOT.VOLUME, such as db.0.data, or that of a shared volume"
#: The feature level from which on a worker keeps identities.
_LEVEL = 6
#: Seconds between two renewals of a hold, which the leader ends after 15.
_RENEW_SECS = 3.0
#: Seconds for which a request is repeated while no server leads, and between two tries.
_ELECTION_SECS, _RETRY_SECS = 12.0, 0.1
#: Seconds that a replica is waited for, by the state of its node. A lease may have to end first.
_AWAY_SECS = {"Suspect": 60.0, "Unreachable": 5.0, "Left": 5.0}
#: Seconds after which a silent worker is taken to be gone.
_SILENCE_SECS = 6 * ALIVE_SECS


def new_id() -> int:
    """Return a random number above 0 that JSON's readers keep exact."""
    return secrets.randbits(52) + 1


def split(name: str) -> tuple[str, int, str]:
    """Return the service, the slot and the name within the service."""
    if _SHARED_NAME.fullmatch(name):
        return shared_key("", name), 0, name
    if not (parts := _NAME.fullmatch(name)) or ".." in name or int(parts[2]) >> 32:
        why = f"there is no volume {name[:200]}; {NAMES}"
        raise VolumeNotFound(why, code="volume_not_found")
    return parts[1], int(parts[2]), parts[3]


async def receive(stream: Stream) -> tuple[Head, bytes]:
    """Wait for a worker's next frame, but not for one that has fallen silent."""
    while True:
        try:
            async with time_limit(_SILENCE_SECS):
                head, data = opened(await stream.receive_frame())
        except TimeoutError:
            raise broken(f"its worker has been silent for {_SILENCE_SECS:g} s") from None
        if head:
            return head, data


class Slot:
    """The volumes of the slot of the volume `name`; or that alone, if it is a shared one.

    Attributes:
        view: what the leader said last of the service's volumes.
        records: those of this slot, by their names within the service.
        is_released: a hold has ended for certain, so that no switch under it can follow.
    """

    view: DisksView
    records: dict[str, VolumeRecord]

    def __init__(self, core: Server, actor: str, project: str, name: str) -> None:
        self._core, self._actor, self.project, self.name = core, actor, project, name
        self.local_service, self.number, self.volume = split(name)
        self.service = qualify(project, self.local_service)
        self._token, self.is_released = 0, False

    def qualified(self, volume: str) -> str:
        """Return what a worker calls one of its volumes."""
        return f"{self.service}.{self.number}.{volume}"

    def name_of(self, volume: str) -> str:
        """Return what people call one of its volumes."""
        return volume_name(self.service, self.number, volume)

    def tied(self) -> list[Slot]:
        """Return the other slots that the move which was read last takes along, still unread."""
        tied = self.view.get("tied", ())
        names = (volume_name(one["service"], one["slot"], one["name"]) for one in tied)
        return [Slot(self._core, self._actor, self.project, name) for name in names]

    @property
    def node_id(self) -> int | None:
        """The node of its volumes; None if it has none."""
        return next((one["node_id"] for one in self.records.values()), None)

    @property
    def record(self) -> VolumeRecord:
        """That of the named volume. Raises `VolumeNotFound`."""
        if self.volume not in self.records:
            why = f"there is no volume {self.name} in project {self.project}"
            raise VolumeNotFound(why, code="volume_not_found")
        return self.records[self.volume]

    async def read(self, **move: int | None) -> None:
        """Ask the leader; `move` are further fields of the query."""
        request: Any = {"volumes": {"service": self.service, **move}}
        self.view = await _repeated(lambda: self._core.admin_request(request))
        own = (one for one in self.view["records"] if one["slot"] == self.number)
        self.records = {one["name"]: one for one in own}

    def check_upgraded(self) -> None:
        """Refuse what servers of 0.2.0 could not read."""
        if not self.view["identifies"]:
            why = "this needs feature level 6 on all servers: see `zlayerd raft feature-level show`"
            raise Refused(why, code="feature_level_too_low")

    def settings(self) -> Mapping[str, Any]:
        """Return the settings of its project."""
        if self.project == DEFAULT:
            return {}
        return parse(self._core.projects(self.project))["items"][0]["settings"]

    def node(self, node_id: int) -> Any:
        """Return a node; None if it was removed."""
        document = self._core.node(node_id)
        return None if document is None else parse(document)

    def is_connected(self, node_id: int) -> bool:
        """Return whether a node's worker has a session."""
        return (self.node(node_id) or {}).get("state") in ("Ready", "Draining")

    def label(self, node_id: int) -> str:
        """Return what a message calls a node."""
        return f"node {(self.node(node_id) or {'name': node_id})['name']}"

    def find_node(self, wanted: int | str) -> int:
        """Return the id of the connected node with this id or name that the project may use."""
        query = {"states": ["Ready", "Draining"], "selector": self.settings().get("select", "")}
        found, after = [], 0
        while page := parse(self._core.nodes(cast("Any", query | {"after_id": after})))["items"]:
            found += [one["id"] for one in page if str(wanted) in (str(one["id"]), one["name"])]
            after = page[-1]["id"]
        if len(found) > 1:
            why = f"the nodes {', '.join(map(str, found))} are named {wanted}: give the id"
            raise InvalidRequest(why, code="invalid")
        if not found:
            may = "" if self.project == DEFAULT else f" that project {self.project} may use"
            why = f"there is no connected node {str(wanted)[:100]}{may}: see `zlayerd node ls`"
            raise NodeNotFound(why, code="node_not_found")
        return int(found[0])

    @contextlib.contextmanager
    def blaming(self, node_id: int) -> Iterator[None]:
        """Name the volume and the node in the errors of a worker."""
        try:
            yield
        except (Refused, Unreachable) as error:
            why, code = f"volume {self.name} on {self.label(node_id)}: {error}", error.code
            kind = Unreachable if isinstance(error, Unreachable) else REFUSALS.get(code, Refused)
            raise kind(why, code=code) from None

    async def open(self, node_id: int, request: Mapping[str, Any]) -> Stream:
        """Send a request to a worker that keeps identities, and return its stream."""
        with self.blaming(node_id):
            if (node := self.node(node_id)) is None:
                raise Refused("the node was removed", code="refused")
            if ((node["inventory"] or {}).get("feature_level") or 0) < _LEVEL:
                why = "its worker runs no services, or is older than 0.3.0: upgrade it"
                raise Refused(why, code="older_worker")
            stream = await open_stream(self._core, node_id, VOLUMES_KIND)
            try:
                await stream.send(request)
            except BaseException:
                stream.close()
                raise
        return stream

    async def ask(self, node_id: int, request: Mapping[str, Any]) -> Head:
        """Return a worker's one answer to a request."""
        with await self.open(node_id, request) as stream, self.blaming(node_id):
            return (await receive(stream))[0]

    async def change(self, change: VolumeChange) -> None:
        """Take a step under the hold. The core answers a repeat as it did the first time."""
        command: Command = {
            "type": "change_volumes",
            "service": self.service,
            "slot": self.number,
            "token": self._token,
            "change": change,
        }
        by: Command = {"type": "by", "actor": self._actor, "command": command}
        await _repeated(lambda: self._core.propose(by))

    async def switch(self, node_id: int, number: int, others: Sequence[Slot]) -> None:
        """Switch all its volumes and those of the `others` to the copies with one id, at once."""
        if not others:
            ids = dict.fromkeys(self.records, number)
            await self.change({"switch": {"node_id": node_id, "ids": ids}})
            return
        copies: list[SlotCopies] = [
            {
                "service": one.service,
                "slot": one.number,
                "token": one._token,
                "ids": dict.fromkeys(one.records, number),
            }
            for one in (self, *others)
        ]
        command: Command = {"type": "switch_volumes", "node_id": node_id, "slots": copies}
        by: Command = {"type": "by", "actor": self._actor, "command": command}
        await _repeated(lambda: self._core.propose(by))

    async def forget(self) -> None:
        """Remove the record of the named volume."""
        command: Command = {
            "type": "remove_volume",
            "service": self.service,
            "slot": self.number,
            "name": self.volume,
        }
        await self._core.propose({"type": "by", "actor": self._actor, "command": command})

    @contextlib.asynccontextmanager
    async def held(self) -> AsyncIterator[None]:
        """Stop the slot's replica, and keep it stopped until the block switches or ends.

        If this process dies, the renewals stop, and the leader starts the replica again.
        """
        if not self.records:
            yield
            return
        before, self._token = self._copies(), new_id()
        renewing = None
        try:
            await self.change("hold")
            renewing = start(self._renew())
            await self._wait_until_stopped(renewing)
            if self._has_changed(before):
                why = f"another command has changed volume {self.name} meanwhile: try again"
                raise Refused(why, code="refused")
            yield
        finally:
            if renewing is not None:
                renewing.cancel()
            with contextlib.suppress(ZLayerError):  # It also ends by itself.
                await self.change("release")
                self.is_released = True

    def _copies(self) -> dict[str, tuple[int, int]]:
        return {name: (one["node_id"], one["id"]) for name, one in self.records.items()}

    def _has_changed(self, before: dict[str, tuple[int, int]]) -> bool:
        """A volume that had no id may have got one."""
        now = self._copies()
        return now.keys() != before.keys() or any(
            now[name][0] != node or number not in (0, now[name][1])
            for name, (node, number) in before.items()
        )

    async def _renew(self) -> None:
        while True:
            await asyncio.sleep(_RENEW_SECS)
            await self.change("renew")

    async def _wait_until_stopped(self, renewing: asyncio.Task[None]) -> None:
        """A worker ends a replica within its stop policy; only one that is away may never."""
        loop = asyncio.get_running_loop()
        state, since = "", loop.time()
        while True:
            await self.read()
            if all(one["state"] != "in_use" for one in self.records.values()):
                return
            if renewing.done():
                renewing.result()
            node = self.node(self.node_id or 0) or {"state": ""}
            if node["state"] != state:
                state, since = node["state"], loop.time()
            if loop.time() - since > _AWAY_SECS.get(state, math.inf):
                own = f"{self.local_service}.{self.number}"
                who = f"a user of {self.name}" if is_shared(self.service) else own
                raise VolumeInUse(
                    f"{who} may still run on node {node['name']},"
                    f" which is {node['state']}: once that machine is off, run"
                    f" `zlayerd node remove {node['id']} --force`",
                    code="volume_in_use",
                )
            await asyncio.sleep(_RETRY_SECS)


async def _repeated(request: Callable[[], Awaitable[Any]]) -> Any:
    """Make a request that may be repeated, through an election."""
    deadline = asyncio.get_running_loop().time() + _ELECTION_SECS
    while True:
        try:
            return await request()
        except PASSING:
            if asyncio.get_running_loop().time() > deadline:
                raise
        await asyncio.sleep(_RETRY_SECS)
