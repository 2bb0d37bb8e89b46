"""Source of the bootstrap token."""

import contextlib
import os
from dataclasses import dataclass, field
from pathlib import Path

from zlayer_native.errors import ConfigError, IdentityError
from zlayer_native.system.files import presence
from zlayer_native.system.files.token_file import bare_token, read_token_file


@dataclass(frozen=True, kw_only=True)
class TokenSource:
    """A token file (`-` is standard input) or a token string. The file is read on demand."""

    file: Path | None = None
    line: str | None = field(default=None, repr=False)

    def read(self, identity_dir: Path) -> str:
        """Return the token string.

        Args:
            identity_dir: named in the error.

        Raises:
            ConfigError: there is neither a file nor a line.
            IdentityError: the file can't be read.
        """
        if self.line is not None:
            return bare_token(self.line)
        if self.file is not None:
            return read_token_file(self.file)
        raise ConfigError(
            f"{identity_dir} holds no identity, and no token was given to join with: create one"
            " with `zlayerd token create` and pass it with --token-file (token_file)"
        )

    def read_now(self) -> str | None:
        """Return the token without blocking; None if there is none, or its file is a pipe.

        Raises:
            IdentityError: the file can't be read.
        """
        if self.line is not None:
            return bare_token(self.line)
        return read_token_file(self.file) if self.file and os.path.isfile(self.file) else None  # noqa: PTH113 - never raises

    def read_newer(self, line: str) -> str | None:
        """Return the token that is now in the token file, or None if it has not changed."""
        if self.line is not None or self.file is None or not presence.is_file(self.file):
            return None  # Reading a pipe could block.
        with contextlib.suppress(IdentityError):
            newer = read_token_file(self.file)
            return newer if newer != line else None
        return None
