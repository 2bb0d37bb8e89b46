"""Export, import and move of named volumes. The data streams through this server.

A new copy is staged next to the one in use, and a single log entry switches to it. An interruption
before that entry leaves the old data in use, and one after it the new data.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from typing import Any, TypedDict

from zlayer_native.api.operations import volume_naming
from zlayer_native.api.operations.volume_slots import Slot, new_id, receive
from zlayer_native.client.following.volumes import Tell, Write
from zlayer_native.errors import InvalidRequest, Refused, ZLayerError
from zlayer_native.model.scalars.volume_names import is_shared
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import all_of

#: Seconds between two reports of progress.
_PROGRESS_SECS = 0.1
#: Time limit for cleaning up on the workers. Any copy that remains is listed as `found`.
_CLEAN_UP_SECS = 60.0
#: Seconds within which a worker reports changes on its disk.
REPORT_SECS = 2.0
#: First feature level at which a worker detects changes during an export.
_CHECK_LEVEL = 10

#: Raises unless the caller may move the volume with the given name.
type Check = Callable[[str], Awaitable[None]]


class VolumeCopied(TypedDict):
    """The result of an export, an import or a move."""

    #: Name of each volume. A move includes all volumes of the slot, and those that share their
    #: users.
    names: list[str]
    project: str
    #: The node that has them now.
    node_id: int
    node: str
    #: Size of their archives.
    bytes: int


class _Progress:
    def __init__(self, tell: Tell, whole: int | None) -> None:
        self._tell, self._whole, self._reported_at = tell, whole, 0.0
        self.done = 0

    async def add(self, count: int) -> None:
        self.done += count
        if time.monotonic() - self._reported_at >= _PROGRESS_SECS:
            self._reported_at = time.monotonic()
            whole = self._whole and max(self._whole, self.done)
            await self._tell({"done": self.done, "whole": whole})


async def export(slot: Slot, write: Write, tell: Tell, *, stop: bool, live: bool) -> VolumeCopied:
    """Write a volume's archive. A failed export lacks the end marker, so `import` rejects it.

    Without `stop` or `live`, the export fails if the data changes meanwhile.
    """
    if stop and live:
        raise InvalidRequest("an export takes --stop or --live, but not both", code="invalid")
    await slot.read()
    node_id, check = slot.record["node_id"], not (stop or live)
    progress = _Progress(tell, await _size(slot, [slot.volume]))
    if check and slot.record["state"] != "unused" and slot.worker_level(node_id) < _CHECK_LEVEL:
        raise Refused(
            f"volume {slot.name} is in use, and the worker of {slot.label(node_id)} is too old to"
            " detect changes during an export: use --stop or --live, or upgrade the worker",
            code="older_worker",
        )
    archive = _archive(slot, slot.volume, progress, is_held=stop, check=check)
    async with (
        slot.held() if stop else contextlib.nullcontext(),
        contextlib.aclosing(archive) as chunks,
    ):
        header = volume_naming.SLOT_NAMED_HEADER if slot.is_slot_named() else b""
        async for chunk in chunks:
            if header:  # Nothing is written until the worker has accepted the request.
                await write(header)
                await progress.add(len(header))
                header = b""
            await write(chunk)
    return _result(slot, [slot.name], node_id, progress)


async def import_(
    slot: Slot,
    chunks: AsyncIterator[bytes],
    tell: Tell,
    *,
    node: int | str | None,
    size: int | None,
) -> VolumeCopied:
    """Replace or create a volume's data from an archive. Its replica stops only at the end."""
    await slot.read()
    if (target := slot.node_id if node is None else slot.find_node(node)) is None:
        reason = f"there is no volume {slot.name} in project {slot.project} yet"
        raise InvalidRequest(f"{reason}: to make it, choose its node with --node", code="invalid")
    if node is None and not slot.is_connected(target):
        reason = f"volume {slot.name} is on {slot.label(target)}, which is not connected"
        raise Refused(f"{reason}: start it, or choose another node with --node", code="refused")
    check_can_leave(slot, target, [*slot.records])
    start, chunks = await volume_naming.peek(chunks)
    copy_id = slot.copy_id(slot.volume, new_id(), is_slot_named=volume_naming.is_slot_named(start))
    progress = _Progress(tell, size)

    async def counted() -> AsyncIterator[bytes]:
        async for chunk in chunks:
            yield chunk
            await progress.add(len(chunk))

    await _stage(
        slot, target, _receive_request(slot, slot.volume, target, copy_id, size or 0), counted()
    )
    try:
        async with slot.held():
            await slot.change({"switch": {"node_id": target, "ids": {slot.volume: copy_id}}})
    finally:
        await _clean_up(slot, target, {slot.volume: copy_id})
    await _await_report(slot, target)
    return _result(slot, [slot.name], target, progress)


async def _await_report(slot: Slot, target: int) -> None:
    """Wait briefly until the worker no longer reports the replaced data as unreferenced."""
    with contextlib.suppress(ZLayerError, TimeoutError):
        async with asyncio.timeout(REPORT_SECS):
            while (target, slot.number, slot.volume) in (
                (found["node_id"], found["copy"]["slot"], found["copy"]["name"])
                for found in slot.view["found"]
            ):
                await asyncio.sleep(0.1)
                await slot.read()


async def move(
    slot: Slot, tell: Tell, *, to: int | str | None, check: Check | None = None
) -> VolumeCopied:
    """Move all volumes of a slot to a node; without one, to any that could run its replica.

    Volumes that are tied to them by shared volumes move too, if `check` allows each of their names.
    """
    await slot.read()
    source = slot.record["node_id"]
    target = None if to is None else slot.find_node(to)
    if target == source:
        await tell({"note": f"{slot.name} is on {slot.label(source)} already"})
        return _result(slot, _names([slot]), source, _Progress(tell, 0))
    await _check_place(slot, target)
    if (target := target or slot.view["target"]) is None:
        reason = f"volume {slot.name} has no service that could choose a node: name one with --to"
        raise InvalidRequest(reason, code="invalid")
    for other in (others := slot.tied()):
        if check is not None:
            await check(other.name)
        await other.read()
    slots, size = [slot, *others], 0
    if any(member.node_id != source for member in slots):
        reason = f"another command has changed volume {slot.name} meanwhile: try again"
        raise Refused(reason, code="refused")
    for member in slots:
        size += await _size(member, [*member.records])
    if others:
        tied = ", ".join(_names(others))
        await tell({"note": f"the users of {slot.name} also have {tied}, so all move together"})
    copy_id, progress = new_id(), _Progress(tell, size)
    for member in slots:
        for volume in member.records:
            await member.ask(
                target, _receive_request(member, volume, target, copy_id, size) | {"check": True}
            )
    await _copy_and_switch(slots, (source, target), copy_id, progress, tell)
    return _result(slot, _names(slots), target, progress)


async def _check_place(slot: Slot, target: int | None) -> None:
    """Raise unless the users of a slot's volumes could run on `target`, or with None anywhere."""
    await slot.read(move_slot=slot.number, move_to=target)
    if slot.view["obstacle"]:
        subject = "users" if is_shared(slot.service) else "replica"
        reason = f"volume {slot.name} can't move, since its {subject} could not run there"
        raise Refused(f"{reason}: {slot.view['obstacle']}", code="refused")


async def _copy_and_switch(
    slots: list[Slot], nodes: tuple[int, int], copy_id: int, progress: _Progress, tell: Tell
) -> None:
    """Hold the slots, copy their volumes from one node to the other, and switch all at once."""
    source, target = nodes
    left: list[str] = []
    copies = {slot: slot.copy_ids(copy_id) for slot in slots}
    superseded: dict[Slot, dict[str, int]] = {slot: {} for slot in slots}
    try:
        async with contextlib.AsyncExitStack() as holds:
            for slot in slots:
                await holds.enter_async_context(slot.held())
            for slot in slots:
                for volume, volume_id in copies[slot].items():
                    order = _receive_request(slot, volume, target, volume_id, 0)
                    archive = _archive(slot, volume, progress, is_held=True)
                    async with contextlib.aclosing(archive) as chunks:
                        await _stage(slot, target, order, chunks)
            # Only the source's capacity is reserved. Other work may have filled the target.
            await _check_place(slots[0], target)
            for slot in slots:
                await slot.change("hand_over")
                for volume, record in slot.records.items():
                    mark = {"id": record["id"], "failed_moves": record["failed_moves"]}
                    response = await slot.ask(source, {"supersede": slot.qualified(volume), **mark})
                    superseded[slot][volume] = response["superseded"]
            await slots[0].switch(target, copy_id, slots[1:])
    finally:
        for slot, marked in superseded.items():
            is_in_use = await _clean_up(slot, target, copies[slot])
            stay = await _delete_sources(slot, source, marked) if is_in_use else marked
            left += map(slot.name_of, stay)
    project, where = slots[0].project, slots[0].label(source)
    for name in left:
        remove = f"`zlayerd volume rm {name} --node {source} --project {project}`"
        await tell({"note": f"the old copy is still on {where}: {remove} deletes it"})


def _names(slots: list[Slot]) -> list[str]:
    return [slot.name_of(volume) for slot in slots for volume in slot.records]


def check_can_leave(slot: Slot, target: int, volumes: list[str]) -> None:
    """Refuse to put a slot on another node while its current node has these volumes' data."""
    if slot.view["is_per_node"] and target != slot.number:
        reason = f"slot {slot.number} of a per_node service belongs to node {slot.number}"
        raise InvalidRequest(reason, code="invalid")
    for volume in volumes if slot.node_id != target else ():
        record = slot.records[volume]
        if record["has_data"] is not False and slot.is_connected(record["node_id"]):
            name = slot.name_of(volume)
            raise Refused(
                f"volume {name} is on {slot.label(record['node_id'])}, and a slot's volumes are on"
                f" one node: run `zlayerd volume move {name} --to {target}` first",
                code="refused",
            )


def _result(slot: Slot, names: list[str], node_id: int, progress: _Progress) -> VolumeCopied:
    return {
        "names": names,
        "project": slot.project,
        "node_id": node_id,
        "node": slot.label(node_id).removeprefix("node "),
        "bytes": progress.done,
    }


async def _size(slot: Slot, volumes: list[str]) -> int:
    node_id, ids = slot.record["node_id"], [slot.records[volume]["id"] for volume in volumes]
    request = {"measure": [*map(slot.qualified, volumes)], "ids": ids}
    with await slot.open(node_id, request) as stream, slot.blaming(node_id):
        for _ in volumes:
            if (await receive(stream))[0]["path"] is None:
                raise Refused("its data is missing: see `zlayerd volume ls`", code="refused")
        return int(sum((await receive(stream))[0]["bytes"]))


async def _archive(
    slot: Slot, volume: str, progress: _Progress, *, is_held: bool, check: bool = False
) -> AsyncGenerator[bytes]:
    """Yield a volume's archive. With `is_held`, renew the hold before the final chunk.

    With `check`, the worker fails instead of sending the final chunk if the data has changed.
    """
    record = slot.records[volume]
    # Without a hold, the leader knows whether a "superseded" mark comes from a move that never
    # switched.
    void = record["failed_moves"] + (not is_held and bool(record["has_data"]))
    request = {
        "export": slot.qualified(volume),
        "id": record["id"],
        "idle": is_held,
        "check": check,
    }
    with await slot.open(record["node_id"], request | {"failed_moves": void}) as stream:
        while True:
            with slot.blaming(record["node_id"]):
                head, data = await receive(stream)
            if "eof" in head and is_held:
                await slot.change("renew")
            yield data
            await progress.add(len(data))
            if "eof" in head:
                return


def _receive_request(
    slot: Slot, volume: str, target: int, copy_id: int, size: int
) -> dict[str, Any]:
    record = slot.records.get(volume)
    return {
        "receive": slot.qualified(volume),
        "id": copy_id,
        "replaces": record["id"] if record and record["node_id"] == target else None,
        "bytes": size,
        "user": slot.settings().get("user"),
    }


async def _stage(
    slot: Slot, target: int, order: Mapping[str, Any], chunks: AsyncIterator[bytes]
) -> None:
    """Have a worker unpack an archive beside the volume, and wait until that is durable."""

    async def send(stream: Stream) -> None:
        async for chunk in chunks:
            for offset in range(0, len(chunk), CHUNK_BYTES):
                with slot.blaming(target):
                    await stream.send({"fd": 0}, chunk[offset : offset + CHUNK_BYTES])
        with slot.blaming(target):
            await stream.send({"eof": True})

    async def acknowledged(stream: Stream) -> None:
        with slot.blaming(target):
            await receive(stream)

    with await slot.open(target, order) as stream:
        await acknowledged(stream)
        await all_of(acknowledged(stream), send(stream))


async def _clean_up(slot: Slot, target: int, ids: Mapping[str, int]) -> bool:
    """Activate or delete the staged copies, according to the log; return whether activated."""
    with contextlib.suppress(ZLayerError, TimeoutError):
        async with asyncio.timeout(_CLEAN_UP_SECS):
            await slot.read()
            if ids.items() <= {(name, record["id"]) for name, record in slot.records.items()}:
                for volume, copy_id in ids.items():
                    await slot.ask(target, {"activate": slot.qualified(volume), "id": copy_id})
                return True
            # While the hold lasts, a switch whose response was lost may still commit.
            if slot.is_released:
                for volume, copy_id in ids.items():
                    drop = {"remove": slot.qualified(volume), "id": copy_id, "staged": True}
                    await slot.ask(target, drop)
    return False


async def _delete_sources(slot: Slot, source: int, ids: Mapping[str, int]) -> list[str]:
    """Delete the superseded copies; return the volumes whose copies could not be deleted."""
    left = [*ids]
    for volume, copy_id in ids.items():
        with contextlib.suppress(ZLayerError, TimeoutError):
            async with asyncio.timeout(_CLEAN_UP_SECS):
                await slot.ask(source, {"remove": slot.qualified(volume), "id": copy_id})
                left.remove(volume)
    return left
