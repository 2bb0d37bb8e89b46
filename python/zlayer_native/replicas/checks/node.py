"""The list of a node's checks. They run as the daemon's account, and change nothing."""

import os
import pwd
import shutil
from pathlib import Path
from typing import Any

from zlayer_native.errors import IdentityError, ZLayerError
from zlayer_native.replicas.account import account_of
from zlayer_native.replicas.checks.containers import check_containers
from zlayer_native.replicas.checks.installation import check_installation, check_restart
from zlayer_native.replicas.checks.networks import check_networks
from zlayer_native.replicas.checks.resources import check_gpus, check_limits
from zlayer_native.replicas.checks.subject import Check, Subject, command, failed, passed, warned
from zlayer_native.replicas.guard_program import find_guard
from zlayer_native.replicas.kernel import why_no_pidfd
from zlayer_native.replicas.workdir import closed_folder
from zlayer_native.system.files import modes, presence
from zlayer_native.system.files import private_files as files
from zlayer_native.system.machine.durability import why_ephemeral

#: A disk counts as full if its free space is below both `_FREE_MIN` bytes and 1/`_FREE_SHARE` of
#: its size, as in `verdict/disk.rs`.
_FREE_MIN, _FREE_SHARE = 256 << 20, 20


async def check_node(**fields: Any) -> list[Check]:
    """Run all checks for the `Subject` with these fields."""
    subject = Subject(**fields)
    checks = [check_restart(subject)] if subject.pid else []
    checks += [_check_data_folder(subject), _check_free_space(Path(subject.data_dir))]
    if subject.runs_replicas:
        checks += [check_executables(subject.guard_folder), *await check_replicas(subject)]
    return checks


def check_executables(folder: Path) -> Check:
    """Check that programs can run from a folder, which need not exist yet."""
    nearest = next(filter(os.path.exists, (folder, *folder.parents)))
    if os.statvfs(nearest).f_flag & os.ST_NOEXEC:
        return failed(
            "executables",
            f"{nearest} is mounted noexec, so artifacts and requirements can't run there: mount it"
            " with exec, or choose another --data-dir",
        )
    return passed("executables", "programs can run from the data folder")


async def check_replicas(subject: Subject) -> list[Check]:
    """Run the checks that concern replicas."""
    checks = [_check_guard_program(), _check_replica_account(subject)]
    if subject.replica_user and os.geteuid() == 0:
        checks.append(check_installation(subject.replica_user))
    sandboxes, images = await check_containers(subject)
    gpus = await check_gpus(subject, runs_images=images["status"] == "ok")
    return [*checks, sandboxes, images, *check_networks(subject), await check_limits(subject), gpus]


def useradd(name: str) -> list[str]:
    """Return the command that makes a system account without a home or a login."""
    shell = next(
        (path for path in ("/usr/sbin/nologin", "/sbin/nologin") if presence.exists(Path(path))), ""
    )
    options = ["--system", "--no-create-home", "--home-dir", "/nonexistent"]
    return ["useradd", *options, "--shell", shell or "/bin/false", "--", name]


def _check_data_folder(subject: Subject) -> Check:
    folder = files.resolve_trusted_link(Path(subject.data_dir))
    try:
        if subject.unit and not files.exists(folder):
            return failed("data-folder", f"{folder} is missing")
        files.check_usable_dir(folder)
    except IdentityError as error:
        return failed("data-folder", str(error), _folder_fix(subject, folder))
    if reason := why_ephemeral(folder):
        return warned("data-folder", f"{folder} will be lost: {reason}")
    return passed("data-folder", f"{folder} is private to the daemon")


def _folder_fix(subject: Subject, folder: Path) -> str:
    """Return the commands that restore the ownership and privacy of the daemon's files."""
    try:
        owner = folder.stat().st_uid
    except OSError:
        return ""
    user, survey = os.geteuid(), modes.survey(folder)
    commands = []
    if (owner != user or survey.foreign) and user != 0:
        commands.append(command(*modes.chown_command(str(user), [folder], "-hR")))
    elif owner != user or survey.foreign:  # The files of replicas belong to their own accounts.
        skipped = ("-path", subject.guard_folder / "*", "-prune", "-o")
        commands.append(command("find", folder, *skipped, "-exec", "chown", "-h", user, "{}", "+"))
    if survey.exposed:
        commands.append(command("chmod", "600", *(path for path, _ in survey.exposed)))
    if not commands and not survey.links:
        commands.append(command("chmod", "700", folder))
    return subject.and_restart(*commands) if commands else ""


def _check_free_space(folder: Path) -> Check:
    _, used, free = shutil.disk_usage(next(filter(os.path.exists, (folder, *folder.parents))))
    if free < min(_FREE_MIN, (used + free) // _FREE_SHARE):
        detail = f"the disk of {folder} is full ({free >> 20} MiB free): delete files, or grow it"
        return failed("disk", detail)
    return passed("disk", f"{free / 2**30:.1f} GiB are free")


def _check_guard_program() -> Check:
    try:
        find_guard()
    except ZLayerError as error:
        return failed("guard", str(error))
    return (
        failed("guard", reason)
        if (reason := why_no_pidfd())
        else passed("guard", "it can run here")
    )


def _check_replica_account(subject: Subject) -> Check:
    name, user = "replica-account", subject.replica_user
    try:
        account = account_of(user)
    except ZLayerError as error:
        return failed(
            name, str(error), "" if _account_exists(user) else command(*useradd(str(user)))
        )
    if subject.project_accounts and os.geteuid() == 0:
        if closed := closed_folder(Path(subject.data_dir)):
            detail = f"projects get no accounts of their own, because those can't enter {closed}"
            return warned(name, detail, command("chmod", "a+x", closed))
        if user is None:
            return passed(name, "replicas run as the accounts of their projects")
    if account.ids is None or account.ids.uid == os.geteuid():
        fix = command("zlayerd", "setup", subject.role, "--set", "services.user=zlayer-apps")
        detail = "replicas run as the daemon's account, and can read its keys"
        return warned(name, detail, fix if subject.unit and os.geteuid() == 0 else "")
    return passed(name, f"replicas run as {user}")


def _account_exists(user: str | None) -> bool:
    try:
        return bool(pwd.getpwnam(user or ""))
    except KeyError:
        return False
