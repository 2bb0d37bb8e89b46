"""Has systemd wait for replicas whose `stop.timeout` is longer than their daemon's unit allows."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.node.daemon import notify

#: Seconds between two questions to the guard, and for what the daemon does after the last one.
_POLL_SECS, _GOODBYE_SECS = 10, 60


async def extend_stop(guard_folder: Path) -> None:
    """Ask for more time while a replica is within its stop timeout; run until cancelled.

    One that is being killed does not count, so a process that can't end holds no shutdown up.
    """
    while True:
        await asyncio.sleep(_POLL_SECS)
        # Most stops are over by now, and a server without replicas never loads these.
        from zlayer_native.replicas.guard import GuardClient
        from zlayer_native.replicas.settings import STORE_AT_STOP_SECS

        with contextlib.suppress(OSError, ZLayerError):
            guard = await GuardClient.connect(guard_folder)
            try:
                phases = {replica["phase"] for replica in await guard.list()}
            finally:
                await guard.close()
            if phases & {"stopping", "finishing"}:
                notify.still_stopping(STORE_AT_STOP_SECS + _GOODBYE_SECS)
