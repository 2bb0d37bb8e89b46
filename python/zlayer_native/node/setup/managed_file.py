"""Files that a set-up writes. A checksum in the first line shows whether one was edited since."""

from __future__ import annotations

import difflib
import hashlib
import itertools
import os
import re
import stat
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.system.files.private_files import sync_dir

_STAMP = "# Written by zlayerd setup, which asks before it replaces your edits. Checksum: {}\n"
_STAMPED = re.compile(r"# Written by zlayerd setup.* Checksum: (\w+)\n")


def _checksum(body: str) -> str:
    return hashlib.sha256(body.encode(errors="surrogateescape")).hexdigest()[:12]


@dataclass(frozen=True)
class ManagedFile:
    """A file as it was found.

    Attributes:
        path: where it is.
        text: all of it; None if it is missing.
    """

    path: Path
    text: str | None

    @classmethod
    def read(cls, path: Path) -> ManagedFile:
        """Read a file, which may be missing.

        Raises:
            ConfigError: it can't be read.
        """
        try:
            return cls(path, path.read_text(errors="surrogateescape"))
        except FileNotFoundError:
            return cls(path, None)
        except OSError as error:
            raise ConfigError(f"{path}: {error.strerror}") from None

    @property
    def _parts(self) -> tuple[str, str]:
        """The checksum of what was written last, if any, and the text below it."""
        text = self.text or ""
        found = _STAMPED.match(text)
        return (found[1], text[found.end() :]) if found else ("", text)

    @property
    def is_edited(self) -> bool:
        """Whether it has anything that a set-up did not write."""
        checksum, body = self._parts
        return self.text is not None and checksum != _checksum(body)

    def is_based_on(self, body: str) -> bool:
        """Whether it has this text, or had it before somebody edited it."""
        return self._parts[0] == _checksum(body) or self._parts[1] == body

    def difference(self, body: str) -> str:
        """Return what writing this text would change, as a unified diff."""
        old, name = self._parts[1].splitlines(), str(self.path)
        before = "/dev/null" if self.text is None else name
        after = name if body else "/dev/null"
        return "\n".join(difflib.unified_diff(old, body.splitlines(), before, after, lineterm=""))

    def write(self, body: str) -> None:
        """Replace the file at once and durably. Edits are kept in `NAME.old`, or `NAME.1.old`."""
        self._keep_edits()
        _replace(self.path, _STAMP.format(_checksum(body)) + body, like=self.path)

    def remove(self) -> None:
        """Delete the file. Edits are kept as by `write`."""
        self._keep_edits()
        self.path.unlink(missing_ok=True)

    def restore(self) -> None:
        """Make the file what it was when it was read."""
        if self.text is None:
            self.path.unlink(missing_ok=True)
        else:
            _replace(self.path, self.text, like=self.path)

    def _keep_edits(self) -> None:
        if self.text is not None and self.is_edited:
            # AppArmor would load a second profile from any other name.
            suffix = ".dpkg-old" if self.path.parent.name == "apparmor.d" else ".old"
            numbers = (f".{number}" if number else "" for number in itertools.count())
            copies = (self.path.with_name(self.path.name + one + suffix) for one in numbers)
            free = next(one for one in copies if not os.path.lexists(one))
            _replace(free, self.text, like=self.path)


def check_links(path: Path) -> None:
    """Refuse a path that another account leads elsewhere, since root is about to change it.

    Raises:
        ConfigError: it has such a link.
    """
    for one in (path, *path.parents):
        if one.is_symlink() and one.lstat().st_uid not in (0, os.geteuid()):
            raise ConfigError(
                f"{one} is a link of another account, which a set-up does not follow: name its"
                " target instead, or give the link to root with `chown -h`"
            )


def make_public_folder(folder: Path) -> None:
    """Make a folder and those above it so that every account can enter, whatever the umask."""
    for one in reversed([folder, *folder.parents]):
        if not one.exists():
            one.mkdir()
            one.chmod(0o755)


def _replace(path: Path, text: str, *, like: Path) -> None:
    """Write a file with the owner and mode of another one; without that, all may read it."""
    check_links(path)
    path = path.resolve()  # A link stays one.
    make_public_folder(path.parent)
    temporary = path.with_name(f".{path.name}.new")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w", errors="surrogateescape") as file:
        mode = 0o644
        if like.exists():
            status = like.stat()
            mode = stat.S_IMODE(status.st_mode)
            os.fchown(descriptor, status.st_uid, status.st_gid)
        os.fchmod(descriptor, mode)
        file.write(text)
        file.flush()
        os.fsync(descriptor)
    temporary.replace(path)
    sync_dir(path.parent)
