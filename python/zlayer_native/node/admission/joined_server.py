"""The record of a server's join. Every start reads it, without loading the join client."""

import json
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.system.files import private_files as files

_JOINED = "server.json"


@dataclass(frozen=True, kw_only=True)
class JoinedServer:
    """The id and addresses under which this server has joined a cluster.

    Attributes:
        node_id: id that the cluster recorded.
        raft_addr: `host:port` that the other servers dial.
        api_addr: `host:port` of its HTTP API.
    """

    node_id: int
    raft_addr: str
    api_addr: str

    @classmethod
    def read(cls, folder: Path) -> JoinedServer | None:
        """Read the record from a server's CA folder; None if the server has not joined.

        Raises:
            IdentityError: other users can read the file, or it is damaged.
        """
        path = folder / _JOINED
        if not files.exists(path):
            return None
        try:
            # This runs before start-up repairs the file modes that a mounted volume has changed.
            with files.accepting_repairable_modes():
                return cls(**json.loads(files.read_private(path)))
        except (ValueError, TypeError) as error:
            raise IdentityError(f"{path} is damaged (truncated?)") from error

    def moved(self, folder: Path, raft_addr: str) -> JoinedServer:
        """Return a copy with a new Raft address, and save it for later starts.

        Raises:
            IdentityError: the file can't be written.
        """
        moved = replace(self, raft_addr=raft_addr)
        if moved != self:
            moved.write(folder)
        return moved

    def write(self, folder: Path) -> None:
        """Save the record in a server's CA folder.

        Raises:
            IdentityError: the file can't be written.
        """
        files.write_private(folder / _JOINED, json.dumps(asdict(self)).encode() + b"\n")
