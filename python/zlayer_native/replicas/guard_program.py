"""Finds the guard's executable, and starts a guard if none is listening."""

import asyncio
import errno
import os
from pathlib import Path

from zlayer_native.errors import ZLayerError
from zlayer_native.system.processes import own_package, soft_limits
from zlayer_native.system.supervision import end_process, start_process

#: Overrides the guard's path, for packagers that install programs elsewhere. It differs from
#: ZLAYER_GUARD, in which replicas find their guard's name.
VARIABLE = "ZLAYER_GUARD_PROGRAM"
#: Seconds for a new guard to start listening. It first stops what an earlier guard left behind.
_START_SECS = 120


def find_guard() -> Path:
    """Path of the guard: `ZLAYER_GUARD_PROGRAM`, or the one in the package.

    Raises:
        ZLayerError: there is none.
    """
    named = os.environ.get(VARIABLE)
    path = Path(named) if named else own_package.FOLDER / "_bin" / "zlayer-guard"
    if not os.access(path, os.X_OK):
        raise ZLayerError(
            f"{path}: the guard executable (the replica supervisor) was not found: install"
            " zlayer-native with pip, which builds it (`python tools/build_backend.py` in a"
            f" source tree), or set {VARIABLE}"
        )
    return path.absolute()


def is_run_by(pid: int, program: Path) -> bool:
    """Whether a process runs this exact file, and not an older one at the same path."""
    try:
        return program.samefile(f"/proc/{pid}/exe")
    except OSError:
        return False


async def start_guard(folder: Path, *, cgroup: str = "auto") -> None:
    """Start a guard in the background; it outlives this process. Returns when it listens.

    Raises:
        ZLayerError: the guard could not start; the message is the guard's.
    """
    limits = ",".join(f"{name}={soft}" for name, soft in soft_limits.at_start().items())
    try:
        child = await start_process(
            *_command(folder, cgroup),
            env={**os.environ, "ZLAYER_GUARD_SOFT_LIMITS": limits},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.PIPE,
        )
    except OSError as error:
        if error.errno != errno.ENOEXEC:
            raise
        raise ZLayerError(
            f"the guard did not start: {error.filename} is damaged, or built for another"
            " processor: install zlayer-native again on this machine, without an emulator"
        ) from None
    try:
        async with asyncio.timeout(_START_SECS):
            _, stderr = await child.communicate()
    except TimeoutError:
        raise ZLayerError(f"the guard did not start within {_START_SECS} s") from None
    finally:
        await end_process(child)
    if child.returncode != 0:
        text = stderr.decode(errors="replace").strip().removeprefix("zlayer-guard: ")
        raise ZLayerError(f"the guard did not start: {text}")


def _command(folder: Path, cgroup: str) -> list[str]:
    return [str(find_guard()), "start", "--dir", str(folder.absolute()), "--cgroup", cgroup]
