"""The kind `volumes`: a server has named volumes measured, or one deleted."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from pathlib import Path

from zlayer_native.errors import Refused
from zlayer_native.replicas import workdir
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.replicas.streams.call import Call
from zlayer_native.replicas.volumes import record_of
from zlayer_native.streams.stream import Stream

_NAME = re.compile(r"(\w[\w.-]*\.\d+)\.([\w-]+)", re.ASCII)
_REMOVED = ".removed-"


async def serve(stream: Stream, call: Call) -> None:
    """Delete the volume `remove`; or send the `path`, then the `bytes`, of each of `measure`."""
    request, _ = await stream.receive()
    if "remove" in request:
        _set_aside(call, path := _path(call, request["remove"]))
        await asyncio.to_thread(_delete_removed, path.parent)
        await stream.send({"removed": True})
        return
    paths = [_path(call, name) for name in request["measure"]]
    for path in paths:
        await stream.send({"path": str(path) if path.is_dir() else None})
    try:
        sizes = await run_step("measure", {"folders": paths, "unshared": False})
    except Failure as failure:
        raise Refused(str(failure), code="failed") from None
    await stream.send({"bytes": sizes})


def _path(call: Call, name: str) -> Path:
    if not (found := _NAME.fullmatch(name)):
        raise ValueError(name)
    return workdir.volumes_folder(call.processes.folder).joinpath(*found.groups())


def _set_aside(call: Call, path: Path) -> None:
    """Rename a volume that no replica has, so that no later one finds a part of the data."""
    slot = path.parent
    for fence, name in call.driver.live_names().items():
        if name.rpartition(".")[0] == slot.name:
            replica = call.assignment(fence)
            own = {} if replica is None else replica["spec"].get("volumes", {}).get(path.name)
            if own is not None and not own.get("host"):
                raise Refused("a replica with this volume is still running", code="volume_in_use")
    if workdir.has_mount(path.resolve()):
        raise Refused(f"a file system is mounted in {path}: unmount it", code="volume_in_use")
    with contextlib.suppress(FileNotFoundError):
        path.rename(slot / f"{_REMOVED}{os.urandom(8).hex()}")
    record_of(path, call.processes.folder).unlink(missing_ok=True)


def _delete_removed(slot: Path) -> None:
    for removed in [*slot.glob(f"{_REMOVED}*")]:  # Also what an interrupted call has left.
        workdir.delete_tree(removed)
    with contextlib.suppress(OSError):
        slot.rmdir()
