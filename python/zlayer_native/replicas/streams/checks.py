"""The stream kind `checks`: runs the checks of `zlayerd doctor` on this machine."""

import asyncio
import os
import re
import weakref
from dataclasses import asdict
from pathlib import Path
from typing import Any

from zlayer_native.model.streams.stream import Stream
from zlayer_native.replicas.checks.calling import call as call_function
from zlayer_native.replicas.checks.subject import Subject
from zlayer_native.replicas.guarded.guard_driver import GuardDriver
from zlayer_native.replicas.streams.call import Call
from zlayer_native.system.supervision import start

#: Seconds for which callers share the result of a run, which starts a process and a container.
_SHARED_SECS = 10.0
#: Matches the cgroup of a unit installed by `zlayerd setup` or as the manual describes.
_UNIT = re.compile(r"/(zlayerd[\w-]*\.service)$", re.MULTILINE)

#: The current or just finished run, for each driver.
_runs: weakref.WeakKeyDictionary[object, asyncio.Task[Any]] = weakref.WeakKeyDictionary()


async def serve(stream: Stream, call: Call) -> None:
    """Send the `checks`. They run in a separate process, with the daemon's rights."""
    driver = call.processes
    if (run := _runs.get(driver)) is None:
        function = "zlayer_native.replicas.checks.node:check_node"
        run = _runs[driver] = start(call_function(function, asdict(_subject(driver))))
        run.add_done_callback(
            lambda done: done.get_loop().call_later(_SHARED_SECS, _runs.pop, driver, None)
        )
    await stream.send({"checks": await asyncio.shield(run)})


def _subject(driver: GuardDriver) -> Subject:
    unit = _UNIT.search(Path("/proc/self/cgroup").read_text())
    return Subject(
        role="server" if driver.folder.parent == driver.data_dir else "worker",
        data_dir=str(driver.data_dir.absolute()),
        replica_user=driver.accounts.user,
        project_accounts=driver.accounts.separates_projects,
        unit=unit[1] if unit else "",
        pid=os.getpid(),
        network_range=driver.network.range,
        network_port=driver.network.port,
    )
