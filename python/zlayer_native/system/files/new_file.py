"""Atomic creation of a file: complete or absent."""

import contextlib
import errno
import os
import secrets
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Self

from zlayer_native.errors import ConfigError
lazy from zlayer_native.system.windows.private_files import create

#: Errors of `link` on a file system that has no hard links, or forbids them.
_NO_LINKS = frozenset(
    {errno.EPERM, errno.EACCES, errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL, errno.EMLINK}
)


class NewFile:
    """Context manager that writes a new file (mode 0600) under a temporary name, then renames it.

    The temporary file is created exclusively, so this is safe even if others can write to the
    directory.

    Raises:
        ConfigError: the file already exists, or can't be written; partial output is removed.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._part = path.with_name(f".{path.name}.{secrets.token_hex(8)}.part")
        self._descriptor = -1
        #: Bytes written.
        self.size = 0

    def __enter__(self) -> Self:
        with self._mapped_errors():
            self._descriptor = create_private(self._part)
        return self

    def write(self, chunk: bytes) -> None:
        """Append bytes."""
        with self._mapped_errors():
            while chunk:
                chunk = chunk[os.write(self._descriptor, chunk) :]

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        try:
            if error is None:
                with self._mapped_errors():
                    self.size = os.fstat(self._descriptor).st_size
                    os.fsync(self._descriptor)
                    self._close()  # Windows renames no open file.
                    self._publish()
        finally:
            with contextlib.suppress(OSError):
                self._close()
            with contextlib.suppress(OSError):
                self._part.unlink()

    def _close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)

    def _publish(self) -> None:
        """Give the file its final name, without ever replacing an existing file."""
        try:
            os.link(self._part, self._path)
        except OSError as error:
            if error.errno not in _NO_LINKS:
                raise
            os.close(create_private(self._path))  # Claim the name with an empty file first.
            try:
                self._part.replace(self._path)
            except OSError:
                self._path.unlink()
                raise

    @contextlib.contextmanager
    def _mapped_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise ConfigError(f"{self._path}: can't be written: {error.strerror}") from error


def create_private(path: Path | str) -> int:
    """Make a new file that only this user may open; return a descriptor for writing."""
    if sys.platform == "win32":
        return create(path)
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    return os.open(path, flags, 0o600)
