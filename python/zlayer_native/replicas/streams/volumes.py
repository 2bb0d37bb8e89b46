"""The stream kind `volumes`: a server's operations on named volumes. See docs/protocol.md.

The worker checks no permissions here. It does check that a request's id matches the data on disk,
and that no replica is using data that is about to change.
"""

import asyncio
import contextlib
import errno
import os
import time
from collections.abc import Callable
from pathlib import Path

from zlayer_native.errors import Refused
from zlayer_native.model.scalars.projects import project_of
from zlayer_native.model.scalars.volume_names import is_shared
from zlayer_native.model.streams.frames import Head
from zlayer_native.model.streams.stream import Stream
from zlayer_native.replicas.account import account_of
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.replicas.storage import volume_archive, volume_store
from zlayer_native.replicas.storage.volume_store import Identity, StoredVolume
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.files import presence
from zlayer_native.system.supervision import start

#: Seconds allowed for an import, whose speed depends on its caller. An idle stream ends sooner.
_IMPORT_SECS = 30 * BULK_SECS
#: Seconds for which an export waits for a stopping replica, and between polls.
_STOP_WAIT_SECS = 600
_STOP_POLL_SECS = 0.1


async def serve(stream: Stream, call: Call) -> None:
    """Carry out one request. Its first known key selects the operation."""
    request, _ = await stream.receive()
    try:
        if "measure" in request:
            await _measure(stream, call, request)
            return
        verb = next((key for key in _VERBS if key in request), "measure")
        volume = StoredVolume(call.processes.folder, request[verb])
        await _VERBS[verb](stream, call, volume, request)
    finally:
        call.processes.disk.note_change()


async def _read[*Arguments, T](
    volume: StoredVolume, function: Callable[[*Arguments], T], *arguments: *Arguments
) -> T:
    """Call a function that reads a volume, in a thread: it may be a mount that hangs."""
    return await Bulkhead("").look_up(str(volume.path), function, *arguments)


async def _change[*Arguments, T](
    volume: StoredVolume, function: Callable[[*Arguments], T], *arguments: *Arguments
) -> T:
    """Call a function that changes a volume, once no replica's start is working on it."""
    slot = volume.path.parent.name
    bulkhead = Bulkhead(slot, claims=[volume_store.claim_of(slot)])
    return await bulkhead.call("changing a volume", function, *arguments)


async def _is_staged(volume: StoredVolume, number: int) -> bool:
    return await _read(volume, volume.copy("staged", number).is_dir)


async def _measure(stream: Stream, call: Call, request: Head) -> None:
    paths = []
    for index, name in enumerate(request["measure"]):
        volume = StoredVolume(call.processes.folder, name)
        staged = volume.copy("staged", request["ids"][index] if "ids" in request else 0)
        path = staged if await _read(volume, staged.is_dir) else volume.path
        paths.append(path)
        await stream.send({"path": str(path) if await _read(volume, path.is_dir) else None})
    try:
        sizes = await run_step("measure", {"folders": paths, "unshared": False})
    except Failure as failure:
        raise Refused(str(failure), code="failed") from None
    await stream.send({"bytes": sizes})


def _check_idle(call: Call, path: Path) -> None:
    """Refuse if a running replica may be using the volume.

    One that is no longer assigned may have any volume of its slot, or any shared one.
    """
    slot, shared = path.parent.name, is_shared(path.parent.name)
    for fence, name in call.driver.live_names().items():
        if project_of(name) == project_of(slot) if shared else name.rpartition(".")[0] == slot:
            replica = call.assignment(fence)
            declared = replica and replica["spec"].get("volumes", {}).get(path.name)
            if replica is None or (
                declared is not None
                and not declared.get("host")
                and declared.get("shared", False) == shared
            ):
                raise Refused("a replica with this volume is still running", code="volume_in_use")


async def _wait_for_stops(call: Call, slot: str) -> None:
    """Wait for the replicas of a slot that are no longer assigned to exit.

    A hold also stops a replica that has dropped the volume, and the server does not wait for that.
    """
    deadline = time.monotonic() + _STOP_WAIT_SECS
    while time.monotonic() < deadline:
        names = call.driver.live_names()
        if all(
            call.assignment(fence) for fence in names if names[fence].rpartition(".")[0] == slot
        ):
            return
        await asyncio.sleep(_STOP_POLL_SECS)


def _check_unmounted(volume: StoredVolume) -> None:
    if volume.is_mounted():
        raise Refused(
            f"a file system is mounted in {volume.path}: unmount it", code="volume_in_use"
        )


async def _require_identity(volume: StoredVolume, number: int) -> Identity:
    """Return the identity of the data if it is the copy with this id; 0 means any."""
    if (identity := await _read(volume, volume.identity)) is None or number not in (0, identity.id):
        what = "no data" if identity is None else "other data than the volume's own"
        raise Refused(f"{volume.path} has {what}: see `zlayerd volume ls`", code="refused")
    return identity


async def _sweep(call: Call, volume: StoredVolume) -> None:
    def delete() -> None:
        volume_store.sweep(volume_store.rubbish(driver.folder, driver.disk.receiving, [slot]))

    driver, slot = call.processes, volume.path.parent
    await Bulkhead(slot.name).call("deleting volumes", delete, secs=BULK_SECS)


async def _remove(stream: Stream, call: Call, volume: StoredVolume, request: Head) -> None:
    """Delete the copy with the `id`. Other data with the same name is kept."""
    number = request.get("id", 0)
    identity = await _read(volume, volume.identity)
    is_removed = await _is_staged(volume, number)
    await _change(volume, volume.set_aside, number)
    if not request.get("staged") and (identity is None or number in (0, identity.id)):
        _check_idle(call, volume.path)
        await _read(volume, _check_unmounted, volume)
        await _change(volume, volume.set_aside)
        is_removed = True
    await _sweep(call, volume)
    await _change(volume, volume_store.remove_empty_slot, volume.path.parent)
    await stream.send({"removed": is_removed})


async def _activate(stream: Stream, call: Call, volume: StoredVolume, request: Head) -> None:
    """Make the staged copy with the `id` the volume's data, as the next start would.

    With `adopt`, also clear the mark that says that a move has superseded the data.
    """
    number = request["id"]
    if await _is_staged(volume, number):
        _check_idle(call, volume.path)
        await _change(volume, volume.activate, number)
    if (await _require_identity(volume, number)).superseded_at is not None and request.get("adopt"):
        await _change(volume, volume.mark, Identity(number))
    await _sweep(call, volume)
    await stream.send({"activated": True})


async def _find(stream: Stream, call: Call, volume: StoredVolume, request: Head) -> None:
    """Confirm that the copy with the `id` is here; with `as`, give it to another slot."""
    if not await _is_staged(volume, request["id"]):
        await _require_identity(volume, request["id"])
    if "as" in request:
        other = StoredVolume(call.processes.folder, request["as"])
        _check_idle(call, volume.path)
        await _read(volume, _check_unmounted, volume)
        if await _read(other, other.identity) is not None:
            raise Refused(f"{other.path} has data already", code="refused")
        await _change(volume, volume.rename, other)
    await stream.send({"found": True})


async def _supersede(stream: Stream, call: Call, volume: StoredVolume, request: Head) -> None:
    """Mark a volume as moved to another node, so that no outdated assignment starts on it."""
    _check_idle(call, volume.path)
    identity = await _require_identity(volume, request["id"])
    latest = max(request["failed_moves"], identity.superseded_at or 0)  # A request may arrive late.
    await _change(volume, volume.mark, Identity(identity.id, latest))
    await stream.send({"superseded": identity.id})


async def _export(stream: Stream, call: Call, volume: StoredVolume, request: Head) -> None:
    """Send the archive. The last frame has the end marker, which the server forwards on success."""
    if request["idle"] or await _is_staged(volume, request["id"]):
        await _wait_for_stops(call, volume.path.parent.name)
        _check_idle(call, volume.path)
        await _change(volume, volume.activate, request["id"])
    if (await _require_identity(volume, request["id"])).is_stale(request["failed_moves"]):
        reason = f"{volume.path} was superseded by a move: see `zlayerd volume ls`"
        raise Refused(reason, code="refused")
    await call.processes.copies.complete_volume(volume.path)
    chunks = volume_archive.pack(volume.path, check=request.get("check", False))
    activity = "exporting a volume"
    bulkhead = Bulkhead(volume.path.parent.name, claims=[f"export {id(chunks)}"])
    try:
        while (chunk := await bulkhead.call(activity, lambda: next(chunks, None))) is not None:
            if chunk:
                await stream.send({"fd": 1}, chunk)
    finally:
        start(bulkhead.call(activity, chunks.close, secs=BULK_SECS))  # Closing a file can hang too.
    await stream.send({"eof": True}, volume_archive.END)


async def _receive(stream: Stream, call: Call, volume: StoredVolume, request: Head) -> None:
    """Stage the archive that follows as the copy with the `id`. `check` only tests the target."""
    owner = await _change(volume, _check_target, volume, request)
    await stream.send({"ready": True})
    if request.get("check"):
        return
    partial = volume.copy("partial", request["id"])
    receiving = call.processes.disk.receiving
    chunks: asyncio.Queue[bytes] = asyncio.Queue(2)
    loop = asyncio.get_running_loop()
    is_over = False

    def pull() -> bytes:
        return b"" if is_over else asyncio.run_coroutine_threadsafe(chunks.get(), loop).result()

    def store() -> None:
        with volume.changing:
            volume.make_parents()
            partial.mkdir(0o700)
        volume_archive.unpack(pull, partial, owner)
        if not is_over:
            partial.rename(volume.copy("staged", request["id"]))
            volume_store.sync_folder(partial.parent)

    async def take() -> None:
        while "eof" not in (frame := await stream.receive())[0]:
            if frame[1]:
                await chunks.put(frame[1])
        await chunks.put(b"")
        await stream.receive()  # Raises when the server has gone.

    receiving.add(partial)
    bulkhead = Bulkhead(volume.path.parent.name)
    storing = start(bulkhead.call("importing a volume", store, secs=_IMPORT_SECS))
    taking = start(take())
    try:
        await asyncio.wait([storing, taking], return_when=asyncio.FIRST_COMPLETED)
        (storing if storing.done() else taking).result()
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise _no_room(volume, "it has run out of room") from None
        raise
    finally:
        taking.cancel()
        is_over = True
        with contextlib.suppress(asyncio.QueueFull):
            chunks.put_nowait(b"")
        await asyncio.wait([storing, taking])
        receiving.discard(partial)
        await _sweep(call, volume)
    await stream.send({"staged": True})


def _check_target(volume: StoredVolume, request: Head) -> tuple[int, int] | None:
    """Refuse a copy that wouldn't fit, or would replace unexpected data. Return its owner."""
    _check_unmounted(volume)
    if presence.is_symlink(volume.path):
        raise Refused(f"{volume.path} is a link, which a copy would replace", code="refused")
    # An earlier import may have been interrupted after the cluster switched to its staged copy.
    # Activate that copy now, so that restoring a backup of the cluster can't bring the copy into
    # use later.
    volume.activate(request["replaces"] or 0)
    existing = volume.identity()
    if existing and existing.superseded_at is None and request["replaces"] not in (0, existing.id):
        reason = f"{volume.path} has other data of that name: adopt or remove it"
        raise Refused(f"{reason}, see `zlayerd volume ls`", code="refused")
    disk = os.statvfs(next(parent for parent in volume.path.parents if presence.exists(parent)))
    if (free := disk.f_bavail * disk.f_frsize) < request["bytes"]:
        needed = f"it needs {-(-request['bytes'] // 2**20)} MiB, and {free >> 20} MiB are free"
        raise _no_room(volume, needed)
    ids = account_of(request["user"]).ids if request["user"] else None
    return None if ids is None else (ids.uid, ids.gid)


def _no_room(volume: StoredVolume, reason: str) -> Refused:
    where = volume.path.parents[1]
    return Refused(f"no room in {where}: {reason}; nothing was changed", code="limit_reached")


_VERBS = {
    "remove": _remove,
    "activate": _activate,
    "find": _find,
    "supersede": _supersede,
    "export": _export,
    "receive": _receive,
}
