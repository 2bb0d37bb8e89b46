"""Extends systemd's stop timeout for replicas whose `stop.timeout` exceeds the unit's."""

import asyncio
import contextlib
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.node.daemon import notify
lazy from zlayer_native.replicas.guard import GuardClient
lazy from zlayer_native.replicas.settings import STORE_AT_STOP_SECS

#: Seconds between polls of the guard, and for the daemon's own shutdown after the last poll.
_POLL_SECS, _SHUTDOWN_SECS = 10, 60


async def extend_stop(guard_folder: Path) -> None:
    """Ask for more time while a replica is within its stop timeout; run until cancelled.

    A replica that is being killed does not count, so an unkillable process can't delay shutdown.
    """
    while True:
        await asyncio.sleep(_POLL_SECS)
        with contextlib.suppress(OSError, ZLayerError):
            guard = await GuardClient.connect(guard_folder)
            try:
                phases = {replica["phase"] for replica in await guard.list()}
            finally:
                await guard.close()
            if phases & {"stopping", "finishing"}:
                notify.still_stopping(STORE_AT_STOP_SECS + _SHUTDOWN_SECS)
