"""Checks whether this account can run sandboxes and images, with the daemon's start-up tests."""

import contextlib
import os
import shutil
from pathlib import Path

from zlayer_native.replicas.checks.subject import Check, Subject, command, failed, passed
from zlayer_native.replicas.containers import support
from zlayer_native.system.files.deletion import temporary_folder

#: Kernel settings that disable user namespaces at 0, each with a value that enables them.
_SWITCHES = {"user.max_user_namespaces": 15000, "kernel.unprivileged_userns_clone": 1}


def is_kept_by_apparmor() -> bool:
    """Whether an account other than root needs an AppArmor profile for user namespaces."""
    return _sysctl("kernel.apparmor_restrict_unprivileged_userns") == "1"


async def check_containers(subject: Subject) -> list[Check]:
    """Return the checks `sandboxes` and `images`."""
    if missing := [name for name in ("crun", "podman") if shutil.which(name) is None]:
        install = subject.install(missing)
        images = failed("images", f"{' and '.join(missing)} must be installed", install)
        if "crun" in missing:
            return [failed("sandboxes", "crun must be installed", install), images]
    with contextlib.ExitStack() as exits:
        folder = subject.guard_folder.parent
        if not os.access(folder, os.W_OK):
            folder = exits.enter_context(temporary_folder(parent=Path("/var/tmp")))  # noqa: S108
        reason = await support.try_container(folder, with_overlay=True)
        if reason and (plain_reason := await support.try_container(folder, with_overlay=False)):
            detail, fix = _explain_failure(
                subject, f"a test container did not start: {plain_reason}"
            )
            return [failed("sandboxes", detail, fix), failed("images", detail, fix)]
    sandboxes = passed("sandboxes", "a test container ran")
    if missing:
        return [sandboxes, images]
    if reason:
        detail = f"an overlay can't be mounted ({reason}): put data_dir on ext4, XFS or Btrfs"
        return [sandboxes, failed("images", detail)]
    if reason := await support.why_no_pulls():
        return [sandboxes, failed("images", *_explain_failure(subject, reason))]
    users = "" if os.geteuid() == 0 else "; each has one user, so no subordinate ids are needed"
    return [sandboxes, passed("images", f"Podman and crun can run them{users}")]


def _explain_failure(subject: Subject, reason: str) -> tuple[str, str]:
    """Return a failure with its cause, where the kernel's settings show one, and the fix."""
    if os.geteuid() == 0:
        return reason, ""
    for name, value in _SWITCHES.items():
        if _sysctl(name) == "0":
            file = f"/etc/sysctl.d/90-zlayer-{name}.conf"
            fix = subject.and_restart(f"echo {name}={value} > {file}", f"sysctl -p {file}")
            return f"user namespaces are turned off by {name}; {reason}", fix
    if is_kept_by_apparmor():
        steps = [command("zlayerd", "setup", subject.role)]
        if subject.unit:  # The guard gets the profile only when it starts.
            steps += [command("systemctl", verb, subject.unit) for verb in ("stop", "start")]
        return f"AppArmor keeps this account from user namespaces; {reason}", " && ".join(steps)
    return reason, ""


def _sysctl(name: str) -> str:
    try:
        return Path("/proc/sys", name.replace(".", "/")).read_text().strip()
    except OSError:
        return ""
