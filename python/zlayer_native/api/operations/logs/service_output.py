"""Reads the output of all replicas of a service, merged by time."""

import asyncio
import heapq
import random
from collections import defaultdict
from collections.abc import Sequence
from operator import itemgetter

from zlayer_native.api.operations.logs.cursors import Cursor, Cursors
from zlayer_native.api.operations.logs.replica_output import ReplicaOutput, raw_bytes_of
from zlayer_native.api.operations.logs.response_splitting import json_bytes
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.output.lines import MISSING, Output
lazy from zlayer_native._bridge.calls import Administers
lazy from zlayer_native.model.generated.services import FormerReplica, ReplicaView, ServiceView

#: Maximum number of replicas whose output is read together: somewhat more than a person can follow.
_REPLICAS_MAX = 100

#: Number of characters at which a response is full. Even escaped as JSON, it stays below 16 MiB.
_PART_CHARACTERS = 2 << 20

#: Number of characters at which a `brief` response is full.
_BRIEF_CHARACTERS = 16 << 10

#: Upper and lower bound of the JSON size limit for the items of a `brief` response. With its other
#: fields, such as the run of a job, the response stays below 256 KiB.
_BRIEF_BYTES_MAX, _BRIEF_BYTES_MIN = 240 << 10, 16 << 10

#: Bytes of a `brief` response reserved for each replica's progress, cursor and error, not counting
#: its node's name.
_REPLICA_BYTES = 640

#: Overhead in characters that is counted for the metadata of each log record.
_PIECE_CHARACTERS = 64

#: Maximum number of concurrent reads for one response: in total, and per node. Low limits waste few
#: reads when the response fills up, and let a slow link complete each read in time.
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
    """Read the next batch of output from a service's replicas.

    Every replica that has existed since the client's first request is read to its end.

    Args:
        core: a server's core.
        name: name of the service.
        cursors: the cursors of the previous part; empty for the first.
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
        wanted = [replica for replica in known if replica["fence"] == fence]
    elif previous:
        wanted = [*found["former"]]
    else:
        wanted = [
            *(replica for replica in found["former"] if _should_read(replica, before)),
            *found["replicas"],
        ]
    wanted = [replica for replica in wanted if slot in (None, replica["slot"])]
    _check_count(name, len({replica["slot"] for replica in wanted if "state" in replica}))

    after = Cursors(newest=max([before.newest or 0, *(replica["fence"] for replica in known)]))
    outputs = []
    for replica in wanted:
        cursor = after.by_fence[replica["fence"]] = before.by_fence.pop(replica["fence"], Cursor())
        outputs.append(ReplicaOutput(core, name, replica, cursor, since_ms))
    part = await read_part(outputs, after, brief=brief)
    for forgotten, cursor in before.by_fence.items():
        if fence in (None, forgotten) and not cursor.is_done:
            _report_forgotten(part, name, forgotten, cursor)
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
    """Read from each replica until the response is full. `cursors` belong to `outputs`."""
    if brief:
        overhead = sum(_REPLICA_BYTES + 2 * len(output.replica["node_name"]) for output in outputs)
        reader = _PartReader(_BRIEF_CHARACTERS, max(_BRIEF_BYTES_MAX - overhead, _BRIEF_BYTES_MIN))
    else:
        reader = _PartReader(_PART_CHARACTERS)
    await reader.read(outputs)
    return _merge_outputs(outputs, cursors)


def _should_read(former: FormerReplica, cursors: Cursors) -> bool:
    """Whether an ended replica has existed at any time since the client's first request."""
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
    """Reads the replicas' logs concurrently, until all are exhausted or the response is full.

    Args:
        room: number of characters after which no further read is accepted.
        json_room: bytes of JSON that the pieces never exceed; None for no such limit.
    """

    def __init__(self, room: int, json_room: int | None = None) -> None:
        self._room, self._json_room = room, json_room
        self._reads = asyncio.Semaphore(_READS_MAX)
        self._reads_of_node: dict[int, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(_READS_PER_NODE_MAX)
        )
        #: The error of each node that did not respond, so that its other replicas don't wait for it
        #: again.
        self._silent: dict[int, str] = {}

    async def read(self, outputs: Sequence[ReplicaOutput]) -> None:
        # Use a random order, so that the same replicas do not fill every response.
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
            return  # Other reads have filled the part; the next part repeats this read.
        self._room -= sum(
            _PIECE_CHARACTERS
            + len(record["text"])
            + len(record.get("data") or raw_bytes_of(record))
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


def _merge_outputs(outputs: Sequence[ReplicaOutput], cursors: Cursors) -> Output:
    return {
        # Merged and not sorted, so that a replica's pieces keep their order if its node's clock
        # goes back.
        "items": [*heapq.merge(*(output.pieces for output in outputs), key=itemgetter("at_ms"))],
        "errors": [
            {
                "replica": output.replica["name"],
                "node_name": output.replica["node_name"],
                "text": output.error,
            }
            for output in outputs
            if output.error
        ],
        "cursors": str(cursors),
        "replicas": [output.progress() for output in outputs],
    }


def _report_forgotten(part: Output, name: str, fence: int, cursor: Cursor) -> None:
    """Report a gap for a replica that the cluster has forgotten; it keeps one per slot."""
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
