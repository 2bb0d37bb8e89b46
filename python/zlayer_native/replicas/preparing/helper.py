"""Runs a step in a helper process, which keeps its memory and CPU use out of the daemon."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.system.processes import own_package
from zlayer_native.system.processes.interpreter import find_interpreter
from zlayer_native.system.supervision import end_process, start_process

#: The helper's program. It imports the package from the same `sys.path` as this process.
_BOOT = (
    "import json, sys; sys.path[:] = json.loads(sys.stdin.readline());"
    " from zlayer_native.replicas.preparing.helper_main import main; main()"
)
#: Maximum length of a line from the helper, which splits a tool's output into shorter pieces.
_LINE_BYTES_MAX = 1 << 20
#: Seconds to wait for a killed helper. A hanging mount may hold it forever.
_KILL_SECS = 5.0


async def run_step(
    step: str, arguments: dict[str, Any], output: Callable[[str], Awaitable[None]] | None = None
) -> Any:
    """Run a step of `helper_main`, and return its result. Cancellation kills all its processes.

    Args:
        step: its name.
        arguments: its function's arguments, sent as JSON.
        output: receives the output of its tools.

    Raises:
        Failure: the step has failed.
        OSError: the process can't be started.
    """
    child = await start_process(
        *(find_interpreter(), "-S", "-P", "-c", _BOOT),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
        limit=_LINE_BYTES_MAX,
    )
    assert child.stdin is not None and child.stdout is not None  # noqa: S101, PT018 - pipes
    last_line = ""
    try:
        lines = (json.dumps(own_package.search_path()), json.dumps([step, arguments], default=str))
        child.stdin.write("".join(f"{line}\n" for line in lines).encode())
        async for line in child.stdout:
            match json.loads(line) if line.startswith(b'{"') else None:
                case {"done": result}:
                    return result
                case {"failed": text, "blame": blame}:
                    raise Failure(text, blame)
                case {"output": text} if output is not None:
                    await output(text)
                case _:
                    last_line = line.decode(errors="replace").strip()
    finally:
        # The helper waits to be killed, so its pid can't have been reused unless it has died.
        if child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
        child.stdin.close()
        try:
            async with asyncio.timeout(_KILL_SECS):
                await child.wait()
        except TimeoutError:
            await end_process(child)
    raise Failure(
        f"the helper process for '{step}' exited ({child.returncode}) {last_line}", "node"
    )


async def copy_artifact(
    source: str | Path, target: Path, ids: Mapping[str, Any] | None, *, is_built: bool
) -> None:
    """Fill an empty folder for the user with these `ids`; raises as `run_step`.

    Args:
        source: an unpacked artifact, or the cache entry of a built one.
        target: the empty folder.
        ids: the user's `uid`, `gid` and `groups`; None for this process's user.
        is_built: `source` has installed packages, whose paths must lead into the copy.
    """
    if is_built:
        await run_step("clone", {"code": source, "target": target, "ids": ids})
    else:
        owner = [ids["uid"], ids["gid"]] if ids else None
        await run_step("copy", {"source": source, "target": target, "owner": owner})
