"""Modes of the files and folders that hold a server's or a worker's state.

Volumes and service managers set their own modes at each start: 0755 on a state folder, group bits
on everything below it. Group access, and others' access to a folder, is repaired and logged, since
keys that only their owner could read were never at risk. Files that everybody can read or write are
refused, all in one error, because their contents may have leaked.

Only folders that contain nothing but our state are changed, so a home directory is not. Other
processes may be working in them, so any entry may vanish at any time.
"""

import contextlib
import os
import re
import shlex
import stat
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.system.files.mount_points import mounts_within
from zlayer_native.system.log import get_logger

_log = get_logger("zlayer_native.identity.modes")

_GROUP_AND_OTHERS = stat.S_IRWXG | stat.S_IRWXO

#: Names of the temporary files of `files.write_private`.
TEMPORARY = re.compile(r"\..+\.[0-9a-f]{16}")

#: Name prefix of a folder that holds the files from this machine's former membership in a cluster.
SET_ASIDE = "set-aside-"
#: Names that the checks ignore: `set-aside-` folders, and the file system's own entries, such as
#: `lost+found`, `.snapshot` and `.nfs…`.
_FOREIGN = re.compile(rf"lost\+found|{SET_ASIDE}.+|(?!{TEMPORARY.pattern}$)\..+")
#: Folder of the replicas' guard. Its contents may be of any kind, and belong to any user.
_REPLICAS = "services"
#: Names in a data folder, and in the folders of an identity.
_DATA = (
    *("admin.token", "api-tokens.json", "client", "cluster", "control", "run", "worker"),
    _REPLICAS,
)
_IDENTITY = ("ca.pem", "cert.pem", "key.pem", "labels.json", "lock", "servers.json")
_CLUSTER = (
    *("ca.key", "ca-cross.pem", "cluster.json", "creating", "join.key", "server.json"),
    "token.key",
)
_OURS = re.compile(
    "|".join(re.escape(name) for name in (*_DATA, *_IDENTITY, *_CLUSTER))
    # Copies of the control log, a server's certificates, and staged and temporary files.
    + rf"|control\..+|(server|join)-[0-9]+\.pem|next[.-].+|{TEMPORARY.pattern}"
)
#: Certificates: others may read them.
_PUBLIC = ("ca.pem", "cert.pem")


@dataclass
class Survey:
    """The permission problems below a folder; empty if the folder also holds other files."""

    #: Paths that can be repaired, with the mode that each should have.
    mendable: list[tuple[Path, int]] = field(default_factory=list)
    #: Files that everybody can read or write, and their modes.
    exposed: list[tuple[Path, int]] = field(default_factory=list)
    #: Symbolic links.
    links: list[Path] = field(default_factory=list)
    #: Paths that belong to other users, with their ids.
    foreign: list[tuple[Path, int]] = field(default_factory=list)

    def check(self) -> None:
        """Check that the daemon can repair all the problems when it starts.

        Raises:
            IdentityError: it can't; the message lists the problems, and the commands that fix them.
        """
        faults = [f"{path} is a symbolic link: replace it with its target" for path in self.links]
        if self.foreign:
            listed = ", ".join(f"{path} belongs to user {owner}" for path, owner in self.foreign)
            user = os.geteuid()
            command = shlex.join(chown_command(str(user), [path for path, _ in self.foreign]))
            faults.append(f"{listed}, and this process is user {user}: {command}")
        if self.exposed:
            listed = ", ".join(
                f"{path}: mode {mode:04o} is too open" for path, mode in self.exposed
            )
            faults.append(f"{listed}: chmod 600 {_quote_paths(self.exposed)}")
        if faults:
            raise IdentityError("; ".join(faults))


def chown_command(owner: str, paths: list[Path], options: str = "-R") -> list[str]:
    """Return a command that gives folders to an account, except for mounts in replicas' folders."""
    pruned = []
    for path in paths:
        real = Path(os.path.realpath(path))
        for mount in mounts_within(real):
            if _REPLICAS in (real.name, *mount.relative_to(real).parts[:-1]) and mount != real:
                pattern = re.sub(r"[][*?\\]", r"\\\g<0>", str(path / mount.relative_to(real)))
                pruned += ["-path", pattern, "-prune", "-o"]
    if pruned:
        return ["find", *map(str, paths), *pruned, "-exec", "chown", "-h", owner, "{}", "+"]
    return ["chown", options, owner, *map(str, paths)]


def _quote_paths(entries: list[tuple[Path, int]]) -> str:
    return " ".join(shlex.quote(str(path)) for path, _ in entries)


def survey(folder: Path) -> Survey:
    """Check the modes of this user's folder and of everything below it; change nothing."""
    problems = Survey()
    if _is_own_dir(folder) and _holds_only_our_files(folder):
        for path in (folder, *_walk_own_files(folder)):
            with contextlib.suppress(FileNotFoundError):
                _check_path(path, problems)
    return problems


def closed_bits(folder: Path) -> int:
    """Return the bits that the mode of a private folder must not have.

    Replicas of other users may traverse the folders above their own, but not list them.
    """
    places = (folder / "worker" / _REPLICAS, folder / _REPLICAS, folder)
    if any(place.name == _REPLICAS and os.path.isdir(place / "work") for place in places):  # noqa: PTH112 - never raises
        return _GROUP_AND_OTHERS & ~(stat.S_IXGRP | stat.S_IXOTH)
    return _GROUP_AND_OTHERS


def is_mendable(folder: Path) -> bool:
    """Whether this folder has a wrong mode that the daemon repairs when it starts."""
    return folder in (path for path, _ in survey(folder).mendable)


def tighten(folder: Path) -> None:
    """Repair the modes of one of our folders and of everything below it.

    Raises:
        IdentityError: a problem can't be repaired; nothing was changed.
    """
    problems = survey(folder)
    problems.check()
    for path, mode in problems.mendable:
        if (old_mode := _set_mode(path, mode)) is None:
            continue
        _log.warning(
            "other users could access this path; its mode was corrected",
            path=str(path),
            was=f"{old_mode:04o}",
            now=f"{mode:04o}",
        )


def _set_mode(path: Path, mode: int) -> int | None:
    """Set a file's mode without following a link; return the old mode, or None if it is gone."""
    try:
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
        descriptor = os.open(path, flags)
        try:
            old_mode = stat.S_IMODE(os.fstat(descriptor).st_mode)
            os.fchmod(descriptor, mode)
        finally:
            os.close(descriptor)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise IdentityError(f"{path}: its mode can't be set: {error.strerror}") from error
    return old_mode


def _holds_only_our_files(folder: Path) -> bool:
    try:
        names = [path.name for path in folder.iterdir()]
        ours = all(_OURS.fullmatch(name) or _FOREIGN.fullmatch(name) for name in names)
    except OSError:
        return False
    return ours


def _is_own_dir(path: Path) -> bool:
    try:
        status = path.lstat()
    except OSError, ValueError:
        return False
    return stat.S_ISDIR(status.st_mode) and status.st_uid == os.geteuid()


def _walk_own_files(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if _FOREIGN.fullmatch(path.name):
            continue
        yield path
        if _is_own_dir(path) and path.name != _REPLICAS:
            with contextlib.suppress(FileNotFoundError):
                yield from _walk_own_files(path)


def _check_path(path: Path, problems: Survey) -> None:
    status = path.lstat()
    mode = stat.S_IMODE(status.st_mode)
    if stat.S_ISLNK(status.st_mode):
        # `identity_dir` may be a link, like `data_dir`; its target is checked when it is used.
        if path.name != "identity":
            problems.links.append(path)
    elif status.st_uid != os.geteuid():
        problems.foreign.append((path, status.st_uid))
    elif stat.S_ISDIR(status.st_mode):
        if mode & closed_bits(path):
            problems.mendable.append((path, 0o700))
    elif stat.S_ISREG(status.st_mode):
        allowed = stat.S_IROTH if path.name in _PUBLIC else 0
        if mode & stat.S_IRWXO & ~allowed:
            problems.exposed.append((path, mode))
        elif mode & stat.S_IRWXG & ~(stat.S_IRGRP if allowed else 0):
            problems.mendable.append((path, mode & ~stat.S_IRWXG & 0o777))
