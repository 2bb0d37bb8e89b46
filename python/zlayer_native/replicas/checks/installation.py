"""Checks that an account can run this installation, and that a daemon runs the current one."""

import contextlib
import os
import pwd
import shutil
import stat
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from zlayer_native.replicas.checks.subject import Check, Subject, command, failed, passed, warned
from zlayer_native.system.files import presence
from zlayer_native.system.machine.process_stat import start_ticks
from zlayer_native.system.processes.interpreter import find_interpreter

_PACKAGE = Path(__file__).parents[2]
#: The uid to use for an account that does not exist yet.
_NOBODY = 65534
_IMPORT_SECS = 600
#: Tolerance for a process's start time, which the kernel rounds down to hundredths of a second.
_SLACK_SECS = 0.02


def check_installation(user: str) -> Check:
    """Import the package as an account. Needs root."""
    try:
        entry = pwd.getpwnam(user)
        uid, gid, groups = entry.pw_uid, entry.pw_gid, os.getgrouplist(user, entry.pw_gid)
    except KeyError:
        uid, gid, groups = _NOBODY, _NOBODY, []
    words = [find_interpreter(), "-P", "-B", "-c", "import zlayer_native.errors"]
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        subprocess.run(  # noqa: S603 - the same interpreter
            words,
            user=uid,
            group=gid,
            extra_groups=groups,
            cwd="/",
            capture_output=True,
            timeout=_IMPORT_SECS,
            check=True,
        )
        return passed("installation", f"{user} can run {sys.prefix}")
    detail = f"the account {user} can't run the installation in {sys.prefix}"
    paths = (*link_chain(Path(sys.executable)), _PACKAGE / "__init__.py")
    outside = (
        parent for path in paths for parent in path.parents if not parent.is_relative_to(sys.prefix)
    )
    if closed := next(
        (parent for parent in outside if not parent.stat().st_mode & stat.S_IXOTH), None
    ):
        return failed(
            "installation",
            f"{detail}, because it can't enter {closed}: install zlayer-native and its Python where"
            " every account can read them, such as in /opt/zlayer",
        )
    # Never suggest a `chmod` of all of /usr.
    target = sys.prefix if sys.prefix != sys.base_prefix else _PACKAGE.parent
    return failed("installation", detail, command("chmod", "-R", "a+rX", target))


def link_chain(path: Path) -> list[Path]:
    """Return the path, the target of each link that it leads through, and the resolved path."""
    chain = [path]
    while presence.is_symlink(chain[-1]):
        chain.append(chain[-1].parent.resolve() / chain[-1].readlink())
    return [*chain, path.resolve()]


def check_restart(subject: Subject) -> Check:
    """Check whether a daemon's files have changed since it started."""
    newer = dict(_newer_files(subject))
    if not newer:
        return passed("restart", "the daemon runs the installed package and configuration")
    detail = f"{', '.join(newer)} changed after the daemon started, so it needs a restart"
    return (failed if any(newer.values()) else warned)("restart", detail, subject.and_restart())


def _newer_files(subject: Subject) -> Iterator[tuple[str, bool]]:
    """Yield what changed since the daemon started, each with whether it can harm the daemon."""
    now = time.time()
    try:
        started = start_ticks(subject.pid) / os.sysconf("SC_CLK_TCK")
    except OSError:
        return
    age = time.clock_gettime(time.CLOCK_BOOTTIME) - started

    def is_newer(path: str | Path, kind: str = "st_mtime") -> bool:
        # A time in the future comes from a clock that was set back.
        with contextlib.suppress(OSError):
            return bool(now - age + _SLACK_SECS < getattr(Path(path).stat(), kind) <= now)
        return False

    # Installers always rewrite RECORD, even if they link the other files from a cache.
    records = (
        record
        for folder in sys.path
        for record in Path(folder).glob("zlayer_native-*.dist-info/RECORD")
    )
    if any(map(is_newer, (_PACKAGE / "__init__.py", *records))):
        yield "the package zlayer-native", True
    yield from ((file, False) for file in subject.files if is_newer(file))
    for program in ("crun", "podman", "nft", "wg") if subject.runs_replicas else ():
        # Use the ctime: files of a system package keep the mtime of their build.
        if (path := shutil.which(program)) and is_newer(path, "st_ctime"):
            yield program, False
