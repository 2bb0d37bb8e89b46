"""Reads a daemon's cluster membership from its data folder, whichever account owns it."""

import contextlib
import json
import pwd
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.identity.authority_files import CLUSTER, has_authority
from zlayer_native.identity.store import Identity
from zlayer_native.node.admission.joined_server import JoinedServer
from zlayer_native.node.config import Config, WorkerTierWorker
from zlayer_native.system.files import presence


@dataclass(frozen=True, kw_only=True)
class State:
    """A daemon's cluster membership, according to the keys on its disk.

    Attributes:
        folder: a worker's identity folder, or a server's CA folder.
        is_member: whether it has made or joined a cluster.
        cluster_id: id of that cluster; empty if it is not known.
        joined: the record of a server that has joined with a token.
        is_expired: whether a worker's certificate has expired.
    """

    folder: Path
    is_member: bool = False
    cluster_id: str = ""
    joined: JoinedServer | None = None
    is_expired: bool = False

    @property
    def owner(self) -> str | None:
        """The account that the keys belong to; None without any."""
        if not self.is_member:
            return None
        uid = self.folder.stat().st_uid
        try:
            return pwd.getpwuid(uid).pw_name
        except KeyError:
            return str(uid)


def keys_folder(config: Config) -> Path:
    """Return a worker's identity folder, or a server's CA folder."""
    if isinstance(config.cluster, WorkerTierWorker):
        return config.cluster.identity_dir
    folder: Path = getattr(config.cluster, "worker_ca_dir", config.data_dir / "cluster")
    return folder


def read_state(role: str, folder: Path) -> State:
    """Read the folder that `keys_folder` names. The daemon reports files that are damaged."""
    cluster_id = ""
    joined = None
    is_expired = False
    if role == "worker":
        is_member = any(presence.exists(folder / name) for name in ("cert.pem", "next-cert.pem"))
        with contextlib.suppress(OSError, ValueError, IdentityError):
            texts = [(folder / name).read_text() for name in ("cert.pem", "key.pem", "ca.pem")]
            identity = Identity.of(*texts)
            cluster_id = identity.cluster_id
            is_expired = identity.not_after <= datetime.now(UTC)
        return State(
            folder=folder, is_member=is_member, cluster_id=cluster_id, is_expired=is_expired
        )
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        cluster_id = json.loads((folder / CLUSTER).read_text())["cluster_id"]
    with contextlib.suppress(OSError, ValueError, TypeError):
        joined = JoinedServer(**json.loads((folder / "server.json").read_text()))
    # An interrupted join leaves the cluster's keys, but no record of the join.
    is_member = has_authority(folder) and (
        joined is not None or not presence.exists(folder / "join.key")
    )
    return State(folder=folder, is_member=is_member, cluster_id=cluster_id, joined=joined)
