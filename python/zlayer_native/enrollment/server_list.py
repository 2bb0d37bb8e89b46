"""The servers that a worker has learned from the cluster, stored next to its identity.

They are dialled in addition to the configured ones. One configured address is therefore enough,
even if that server is gone when the worker restarts.
"""

import json
from collections.abc import Sequence
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.model.scalars.addresses import parse_server
from zlayer_native.system.files import private_files as files
from zlayer_native.system.log import get_logger

_FILE = "servers.json"
#: Maximum number of server addresses that a session accepts.
_SERVERS_MAX = 64

_log = get_logger("zlayer_native.worker.server_list")


class ServerList:
    """The saved server list of one identity folder.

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
            saved = json.loads(files.read_private(self._path))["servers"]
            return [parse_server(server) for server in saved[:_SERVERS_MAX]]
        except (IdentityError, ValueError, KeyError, TypeError, AttributeError) as error:
            _log.warning(
                "the saved list of servers can't be read; the cluster will send it again",
                why=str(error),
            )
            return []

    def save(self, servers: Sequence[str]) -> None:
        """Replace the list, durably and atomically. A failure is only logged."""
        content = json.dumps({"servers": list(servers)}).encode() + b"\n"
        try:
            files.write_private(self._path, content)
        except IdentityError as error:
            _log.warning("the list of servers can't be saved", why=str(error))

    def with_configured(self, configured: Sequence[str]) -> list[str]:
        """Return the configured servers, then those of the file, each once."""
        return list(dict.fromkeys([*configured, *self.read()]))
