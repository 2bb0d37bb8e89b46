"""Addresses of a running server, in a file that it writes for commands on this machine."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from zlayer_native.system.files import private_files as files

_FILE = Path("run") / "server.json"


@dataclass(frozen=True, kw_only=True)
class Addresses:
    """Addresses of one running server."""

    pid: int
    cluster_id: str
    #: URL of the HTTP API.
    api: str
    #: `host:port` of the worker port.
    workers: str

    def write(self, data_dir: Path) -> None:
        """Write the file; call it once the server listens.

        Raises:
            IdentityError: the file can't be written.
        """
        files.write_private(data_dir / _FILE, json.dumps(asdict(self)).encode() + b"\n")

    @classmethod
    def read(cls, data_dir: Path) -> Addresses | None:
        """Read the file of a data directory; None before its server listens."""
        try:
            return cls(**json.loads((data_dir / _FILE).read_text()))
        except OSError, ValueError, TypeError:
            return None

    @staticmethod
    def withdraw(data_dir: Path) -> None:
        """Remove the file."""
        files.remove(data_dir / _FILE)
