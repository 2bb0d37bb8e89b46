"""Files that `zlayerd setup` writes. A checksum in the first line detects manual edits."""

import difflib
import hashlib
import itertools
import os
import re
import stat
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.node.setup.links import make_public_folder, without_links
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.files.private_files import sync_dir

_STAMP = "# Written by zlayerd setup, which asks before it replaces your edits. Checksum: {}\n"
_STAMPED = re.compile(r"# Written by zlayerd setup.* Checksum: (\w+)\n")


def _checksum(body: str) -> str:
    return hashlib.sha256(body.encode(errors="surrogateescape")).hexdigest()[:12]


@dataclass(frozen=True)
class ManagedFile:
    """A snapshot of a file, as it was read.

    Attributes:
        path: the file's path.
        text: its contents; None if it is missing.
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
            return cls(path, path.read_text("utf-8", errors="surrogateescape"))
        except FileNotFoundError:
            return cls(path, None)
        except OSError as error:
            raise ConfigError(f"{path}: {error.strerror}") from None

    @property
    def _parts(self) -> tuple[str, str]:
        """The checksum in the file's header (empty if it has none), and the file's body."""
        text = self.text or ""
        match = _STAMPED.match(text)
        return (match[1], text[match.end() :]) if match else ("", text)

    @property
    def is_edited(self) -> bool:
        """Whether the file has contents that `zlayerd setup` did not write."""
        checksum, body = self._parts
        return self.text is not None and checksum != _checksum(body)

    def is_based_on(self, body: str) -> bool:
        """Whether the file contains `body`, or did before it was edited by hand."""
        return self._parts[0] == _checksum(body) or self._parts[1] == body

    def difference(self, body: str) -> str:
        """Return what writing this text would change, as a unified diff."""
        old, name = self._parts[1].splitlines(), str(self.path)
        before = "/dev/null" if self.text is None else name
        after = name if body else "/dev/null"
        return "\n".join(difflib.unified_diff(old, body.splitlines(), before, after, lineterm=""))

    def write(self, body: str) -> None:
        """Replace the file atomically and durably.

        Edits are saved as `NAME.old` or `NAME.1.old`.
        """
        self._keep_edits()
        _replace(self.path, _STAMP.format(_checksum(body)) + body, like=self.path)

    def remove(self) -> None:
        """Delete the file. Edits are kept as by `write`."""
        self._keep_edits()
        self.path.unlink(missing_ok=True)

    def restore(self) -> None:
        """Restore the file to the contents that were read."""
        if self.text is None:
            self.path.unlink(missing_ok=True)
        else:
            _replace(self.path, self.text, like=self.path)

    def _keep_edits(self) -> None:
        if self.text is not None and self.is_edited:
            # AppArmor ignores `.dpkg-old` files, but would load an `.old` file as a second profile.
            suffix = ".dpkg-old" if self.path.parent.name == "apparmor.d" else ".old"
            numbers = (f".{number}" if number else "" for number in itertools.count())
            copies = (self.path.with_name(self.path.name + number + suffix) for number in numbers)
            free = next(copy for copy in copies if not presence.lexists(copy))
            _replace(free, self.text, like=self.path)


def _replace(path: Path, text: str, *, like: Path) -> None:
    """Write a file with the owner and mode of `like`, or world-readable if that is missing."""
    path = without_links(path)  # Replace a link's target, not the link.
    make_public_folder(path.parent)
    temporary = f".{path.name}.new"
    with Folder(path.parent) as folder:
        folder.delete(temporary)
        with folder.create(temporary) as file:
            mode = 0o644
            if presence.exists(like):
                status = like.stat()
                mode = stat.S_IMODE(status.st_mode) & 0o777
                os.fchown(file.fileno(), status.st_uid, status.st_gid)
            os.fchmod(file.fileno(), mode)
            file.write(text.encode(errors="surrogateescape"))
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path.name, src_dir_fd=folder.fd, dst_dir_fd=folder.fd)
    sync_dir(path.parent)
