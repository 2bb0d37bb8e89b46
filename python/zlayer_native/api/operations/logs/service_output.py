"""Output of a service's replicas: the next part of all of them, merged by time."""

from __future__ import annotations

import asyncio
import heapq
import random
from collections import defaultdict
from collections.abc import Sequence
from operator import itemgetter
from typing import TYPE_CHECKING

from zlayer_native.api.operations.logs.cursors import Cursor, Cursors
from zlayer_native.api.operations.logs.piece_runs import json_bytes
from zlayer_native.api.operations.logs.replica_output import ReplicaOutput, raw_of
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.output.lines import MISSING, Output

if TYPE_CHECKING:
    from zlayer_native._bridge.calls import Administers
    from zlayer_native.model.generated.services import FormerReplica, ReplicaView, ServiceView

#: Most replicas whose output is read at once. Chosen: what a person can follow, and some more.
_REPLICAS_MAX = 100

#: Characters after which a part is full. Chosen: even escaped as JSON it stays below 16 MiB.
_PART_CHARACTERS = 2 << 20

#: The same for a brief part.
_BRIEF_CHARACTERS = 16 << 10

#: Bytes of JSON of a brief part's items: at most, and at least however many replicas there are.
#: Chosen: with its other fields, such as the run of a job, an answer stays below 256 KiB.
_BRIEF_BYTES_MAX, _BRIEF_BYTES_MIN = 240 << 10, 16 << 10

#: Bytes of those that are left for a replica's progress, cursor and error, without its node's name.
_REPLICA_BYTES = 640

#: What a piece counts for without its text.
_PIECE_CHARACTERS = 64

#: Reads under way for one part: in all, and of one node. Chosen: little is read in vain when the
#: part is full, and a slow link answers each read in time.
_READS_MAX, _READS_PER_NODE_MAX = 12, 4


async def read_output(
    core: Administers,
    name: str,
    cursors: str,
    *,
    slot: int | None = None,
    fence: int | None = None,
    since_ms: int = 0,
    previous: bool = False,
    brief: bool = False,
    found: ServiceView | None = None,
) -> Output:
    """Read the next part of what a service's replicas write.

    A replica that was there at any time since the first part is read to its end.

    Args:
        core: a server's core.
        name: name of the service.
        cursors: those of the part before; empty for the first one.
        slot: read the replicas of one slot alone.
        fence: read one replica alone, whether it has ended or not.
        since_ms: only output from this time on, Unix milliseconds.
        previous: read the last replica of each slot that has ended.
        brief: end the part early, for a browser.
        found: the service, if the caller has it.

    Raises:
        ServiceNotFound: there is no such service.
        InvalidRequest: it has too many replicas.
    """
    found = found or await core.admin_request({"service": {"name": name, "why": False}})
    before = Cursors.parse(cursors)
    known: list[ReplicaView | FormerReplica] = [*found["former"], *found["replicas"]]
    if fence is not None:
        wanted = [one for one in known if one["fence"] == fence]
    elif previous:
        wanted = [*found["former"]]
    else:
        wanted = [*(one for one in found["former"] if _is_read(one, before)), *found["replicas"]]
    wanted = [one for one in wanted if slot in (None, one["slot"])]
    _check_count(name, len({one["slot"] for one in wanted if "state" in one}))

    after = Cursors(newest=max([before.newest or 0, *(one["fence"] for one in known)]))
    outputs = []
    for one in wanted:
        cursor = after.by_fence[one["fence"]] = before.by_fence.pop(one["fence"], Cursor())
        outputs.append(ReplicaOutput(core, name, one, cursor, since_ms))
    part = await read_part(outputs, after, brief=brief)
    for forgotten, cursor in before.by_fence.items():
        if fence in (None, forgotten) and not cursor.is_done:
            _tell_forgotten(part, name, forgotten, cursor)
    return part


async def read_last_output(
    core: Administers,
    name: str,
    cursors: str,
    *,
    node_id: int,
    slot: int,
    fence: int,
    since_ms: int = 0,
    brief: bool = False,
) -> Output:
    """Read the next part of one replica's output from its node; its service may be removed."""
    replica: FormerReplica = {
        "name": f"{name}.{slot}",
        "slot": slot,
        "fence": fence,
        "version": 0,
        "node_id": node_id,
        "node_name": "",
    }
    cursor = Cursors.parse(cursors).by_fence.get(fence, Cursor())
    outputs = [ReplicaOutput(core, name, replica, cursor, since_ms)]
    return await read_part(outputs, Cursors({fence: cursor}), brief=brief)


async def read_part(
    outputs: Sequence[ReplicaOutput], cursors: Cursors, *, brief: bool = False
) -> Output:
    """Read from each replica until the part is full; `cursors` has the cursors of `outputs`."""
    if brief:
        beside = sum(_REPLICA_BYTES + 2 * len(one.replica["node_name"]) for one in outputs)
        reader = _PartReader(_BRIEF_CHARACTERS, max(_BRIEF_BYTES_MAX - beside, _BRIEF_BYTES_MIN))
    else:
        reader = _PartReader(_PART_CHARACTERS)
    await reader.read(outputs)
    return _merged(outputs, cursors)


def _is_read(former: FormerReplica, cursors: Cursors) -> bool:
    """Whether a replica that is gone was there at some time since the first part."""
    is_new = cursors.newest is not None and former["fence"] > cursors.newest
    return is_new or former["fence"] in cursors.by_fence


def _check_count(name: str, slots: int) -> None:
    if slots > _REPLICAS_MAX:
        raise InvalidRequest(
            f"{name} has {slots} replicas, and at most {_REPLICAS_MAX} can be read at once: choose"
            " one by its slot number",
            code="too_many_replicas",
        )


class _PartReader:
    """Reads replicas in turns until each is at its end or the part is full.

    Args:
        room: characters after which no further read is taken.
        json_room: bytes of JSON that the pieces never exceed; None for no such limit.
    """

    def __init__(self, room: int, json_room: int | None = None) -> None:
        self._room, self._json_room = room, json_room
        self._reads = asyncio.Semaphore(_READS_MAX)
        self._reads_of_node: dict[int, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(_READS_PER_NODE_MAX)
        )
        #: Why a node gave no answer. It is not waited for once more for each of its replicas.
        self._silent: dict[int, str] = {}

    async def read(self, outputs: Sequence[ReplicaOutput]) -> None:
        # In random order, so that the same replicas do not fill every part.
        await asyncio.gather(*map(self._read_one, random.sample(outputs, len(outputs))))

    async def _read_one(self, output: ReplicaOutput) -> None:
        node = output.replica["node_id"]
        while output.has_more and self._room > 0:
            async with self._reads_of_node[node], self._reads:
                if node in self._silent:
                    output.error = self._silent[node]
                elif self._room > 0:
                    await self._read_next(output)

    async def _read_next(self, output: ReplicaOutput) -> None:
        part = await output.fetch()
        records = part["records"] if part else []
        if records and self._room <= 0:
            return  # Others have filled the part meanwhile; the next one reads this again.
        self._room -= sum(
            _PIECE_CHARACTERS + len(record["text"]) + len(record.get("data") or raw_of(record))
            for record in records
        )
        first = len(output.pieces)
        output.take(part, self._json_room)
        if self._json_room is not None:
            self._json_room -= sum(map(json_bytes, output.pieces[first:]))
        if output.is_cut:
            self._room = 0
        if part is None or (part["error"] and not part["ended"]):
            self._silent[output.replica["node_id"]] = output.error


def _merged(outputs: Sequence[ReplicaOutput], cursors: Cursors) -> Output:
    return {
        # Not sorted: the pieces of a replica keep their order when its node's clock goes back.
        "items": [*heapq.merge(*(one.pieces for one in outputs), key=itemgetter("at_ms"))],
        "errors": [
            {
                "replica": one.replica["name"],
                "node_name": one.replica["node_name"],
                "text": one.error,
            }
            for one in outputs
            if one.error
        ],
        "cursors": str(cursors),
        "replicas": [one.progress() for one in outputs],
    }


def _tell_forgotten(part: Output, name: str, fence: int, cursor: Cursor) -> None:
    """Add the gap of a replica that the cluster has forgotten: it knows one former per slot."""
    text = f"the replica with fence {fence} was replaced before it was read to its end\n"
    part["items"].append(
        {
            "replica": name,
            "node_name": "",
            "fence": fence,
            "at_ms": 0,
            "stream": MISSING,
            "text": text,
        }
    )
    end = cursor.position
    part["replicas"].append(
        {"fence": fence, "position": end, "end": end, "ended": True, "failed": False, "gap": True}
    )
