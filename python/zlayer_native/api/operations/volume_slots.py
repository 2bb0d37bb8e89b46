"""Access to the volumes of one replica slot during an export, import, move or adoption.

A *hold* is a lease that keeps the slot's replica stopped. A *switch* is the log entry that points
the slot's volume records at other copies of the data.
"""

import asyncio
import contextlib
import math
import re
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any, cast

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
from zlayer_native.model.streams.stream import (
    ALIVE_SECS,
    Stream,
    broken_stream_error,
    unpack_or_raise,
)
from zlayer_native.system.supervision import start
lazy from zlayer_native._bridge.server import Server
lazy from zlayer_native.model.generated.admin import DisksView, VolumeRecord
lazy from zlayer_native.model.generated.commands import Command, SlotCopies, VolumeChange
lazy from zlayer_native.model.streams.frames import Head

_NAME = re.compile(
    r"([A-Za-z0-9][\w.-]{0,62})\.(0|[1-9]\d{0,9})\.([A-Za-z0-9][\w-]{0,62})", re.ASCII
)
_SHARED_NAME = re.compile(r"[A-Za-z0-9][\w-]{0,62}", re.ASCII)
#: The format of volume names, for error messages.
NAMES = "a name is SERVICE.SLOT.VOLUME, such as db.0.data, or that of a shared volume"
#: First feature level at which a worker tracks the identities of volumes.
_LEVEL = 6
#: Seconds between renewals of a hold. The leader ends a hold after 15 seconds without one.
_RENEW_SECS = 3.0
#: Seconds for which a request is retried while there is no leader, and between two attempts.
_ELECTION_SECS, _RETRY_SECS = 12.0, 0.1
#: Seconds to wait for a replica to stop, by the state of its node. A Suspect node's lease may have
#: to expire first.
_AWAY_SECS = {"Suspect": 60.0, "Unreachable": 5.0, "Left": 5.0}
#: Seconds of silence after which a worker counts as gone.
_SILENCE_SECS = 6 * ALIVE_SECS


def new_id() -> int:
    """Return a random positive id that any JSON parser keeps exact, also with `slot_named_bit`."""
    return secrets.randbits(51) + 1


def split(name: str) -> tuple[str, int, str]:
    """Split a volume's name into its service, its slot and its name within the service."""
    if _SHARED_NAME.fullmatch(name):
        return shared_key("", name), 0, name
    if not (parts := _NAME.fullmatch(name)) or ".." in name or int(parts[2]) >> 32:
        reason = f"there is no volume {name[:200]}; {NAMES}"
        raise VolumeNotFound(reason, code="volume_not_found")
    return parts[1], int(parts[2]), parts[3]


async def receive(stream: Stream) -> tuple[Head, bytes]:
    """Wait for a worker's next frame, skipping keep-alives, and fail if it falls silent."""
    while True:
        try:
            async with asyncio.timeout(_SILENCE_SECS):
                head, data = unpack_or_raise(await stream.receive_frame())
        except TimeoutError:
            raise broken_stream_error(
                f"its worker has been silent for {_SILENCE_SECS:g} s"
            ) from None
        if head:
            return head, data


class Slot:
    """The volume `name` and the other volumes of its replica slot. A shared volume has no others.

    Attributes:
        view: the leader's last response about the service's volumes.
        records: the records of this slot, by their names within the service.
        is_released: the hold has certainly ended, so no switch can still happen under it.
    """

    view: DisksView
    records: dict[str, VolumeRecord]

    def __init__(self, core: Server, actor: str, project: str, name: str) -> None:
        self._core = core
        self._actor = actor
        self.project = project
        self.name = name
        self.local_service, self.number, self.volume = split(name)
        self.service = qualify(project, self.local_service)
        self._token = 0
        self.is_released = False

    def qualified(self, volume: str) -> str:
        """Return the name by which a worker knows one of the slot's volumes."""
        return f"{self.service}.{self.number}.{volume}"

    def name_of(self, volume: str) -> str:
        """Return the name by which users know one of the slot's volumes."""
        return volume_name(self.service, self.number, volume)

    def copy_id(self, volume: str, number: int, *, is_slot_named: bool | None = None) -> int:
        """Return the id of a new copy of a volume, from a `new_id`.

        The id says whether the data is named after a node. By default that stays as it is.
        """
        bit = self.view.get("slot_named_bit", 0)
        if is_slot_named is None:
            is_slot_named = volume not in self.records or bool(self.records[volume]["id"] & bit)
        return number | bit if is_slot_named else number

    def is_slot_named(self) -> bool:
        """Whether the data of the named volume is known not to be named after a node."""
        return bool(self.record["id"] & self.view.get("slot_named_bit", 0))

    def copy_ids(self, number: int) -> dict[str, int]:
        """Return the ids of new copies of all of the slot's volumes, from a `new_id`."""
        return {volume: self.copy_id(volume, number) for volume in self.records}

    def tied(self) -> list[Slot]:
        """Return the slots that must move with this one. Call `read` on each before using it."""
        tied = self.view.get("tied", ())
        names = (
            volume_name(tied_slot["service"], tied_slot["slot"], tied_slot["name"])
            for tied_slot in tied
        )
        return [Slot(self._core, self._actor, self.project, name) for name in names]

    @property
    def node_id(self) -> int | None:
        """The node that has the slot's volumes; None if the slot has no volumes."""
        return next((record["node_id"] for record in self.records.values()), None)

    @property
    def record(self) -> VolumeRecord:
        """The record of the named volume. Raises `VolumeNotFound`."""
        if self.volume not in self.records:
            reason = f"there is no volume {self.name} in project {self.project}"
            raise VolumeNotFound(reason, code="volume_not_found")
        return self.records[self.volume]

    async def read(self, **move: int | None) -> None:
        """Fetch the records from the leader; `move` has further fields of the query."""
        request: Any = {"volumes": {"service": self.service, **move}}
        self.view = await _with_retries(lambda: self._core.admin_request(request))
        records = (record for record in self.view["records"] if record["slot"] == self.number)
        self.records = {record["name"]: record for record in records}

    def settings(self) -> Mapping[str, Any]:
        """Return the settings of the volume's project."""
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

    def worker_level(self, node_id: int) -> int:
        """Return the feature level of a node's worker; 0 if it runs no services."""
        inventory = (self.node(node_id) or {}).get("inventory") or {}
        return inventory.get("feature_level") or 0

    def label(self, node_id: int) -> str:
        """Return a node's label for messages."""
        return f"node {(self.node(node_id) or {'name': node_id})['name']}"

    def find_node(self, wanted: int | str) -> int:
        """Return the id of the connected node with this id or name that the project may use."""
        query = {"states": ["Ready", "Draining"], "selector": self.settings().get("select", "")}
        matches, after = [], 0
        while page := parse(self._core.nodes(cast("Any", query | {"after_id": after})))["items"]:
            matches += [
                node["id"] for node in page if str(wanted) in (str(node["id"]), node["name"])
            ]
            after = page[-1]["id"]
        if len(matches) > 1:
            reason = f"the nodes {', '.join(map(str, matches))} are named {wanted}: give the id"
            raise InvalidRequest(reason, code="invalid")
        if not matches:
            restriction = "" if self.project == DEFAULT else f" that project {self.project} may use"
            reason = f"there is no connected node {str(wanted)[:100]}{restriction}"
            raise NodeNotFound(f"{reason}: see `zlayerd node ls`", code="node_not_found")
        return int(matches[0])

    @contextlib.contextmanager
    def blaming(self, node_id: int) -> Iterator[None]:
        """Prefix errors raised in the block with the names of the volume and the node."""
        try:
            yield
        except (Refused, Unreachable) as error:
            reason, code = f"volume {self.name} on {self.label(node_id)}: {error}", error.code
            kind = Unreachable if isinstance(error, Unreachable) else REFUSALS.get(code, Refused)
            raise kind(reason, code=code) from None

    async def open(self, node_id: int, request: Mapping[str, Any]) -> Stream:
        """Open a stream to a worker and send a request. The worker must support volume ids."""
        with self.blaming(node_id):
            if self.node(node_id) is None:
                raise Refused("the node was removed", code="refused")
            if self.worker_level(node_id) < _LEVEL:
                reason = "its worker runs no services, or does not support volume ids"
                raise Refused(reason, code="older_worker")
            stream = await open_stream(self._core, node_id, VOLUMES_KIND)
            try:
                await stream.send(request)
            except BaseException:
                stream.close()
                raise
        return stream

    async def ask(self, node_id: int, request: Mapping[str, Any]) -> Head:
        """Send a request to a worker, and return its single response."""
        with await self.open(node_id, request) as stream, self.blaming(node_id):
            return (await receive(stream))[0]

    async def change(self, change: VolumeChange) -> None:
        """Commit a step under the hold. Steps are idempotent, so they are retried."""
        command: Command = {
            "type": "change_volumes",
            "service": self.service,
            "slot": self.number,
            "token": self._token,
            "change": change,
        }
        by: Command = {"type": "by", "actor": self._actor, "command": command}
        await _with_retries(lambda: self._core.propose(by))

    async def switch(self, node_id: int, number: int, others: Sequence[Slot]) -> None:
        """Atomically point this slot's and the others' volumes at their `copy_ids`."""
        if not others:
            await self.change({"switch": {"node_id": node_id, "ids": self.copy_ids(number)}})
            return
        copies: list[SlotCopies] = [
            {
                "service": slot.service,
                "slot": slot.number,
                "token": slot._token,
                "ids": slot.copy_ids(number),
            }
            for slot in (self, *others)
        ]
        command: Command = {"type": "switch_volumes", "node_id": node_id, "slots": copies}
        by: Command = {"type": "by", "actor": self._actor, "command": command}
        await _with_retries(lambda: self._core.propose(by))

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
        before = self._copies()
        self._token = new_id()
        renewing = None
        try:
            await self.change("hold")
            renewing = start(self._renew())
            await self._wait_until_stopped(renewing)
            if self._has_changed(before):
                reason = f"another command has changed volume {self.name} meanwhile: try again"
                raise Refused(reason, code="refused")
            yield
        finally:
            if renewing is not None:
                renewing.cancel()
            with contextlib.suppress(ZLayerError):  # The hold also expires on its own.
                await self.change("release")
                self.is_released = True

    def _copies(self) -> dict[str, tuple[int, int]]:
        return {name: (record["node_id"], record["id"]) for name, record in self.records.items()}

    def _has_changed(self, before: dict[str, tuple[int, int]]) -> bool:
        """Whether any volume has another node or id. Getting its first id is no change."""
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
        """Wait until the replica has stopped. That can only time out if its worker is away."""
        loop = asyncio.get_running_loop()
        state, since = "", loop.time()
        while True:
            await self.read()
            if all(record["state"] != "in_use" for record in self.records.values()):
                return
            if renewing.done():
                renewing.result()
            node = self.node(self.node_id or 0) or {"state": ""}
            if node["state"] != state:
                state, since = node["state"], loop.time()
            if loop.time() - since > _AWAY_SECS.get(state, math.inf):
                replica = f"{self.local_service}.{self.number}"
                subject = f"a user of {self.name}" if is_shared(self.service) else replica
                raise VolumeInUse(
                    f"{subject} may still run on node {node['name']},"
                    f" which is {node['state']}: once that machine is off, run"
                    f" `zlayerd node remove {node['id']} --force`",
                    code="volume_in_use",
                )
            await asyncio.sleep(_RETRY_SECS)


async def _with_retries(request: Callable[[], Awaitable[Any]]) -> Any:
    """Make an idempotent request, and retry it for the duration of an election."""
    deadline = asyncio.get_running_loop().time() + _ELECTION_SECS
    while True:
        try:
            return await request()
        except PASSING:
            if asyncio.get_running_loop().time() > deadline:
                raise
        await asyncio.sleep(_RETRY_SECS)
