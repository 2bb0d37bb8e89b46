"""The stream kind `image`: resolves a tag for a server, which needs no Podman or registry."""

import asyncio
import contextlib
import os
from pathlib import Path

from zlayer_native.errors import Refused
from zlayer_native.model.scalars.image_reference import for_podman
from zlayer_native.model.streams.stream import Stream
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.helper import run_step
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.files.deletion import delete_tree

#: Maximum concurrent lookups; each takes 50 MB.
_LOOKUPS_MAX = 8

_active_folders: set[Path] = set()


async def serve(stream: Stream, call: Call) -> None:
    """Send the `digests` of an `image`, by architecture."""
    request, _ = await stream.receive()
    arguments = {"image": for_podman(request["image"]), "login": request["login"]}
    while len(_active_folders) >= _LOOKUPS_MAX:  # noqa: ASYNC110 - a process may have several event loops
        await asyncio.sleep(0.05)
    call.processes.folder.mkdir(0o700, parents=True, exist_ok=True)
    folder = call.processes.folder / f"lookup-{os.urandom(4).hex()}"
    _active_folders.add(folder)
    try:
        digests = await run_step("resolve", {"folder": folder, **arguments})
    except Failure as failure:
        code = "invalid" if failure.blame == "version" else "failed"
        raise Refused(str(failure), code=code) from None
    finally:
        _active_folders.remove(folder)
        with contextlib.suppress(OSError):
            # Including those left by a killed daemon.
            for done in {*folder.parent.glob("lookup-*")} - _active_folders:
                delete_tree(done)
    await stream.send({"digests": digests})
