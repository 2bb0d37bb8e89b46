"""The stream kind `image`: resolves a tag for a server, which needs no Podman or registry."""

from __future__ import annotations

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
_AT_ONCE = 8

_open: set[Path] = set()


async def serve(stream: Stream, call: Call) -> None:
    """Send the `digests` of an `image`, by architecture."""
    request, _ = await stream.receive()
    order = {"image": for_podman(request["image"]), "login": request["login"]}
    while len(_open) >= _AT_ONCE:  # noqa: ASYNC110 - a process may have several event loops
        await asyncio.sleep(0.05)
    call.processes.folder.mkdir(0o700, parents=True, exist_ok=True)
    folder = call.processes.folder / f"lookup-{os.urandom(4).hex()}"
    _open.add(folder)
    try:
        digests = await run_step("resolve", {"folder": folder, **order})
    except Failure as failure:
        code = "invalid" if failure.blame == "version" else "failed"
        raise Refused(str(failure), code=code) from None
    finally:
        _open.remove(folder)
        with contextlib.suppress(OSError):
            # Including those left by a killed daemon.
            for done in {*folder.parent.glob("lookup-*")} - _open:
                delete_tree(done)
    await stream.send({"digests": digests})
