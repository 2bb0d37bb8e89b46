"""The options of `zlayerd setup`."""

import functools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from zlayer_native.system.files.token_file import read_token_file


@dataclass(frozen=True, kw_only=True)
class Request:
    """The options of `zlayerd setup`.

    Attributes:
        role: `server` or `worker`.
        config: a configuration file to use.
        user: the daemon's account.
        advertise: the address at which other machines reach a server.
        servers: the worker ports of the cluster to join.
        token_file: holds the token to join with; `-` is standard input.
        as_new: whether to join as a new member, even if the cluster admits the present one.
        proxy: whether the daemon gets this shell's proxy; with None, only a new daemon does.
        changes: configuration values by dotted key.
    """

    role: str
    config: Path | None = None
    user: str | None = None
    advertise: str | None = None
    servers: Sequence[str] = ()
    token_file: Path | None = None
    as_new: bool = False
    proxy: bool | None = None
    changes: Mapping[str, Any] = field(default_factory=dict)

    @functools.cached_property
    def token(self) -> str | None:
        """The token in `token_file`. Cached, because a pipe can be read only once.

        Raises:
            IdentityError: the file can't be read.
        """
        return None if self.token_file is None else read_token_file(self.token_file)
