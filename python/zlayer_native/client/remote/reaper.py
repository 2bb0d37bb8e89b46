"""Removes the jobs and the secret that a process created, even if that process is killed."""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping
from typing import Any

from zlayer_native.client.connection.connection import Connection
from zlayer_native.client.remote.connection import connect
from zlayer_native.errors import JobNotFound, SecretInUse, SecretNotFound
lazy from zlayer_native.system.windows.calls import wait_for_process

#: Seconds to wait for the jobs to stop: twice the default stop timeout.
_STOP_SECS = 60.0
if sys.platform == "win32":  # Windows has no sessions; Ctrl-C reaches a whole console.
    _OWN_CONSOLE = subprocess.CREATE_NO_WINDOW
else:
    _OWN_CONSOLE = 0


async def remove(cluster: Connection, name: str) -> None:
    """Remove the jobs `NAME-…`, and once they have stopped the secret `NAME`."""
    deadline = time.monotonic() + _STOP_SECS
    removed: set[str] = set()
    while time.monotonic() < deadline:
        jobs = {job.name for job in await cluster.jobs.list() if job.name.startswith(f"{name}-")}
        if not jobs:
            break
        for job in jobs - removed:
            with contextlib.suppress(JobNotFound):
                await cluster.jobs.remove(job)
        removed |= jobs
        await asyncio.sleep(0.2)
    # A job on a lost node may still be using the secret.
    with contextlib.suppress(SecretNotFound, SecretInUse):
        await cluster.secrets.remove(name)


class Reaper:
    """A child process that calls `remove` if this process exits without calling `dismiss`.

    Args:
        name: as for `remove`.
        where: arguments of `connect`.
    """

    def __init__(self, name: str, where: Mapping[str, Any]) -> None:
        order = json.dumps([os.getpid(), name, {**where}], default=os.fspath)
        # In a session of its own: Jupyter signals a kernel's whole process group.
        self._child = subprocess.Popen(  # noqa: S603
            [sys.executable, "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            start_new_session=True,
            creationflags=_OWN_CONSOLE,
        )
        if self._child.stdin:
            with self._child.stdin as pipe:
                pipe.write(order.encode())

    def dismiss(self) -> None:
        """End the child."""
        self._child.kill()
        self._child.wait()


async def _clean_up_after_parent(parent: int, name: str, where: Mapping[str, Any]) -> None:
    connection = connect(**where)  # Resolve it now, because the current context may change.
    # On Windows, `getppid` keeps returning the id of a parent that has exited.
    if sys.platform == "win32":
        await asyncio.to_thread(wait_for_process, parent)
    else:
        # Waiting for EOF on a pipe would fail, because the parent's forks keep it open.
        while os.getppid() == parent:  # noqa: ASYNC110
            await asyncio.sleep(0.5)
    async with connection as cluster:
        await remove(cluster, name)


if __name__ == "__main__":
    asyncio.run(_clean_up_after_parent(*json.load(sys.stdin)))
