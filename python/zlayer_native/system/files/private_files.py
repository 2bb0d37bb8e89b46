"""Files that hold keys: private from the first byte, durable on return, refused if not private.

Every name is opened with `O_NOFOLLOW`, and what is checked is the open file, not the name.
"""

import contextlib
import errno
import itertools
import os
import shlex
import stat
from collections.abc import Iterator
from contextvars import ContextVar
from pathlib import Path
lazy import pwd

from zlayer_native.errors import IdentityError
from zlayer_native.system.files import modes, presence

_PRIVATE_DIR = 0o700
_PRIVATE_FILE = 0o600
_OTHERS = stat.S_IRWXG | stat.S_IRWXO

#: Maximum size of any of our keys, certificates or bundles.
FILE_BYTES_MAX = 64 * 1024


#: Whether the checks accept modes that the daemon would repair when it starts.
_as_after_start: ContextVar[bool] = ContextVar("as_after_start", default=False)


@contextlib.contextmanager
def accepting_repairable_modes() -> Iterator[None]:
    """Within the block, accept the modes that the daemon would repair when it starts."""
    token = _as_after_start.set(True)
    try:
        yield
    finally:
        _as_after_start.reset(token)


def make_private_dir(path: Path) -> None:
    """Create the directory `path` (mode 0700) and its parents, or repair its modes.

    A link to a directory is followed, if it is this user's or root's.

    Raises:
        IdentityError: it can't be made, or is not private to us.
    """
    path = resolve_trusted_link(path)
    try:
        for folder in reversed(_missing_directories(path)):
            with contextlib.suppress(FileExistsError):
                folder.mkdir(mode=_PRIVATE_DIR)
                sync_dir(folder.parent)
    except OSError as error:
        raise IdentityError(f"{path}: can't be created: {error.strerror}") from error
    modes.tighten(path)
    check_private_dir(path)


def check_usable_dir(path: Path) -> None:
    """Check that `make_private_dir` would succeed and files can be made; change nothing.

    Raises:
        IdentityError: `path` can't be made, is not private to us, or can't be written to.
    """
    path = resolve_trusted_link(path)
    above = _missing_directories(path)[-1].parent
    if os.access(above, os.X_OK, effective_ids=True) and exists(path):
        modes.survey(path).check()
        with accepting_repairable_modes():
            check_private_dir(path)
        above = path
    elif not presence.is_dir(above):
        raise IdentityError(f"{path}: can't be created: {os.strerror(errno.ENOTDIR)}")
    if not os.access(above, os.W_OK | os.X_OK, effective_ids=True):
        verb = "used" if above is path else "made"
        raise IdentityError(f"{path}: can't be {verb}: {os.strerror(errno.EACCES)}: {above}")


def resolve_trusted_link(path: Path) -> Path:
    """Resolve a link to a directory if this user or root owns it; otherwise return `path`."""
    with contextlib.suppress(PermissionError):  # The code that uses the path reports this error.
        if (
            presence.is_symlink(path)
            and presence.is_dir(path)
            and path.lstat().st_uid in (0, os.geteuid())
        ):
            return path.resolve()
    return path


def _missing_directories(path: Path) -> list[Path]:
    """Return the directories to create, innermost first: `path` and its missing parents.

    A parent that can't be examined counts as missing, and creating it reports the error.
    """
    return [path, *itertools.takewhile(lambda parent: not os.path.lexists(parent), path.parents)]


def check_private_dir(path: Path) -> None:
    """Check that `path` is a directory of this user that nobody else may enter.

    Raises:
        IdentityError: it is missing, a symbolic link, no folder, another user's, or open to others.
    """
    try:
        status = path.lstat()
    except OSError as error:
        raise IdentityError(f"{path}: {error.strerror}") from error
    if stat.S_ISLNK(status.st_mode):
        if presence.exists(path):
            raise IdentityError(f"{path} is a symbolic link: use {path.resolve()} instead")
        raise IdentityError(f"{path} is a symbolic link to {path.readlink()}, which does not exist")
    if not stat.S_ISDIR(status.st_mode):
        raise IdentityError(f"{path} is not a folder")
    _check_owner(path, status)
    is_open = status.st_mode & modes.closed_bits(path)
    if is_open and not (_as_after_start.get() and modes.is_mendable(path)):
        mode = stat.S_IMODE(status.st_mode)
        raise IdentityError(f"{path}: mode {mode:04o} gives other users access: chmod 700 {path}")


def read_private(path: Path) -> bytes:
    """Read a file that only this user may read.

    Raises:
        IdentityError: it is missing, not a plain file, another user's, open to others, or too long.
    """
    return _read(path, forbidden=_OTHERS, wanted="600")


def read_public(path: Path) -> bytes:
    """Read a file that others may read but only this user may write, such as a certificate.

    Raises:
        IdentityError: as `read_private`.
    """
    return _read(path, forbidden=stat.S_IWGRP | stat.S_IWOTH, wanted="644")


def _read(path: Path, *, forbidden: int, wanted: str) -> bytes:
    # O_NONBLOCK: opening a pipe that somebody put there must not wait.
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC | os.O_NONBLOCK
    try:
        descriptor = os.open(path, flags)
    except OSError as error:
        if error.errno == errno.ELOOP and presence.is_symlink(path):
            raise IdentityError(f"{path} is a symbolic link") from error
        raise IdentityError(f"{path}: {error.strerror}") from error
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            raise IdentityError(f"{path} is not a regular file")
        _check_owner(path, status)
        if _as_after_start.get():
            forbidden &= ~stat.S_IRWXG
        if status.st_mode & forbidden:
            mode = stat.S_IMODE(status.st_mode)
            raise IdentityError(f"{path}: mode {mode:04o} is too open: chmod {wanted} {path}")
        if status.st_size > FILE_BYTES_MAX:
            raise IdentityError(f"{path} is longer than {FILE_BYTES_MAX} bytes")
        # A single read returns a whole regular file; one that grows meanwhile is truncated and
        # unusable.
        return os.read(descriptor, FILE_BYTES_MAX)
    except OSError as error:
        raise IdentityError(f"{path}: can't be read: {error.strerror}") from error
    finally:
        os.close(descriptor)


def _check_owner(path: Path, status: os.stat_result) -> None:
    user = os.geteuid()
    if status.st_uid == user:
        return
    advice = shlex.join(modes.chown_command(str(user), [path]))
    is_folder = stat.S_ISDIR(status.st_mode)
    if user == 0 and (is_folder or path.parent.stat().st_uid == status.st_uid):
        # Most likely a service's state. If root owned it, the service would no longer start.
        advice = _advice_to_run_as(status.st_uid)
    elif is_folder and os.access(path, os.W_OK | os.X_OK):
        # The folder is probably the root of a mounted volume, which must keep its owner.
        advice = f"use a folder in it, such as {path / 'zlayer'}"
    raise IdentityError(
        f"{path} belongs to user {status.st_uid}, but this process runs as user {user}: {advice}"
    )


def _advice_to_run_as(owner: int) -> str:
    advice = "run this as the owner"
    try:
        return f"{advice}: runuser -u {pwd.getpwuid(owner).pw_name} -- COMMAND"
    except KeyError:
        return advice  # runuser only accepts names.


def write_private(path: Path, content: bytes, *, sync: bool = True) -> None:
    """Replace `path` with a file of mode 0600 and this content, atomically and durably.

    A crash leaves the old content or the new, never a mixture. Without `sync`, a power cut can also
    leave the file empty.

    Raises:
        IdentityError: it can't be written; the old content is still there.
    """
    temporary = path.with_name(f".{path.name}.{os.urandom(8).hex()}")
    try:
        _create(temporary, content, sync=sync)
        temporary.replace(path)
        if sync:
            sync_dir(path.parent)
    except OSError as error:
        with contextlib.suppress(OSError):
            temporary.unlink()
        raise IdentityError(f"{path}: can't be written: {error.strerror}") from error


def _create(path: Path, content: bytes, *, sync: bool) -> None:
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    with os.fdopen(os.open(path, flags, _PRIVATE_FILE), "wb") as file:
        # The umask may have removed bits that are needed; it can't have added any.
        os.fchmod(file.fileno(), _PRIVATE_FILE)
        file.write(content)
        if sync:
            file.flush()
            os.fsync(file.fileno())


def clear_temporaries(folder: Path) -> None:
    """Remove the leftovers of a crash in `write_private`. Only the folder's one writer may call it.

    Raises:
        IdentityError: a file can't be removed.
    """
    for path in folder.iterdir():
        if modes.TEMPORARY.fullmatch(path.name):
            remove(path)


def rename(old: Path, new: Path) -> None:
    """Rename within one folder, durably.

    Raises:
        IdentityError: it can't be renamed.
    """
    try:
        old.replace(new)
        sync_dir(new.parent)
    except OSError as error:
        raise IdentityError(f"{new}: can't be replaced: {error.strerror}") from error


def remove(path: Path) -> None:
    """Remove a file if it is there, durably.

    Raises:
        IdentityError: it can't be removed.
    """
    try:
        path.unlink(missing_ok=True)
        sync_dir(path.parent)
    except OSError as error:
        raise IdentityError(f"{path}: can't be removed: {error.strerror}") from error


def exists(path: Path) -> bool:
    """Whether the path exists, counting a dangling link.

    Raises:
        IdentityError: that can't be determined, as on a failing disk or in a closed folder.
    """
    try:
        return presence.lexists(path)
    except OSError as error:
        is_closed = isinstance(error, PermissionError)
        advice = "run this as the owner of its folder" if is_closed else "check its disk"
        raise IdentityError(f"{path}: can't be examined: {error.strerror}: {advice}") from error


def sync_dir(path: Path) -> None:
    """Make a directory's entries durable."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    except OSError as error:
        # SMB and 9p can't sync a directory: their servers make its entries durable.
        if error.errno not in (errno.EINVAL, errno.ENOTSUP, errno.ENOSYS):
            raise
    finally:
        os.close(descriptor)
