"""Finds out which containers this node can run, by starting one."""

import asyncio
import contextlib
import os
import shutil
from collections.abc import Callable
from pathlib import Path

from zlayer_native.replicas.account import Ids
from zlayer_native.system.backoff import backoff
from zlayer_native.system.files.deletion import delete_tree, try_delete_tree
from zlayer_native.system.log import get_logger
from zlayer_native.system.machine.fingerprint import boot_key
from zlayer_native.system.supervision import end_process, kill_group, start_process
lazy from zlayer_native.model.generated.inventory import ContainerSupport
lazy from zlayer_native.replicas.containers import oci

#: Initial and maximum timeout of a test container, in seconds.
_TEST_SECS, _TEST_SECS_MAX = 30.0, 600.0
_TOO_SLOW = "a test container did not end within"
#: An older crun ignores the option that makes mounts below a folder read-only.
_TEST = "if [ -w /sys/fs/cgroup ]; then echo crun is older than 1.4 >&2; exit 1; fi"
_REMEDY = (
    "containers need Linux 5.12, and root or user namespaces (sysctl user.max_user_namespaces,"
    " kernel.apparmor_restrict_unprivileged_userns); the systemd unit must not restrict namespaces"
)

_log = get_logger(__name__)


async def find_support(folder: Path, secs: float | None = None) -> ContainerSupport | None:
    """Return what this node can run, and log what it lacks. `folder` is this daemon's own.

    Returns None if a test container took too long, as on a busy machine: see `keep_testing`.
    """
    if (crun := shutil.which("crun")) is None:
        _log.info("this node runs no images or sandboxes", hint="install crun and podman")
        return "no_crun"
    if reason := await _test_once(folder, Path(crun), secs):
        is_slow = reason.startswith(_TOO_SLOW)
        plain_reason = (
            reason if is_slow else await try_container(folder, with_overlay=False, secs=secs)
        )
        if plain_reason.startswith(_TOO_SLOW):
            _log.warning(
                "this node runs no images or sandboxes yet; trying again", why=plain_reason
            )
            return None
        if plain_reason:
            _log.warning("this node can't run images or sandboxes", why=plain_reason, hint=_REMEDY)
            return "failed"
        _log.info("this node runs no images", why=reason, hint="put data_dir on ext4, XFS or Btrfs")
        return "no_overlay"
    if shutil.which("podman") is None:
        _log.info("this node runs no images", hint="install podman")
        return "no_podman"
    if reason := await why_no_pulls():
        _log.warning("this node runs no images", why=reason, hint=_REMEDY)
        return "no_podman"
    return "images"


async def keep_testing(folder: Path, announce: Callable[[ContainerSupport], None]) -> None:
    """Repeat a test that timed out, doubling its timeout, and announce the result."""
    timeouts = backoff(2 * _TEST_SECS, _TEST_SECS_MAX)
    support = None
    while support is None:
        support = await find_support(folder, next(timeouts))
    _log.info("the test container has ended in time", containers=support)
    announce(support)


async def why_no_pulls() -> str:
    """Return why Podman can't get the namespaces that a pull needs; empty if it can."""
    words = ["unshare", *(["--map-root-user"] if os.geteuid() != 0 else []), "--mount"]
    try:
        child = await start_process(*words, "true", stderr=asyncio.subprocess.PIPE)
    except OSError as error:
        return f"pulls need `unshare` of util-linux: {error.strerror}"
    try:
        _, stderr = await child.communicate()
    finally:
        await end_process(child)
    reason = stderr.decode(errors="replace").strip()
    return f"pulls need `{' '.join(words)}`, which fails: {reason}" if child.returncode else ""


async def _test_once(folder: Path, crun: Path, secs: float | None) -> str:
    """Test once per boot and crun binary; a success is cached, so a restart does not wait."""
    marker = folder / ".containers-tested"
    cache_key = ""
    with contextlib.suppress(OSError, ValueError):
        cache_key = f"{boot_key()} {os.geteuid()} {os.stat(crun).st_ctime_ns}"  # noqa: PTH116
        if marker.read_text() == cache_key:
            return ""
    with contextlib.suppress(OSError):
        for left in marker.parent.glob(".container-test-*"):
            delete_tree(left)
    if not (reason := await try_container(folder, with_overlay=True, secs=secs)):
        with contextlib.suppress(OSError):
            marker.touch(0o600)
            marker.write_text(cache_key)
    return reason


async def try_container(folder: Path, *, with_overlay: bool, secs: float | None = None) -> str:
    """Return why a test container does not run; empty if it runs."""
    secs = secs or _TEST_SECS
    # The leading dot makes the check of the data folder ignore this folder, if a killed process
    # leaves it behind.
    test_folder = folder / f".container-test-{os.urandom(4).hex()}"
    config = oci.configuration(Ids(0, 0, []), "/", oci.system_folders())
    layers = ["../layer"] if with_overlay else []
    container = oci.container(test_folder, config, layers) | {"scratch": ["layer"]}
    try:
        with oci.launcher(container, ["/bin/sh", "-c", _TEST], {}) as (command, descriptor):
            child = await start_process(
                *command,
                pass_fds=[descriptor],
                env={},
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.DEVNULL,
                stderr=asyncio.subprocess.PIPE,
                start_new_session=True,
            )
        try:
            async with asyncio.timeout(secs):
                _, stderr = await child.communicate()
        except BaseException:
            await kill_group(child)  # With crun, which would go on writing into the folder.
            raise
        finally:
            await end_process(child)
    except OSError as error:
        return str(error) or f"{_TOO_SLOW} {secs:g} s"
    finally:
        try_delete_tree(test_folder)  # A launcher that was killed has left it.
    last = stderr.decode(errors="replace").strip().rpartition("\n")[2]
    return last or f"exit code {child.returncode}" if child.returncode else ""
