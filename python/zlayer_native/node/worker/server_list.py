"""The servers that the cluster told a worker of, kept beside its identity.

They are dialled besides the configured ones, so that one address is enough for ever: the server
behind it may be gone when the worker starts again.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.model.scalars.addresses import parse_server
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger

_FILE = "servers.json"
#: As many as a session takes.
_SERVERS_MAX = 64

_log = get_logger("zlayer_native.worker.server_list")


class ServerList:
    """The file of one identity folder.

    Args:
        folder: the identity folder.
    """

    def __init__(self, folder: Path) -> None:
        self._path = folder / _FILE

    def read(self) -> list[str]:
        """Return the servers, `host:port` each; none where the file is missing or damaged."""
        try:
            if not files.exists(self._path):
                return []
            told = json.loads(files.read_private(self._path))["servers"]
            return [parse_server(server) for server in told[:_SERVERS_MAX]]
        except (IdentityError, ValueError, KeyError, TypeError, AttributeError) as error:
            _log.warning(
                "the saved list of servers can't be read; the cluster will send it again",
                why=str(error),
            )
            return []

    def save(self, servers: Sequence[str]) -> None:
        """Replace the list, durably and at once; what can't be written is logged."""
        content = json.dumps({"servers": list(servers)}).encode() + b"\n"
        try:
            files.write_private(self._path, content)
        except IdentityError as error:
            _log.warning("the list of servers can't be saved", why=str(error))

    def with_configured(self, configured: Sequence[str]) -> list[str]:
        """Return the configured servers, then those of the file, each once."""
        return list(dict.fromkeys([*configured, *self.read()]))
