"""Whether hard limits are enforced, and whether replicas can be given the machine's GPUs."""

import contextlib
import importlib.util
import sys
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.replicas.checks.subject import Check, Subject, command, failed, passed, warned
from zlayer_native.replicas.guard import GuardClient
from zlayer_native.system.files import presence
from zlayer_native.system.machine import gpus, systemd_version
lazy from zlayer_native.replicas.containers.devices import GENERATE, add_gpus

_NEEDED = {"cpu", "memory"}
_CONTROLLERS = Path("/sys/fs/cgroup/cgroup.controllers")
_NOT_ENFORCED = "`resources.limit: hard` is not enforced"


async def check_limits(subject: Subject) -> Check:
    """Ask the guard which cgroup controllers it has, and find out why if it lacks some."""
    name = "hard-limits"
    isolation = await _isolation(subject.guard_folder)
    if set(isolation.get("controllers", ())) >= _NEEDED:
        return passed(name, "the kernel enforces limits of CPU and memory")
    if not _has_controllers():
        return warned(name, f"{_NOT_ENFORCED}: it needs cgroup v2 with the controllers cpu, memory")
    if not subject.unit:
        return warned(name, f"{_NOT_ENFORCED} without a systemd unit for the guard")
    version = systemd_version.installed_version() or 0
    if version < systemd_version.SUBGROUPS_SINCE:
        needed = systemd_version.SUBGROUPS_SINCE
        return warned(name, f"{_NOT_ENFORCED}: it needs systemd {needed}, and this is {version}")
    if not subject.pid:
        return warned(name, "this can't be checked while the daemon is stopped")
    detail = f"{_NOT_ENFORCED}: the guard has no delegated cgroup of its own"
    fix = [command("zlayerd", "setup", subject.role)]
    if isolation:
        detail += "; to move the guard into its unit, this node's replicas must stop once"
        fix += [command("systemctl", verb, subject.unit) for verb in ("stop", "start")]
    return failed(name, detail, " && ".join(fix))


def _has_controllers() -> bool:
    return presence.exists(_CONTROLLERS) and set(_CONTROLLERS.read_text().split()) >= _NEEDED


async def _isolation(folder: Path) -> dict[str, Any]:
    """Return the guard's isolation settings; empty if no guard is listening."""
    with contextlib.suppress(OSError, ZLayerError):
        guard = await GuardClient.connect(folder)
        await guard.close()
        return dict(guard.hello["isolation"])
    return {}


async def check_gpus(subject: Subject, *, runs_images: bool) -> Check:
    """Check that the daemon finds the GPUs, and that a container image could be given them."""
    has_driver = presence.exists(gpus.CONTROL_DEVICE)
    if has_driver and importlib.util.find_spec("pynvml") is None:
        install = command(sys.executable, "-m", "pip", "install", "nvidia-ml-py")
        detail = "this machine has NVIDIA's driver, but the extra `gpu` is not installed"
        return failed("gpus", detail, subject.and_restart(install))
    if not (usable := await gpus.find_gpus()):
        if has_driver:
            return failed("gpus", "NVIDIA's driver lists no GPU: check that `nvidia-smi` works")
        return passed("gpus", "this machine has no NVIDIA driver")
    if runs_images:
        try:
            add_gpus({"mounts": []}, list(usable), usable)
        except OSError as error:
            return failed("gpus", f"images can't use the GPUs: {error}", GENERATE)
    return passed("gpus", f"{len(usable)} can be given to replicas")
