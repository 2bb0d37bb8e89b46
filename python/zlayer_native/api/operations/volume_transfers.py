"""Export, import and move of named volumes. The data passes through this server, unstored.

A new copy is staged beside what is in use, and one entry of the log switches to it. Whatever is
cut before that entry leaves the old data in use, and whatever is cut after it, the new.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from typing import Any, TypeAlias, TypedDict

from zlayer_native.api.operations.volume_slots import Slot, new_id, receive
from zlayer_native.client.following.volumes import Tell, Write
from zlayer_native.errors import InvalidRequest, Refused, ZLayerError
from zlayer_native.model.scalars.volume_names import is_shared
from zlayer_native.model.streams.frames import CHUNK_BYTES
from zlayer_native.model.streams.stream import Stream
from zlayer_native.system.supervision import all_of
from zlayer_native.system.time_limits import time_limit

#: Seconds between two reports of progress.
_PROGRESS_SECS = 0.1
#: Seconds for tidying up on the workers. What is left after them is listed as `found`.
_TIDY_SECS = 60.0
#: Seconds in which a worker reports what is new on its disk.
REPORT_SECS = 2.0

#: Raises unless the caller may move the volume with a name.
Check: TypeAlias = Callable[[str], Awaitable[None]]


class VolumeCopied(TypedDict):
    """The result of an export, an import or a move."""

    #: Name of each volume. A move takes all those of the slot, and those that share their users.
    names: list[str]
    project: str
    #: The node that has them now.
    node_id: int
    node: str
    #: Size of their archives.
    bytes: int


class _Progress:
    def __init__(self, tell: Tell, whole: int | None) -> None:
        self._tell, self._whole, self._told_at = tell, whole, 0.0
        self.done = 0

    async def add(self, count: int) -> None:
        self.done += count
        if time.monotonic() - self._told_at >= _PROGRESS_SECS:
            self._told_at = time.monotonic()
            whole = self._whole and max(self._whole, self.done)
            await self._tell({"done": self.done, "whole": whole})


async def export(slot: Slot, write: Write, tell: Tell, *, stop: bool) -> VolumeCopied:
    """Write a volume's archive. One that fails has no end, so that `import` refuses it."""
    await slot.read()
    node_id = slot.record["node_id"]
    if stop:
        slot.check_upgraded()
    progress = _Progress(tell, await _size(slot, [slot.volume]))
    if not stop and slot.record["state"] != "unused":
        note = f"{slot.name} is in use, so the copy may be inconsistent; --stop stops its replica"
        await tell({"note": f"{note} meanwhile"})
    async with (
        slot.held() if stop else contextlib.nullcontext(),
        contextlib.aclosing(_archive(slot, slot.volume, progress, is_held=stop)) as chunks,
    ):
        async for chunk in chunks:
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
    """Replace a volume's data by an archive, or make the volume. Its replica stops last."""
    await slot.read()
    slot.check_upgraded()
    if (target := slot.node_id if node is None else slot.find_node(node)) is None:
        why = f"there is no volume {slot.name} in project {slot.project} yet"
        raise InvalidRequest(f"{why}: to make it, choose its node with --node", code="invalid")
    if node is None and not slot.is_connected(target):
        why = f"volume {slot.name} is on {slot.label(target)}, which is not connected"
        raise Refused(f"{why}: start it, or choose another node with --node", code="refused")
    check_can_leave(slot, target, [*slot.records])
    number, progress = new_id(), _Progress(tell, size)

    async def counted() -> AsyncIterator[bytes]:
        async for chunk in chunks:
            yield chunk
            await progress.add(len(chunk))

    await _stage(slot, target, _order(slot, slot.volume, target, number, size or 0), counted())
    try:
        async with slot.held():
            await slot.change({"switch": {"node_id": target, "ids": {slot.volume: number}}})
    finally:
        await _tidy(slot, target, number, [slot.volume])
    await _await_report(slot, target)
    return _result(slot, [slot.name], target, progress)


async def _await_report(slot: Slot, target: int) -> None:
    """Wait briefly for the worker's report. Until then, the replaced data is listed as found."""
    with contextlib.suppress(ZLayerError, TimeoutError):
        async with time_limit(REPORT_SECS):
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

    Those that shared volumes tie to them move too, if `check` allows each of their names.
    """
    await slot.read()
    slot.check_upgraded()
    source = slot.record["node_id"]
    target = None if to is None else slot.find_node(to)
    if target == source:
        await tell({"note": f"{slot.name} is on {slot.label(source)} already"})
        return _result(slot, _names([slot]), source, _Progress(tell, 0))
    await slot.read(move_slot=slot.number, move_to=target)
    if slot.view["obstacle"]:
        who = "users" if is_shared(slot.service) else "replica"
        why = f"volume {slot.name} can't move, since its {who} could not run there"
        raise Refused(f"{why}: {slot.view['obstacle']}", code="refused")
    if (target := target or slot.view["target"]) is None:
        why = f"volume {slot.name} has no service that could choose a node: name one with --to"
        raise InvalidRequest(why, code="invalid")
    for other in (others := slot.tied()):
        if check is not None:
            await check(other.name)
        await other.read()
    slots, size = [slot, *others], 0
    if any(one.node_id != source for one in slots):
        why = f"another command has changed volume {slot.name} meanwhile: try again"
        raise Refused(why, code="refused")
    for one in slots:
        size += await _size(one, [*one.records])
    if others:
        tied = ", ".join(_names(others))
        await tell({"note": f"the users of {slot.name} also have {tied}, so all move together"})
    number, progress = new_id(), _Progress(tell, size)
    for one in slots:
        for volume in one.records:
            await one.ask(target, _order(one, volume, target, number, size) | {"check": True})
    await _copy_and_switch(slots, (source, target), number, progress, tell)
    return _result(slot, _names(slots), target, progress)


async def _copy_and_switch(
    slots: list[Slot], nodes: tuple[int, int], number: int, progress: _Progress, tell: Tell
) -> None:
    """Hold the slots, copy their volumes from one node to the other, and switch all at once."""
    (source, target), left = nodes, list[str]()
    volumes = {slot: [*slot.records] for slot in slots}
    superseded: dict[Slot, dict[str, int]] = {slot: {} for slot in slots}
    try:
        async with contextlib.AsyncExitStack() as holds:
            for slot in slots:
                await holds.enter_async_context(slot.held())
            for slot in slots:
                for volume in volumes[slot]:
                    order = _order(slot, volume, target, number, 0)
                    archive = _archive(slot, volume, progress, is_held=True)
                    async with contextlib.aclosing(archive) as chunks:
                        await _stage(slot, target, order, chunks)
            for slot in slots:
                await slot.change("hand_over")
                for volume, record in slot.records.items():
                    mark = {"id": record["id"], "failed_moves": record["failed_moves"]}
                    done = await slot.ask(source, {"supersede": slot.qualified(volume), **mark})
                    superseded[slot][volume] = done["superseded"]
            await slots[0].switch(target, number, slots[1:])
    finally:
        for slot, marked in superseded.items():
            is_in_use = await _tidy(slot, target, number, volumes[slot])
            stay = await _delete_sources(slot, source, marked) if is_in_use else marked
            left += map(slot.name_of, stay)
    project, where = slots[0].project, slots[0].label(source)
    for name in left:
        remove = f"`zlayerd volume rm {name} --node {source} --project {project}`"
        await tell({"note": f"the old copy is still on {where}: {remove} deletes it"})


def _names(slots: list[Slot]) -> list[str]:
    return [slot.name_of(volume) for slot in slots for volume in slot.records]


def check_can_leave(slot: Slot, target: int, volumes: list[str]) -> None:
    """Refuse to put a slot on another node while its own has the data of these volumes."""
    if slot.view["is_per_node"] and target != slot.number:
        why = f"slot {slot.number} of a per_node service belongs to node {slot.number}"
        raise InvalidRequest(why, code="invalid")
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
    node_id, ids = slot.record["node_id"], [slot.records[one]["id"] for one in volumes]
    request = {"measure": [*map(slot.qualified, volumes)], "ids": ids}
    with await slot.open(node_id, request) as stream, slot.blaming(node_id):
        for _ in volumes:
            if (await receive(stream))[0]["path"] is None:
                raise Refused("its data is missing: see `zlayerd volume ls`", code="refused")
        return int(sum((await receive(stream))[0]["bytes"]))


async def _archive(
    slot: Slot, volume: str, progress: _Progress, *, is_held: bool
) -> AsyncGenerator[bytes]:
    """Yield a volume's archive. Its end follows only if the slot was held throughout, as asked."""
    record = slot.records[volume]
    # Without a hold, the leader knows whether a mark is that of a move that has not switched.
    void = record["failed_moves"] + (not is_held and bool(record["has_data"]))
    request = {"export": slot.qualified(volume), "id": record["id"], "idle": is_held}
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


def _order(slot: Slot, volume: str, target: int, number: int, size: int) -> dict[str, Any]:
    record = slot.records.get(volume)
    return {
        "receive": slot.qualified(volume),
        "id": number,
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
            for at in range(0, len(chunk), CHUNK_BYTES):
                with slot.blaming(target):
                    await stream.send({"fd": 0}, chunk[at : at + CHUNK_BYTES])
        with slot.blaming(target):
            await stream.send({"eof": True})

    async def answer(stream: Stream) -> None:
        with slot.blaming(target):
            await receive(stream)

    with await slot.open(target, order) as stream:
        await answer(stream)
        await all_of(answer(stream), send(stream))


async def _tidy(slot: Slot, target: int, number: int, volumes: list[str]) -> bool:
    """Put the staged copies to use or delete them, as the log says; return whether in use."""
    with contextlib.suppress(ZLayerError, TimeoutError):
        async with time_limit(_TIDY_SECS):
            await slot.read()
            records = [slot.records.get(volume) for volume in volumes]
            if all(one and one["id"] == number for one in records):
                for volume in volumes:
                    await slot.ask(target, {"activate": slot.qualified(volume), "id": number})
                return True
            # While the hold lasts, a switch whose answer was lost may still come.
            if slot.is_released:
                for volume in volumes:
                    drop = {"remove": slot.qualified(volume), "id": number, "staged": True}
                    await slot.ask(target, drop)
    return False


async def _delete_sources(slot: Slot, source: int, ids: Mapping[str, int]) -> list[str]:
    """Delete the superseded copies; return the volumes of those that stay."""
    left = [*ids]
    for volume, number in ids.items():
        with contextlib.suppress(ZLayerError, TimeoutError):
            async with time_limit(_TIDY_SECS):
                await slot.ask(source, {"remove": slot.qualified(volume), "id": number})
                left.remove(volume)
    return left
