"""Recovery of a stopped server whose cluster has permanently lost its quorum."""

import json
from pathlib import Path

from zlayer_native import _native


def stopped_members(control_dir: Path, cluster_id: str, node_id: int) -> dict[int, str]:
    """Return the Raft address, `host:port`, of each member that a stopped server knows, by id.

    Raises:
        CoreError: there is no control log, a server has it open, or it is another server's.
    """
    addresses = json.loads(_native.stopped_members(str(control_dir), cluster_id, node_id))
    return {int(server_id): addr for server_id, addr in addresses.items()}


def recover_alone(
    control_dir: Path, cluster_id: str, node_id: int, *, is_copy: bool = False
) -> Path:
    """Make a stopped server the only member of its cluster, with everything in its own log.

    `is_copy` says that the log is older than the cluster's last state. It is then resumed like a
    backup.

    Returns:
        The new path of the former control directory. Moving it back undoes the recovery.

    Raises:
        CoreError: as `stopped_members`; the directory is then unchanged.
    """
    return Path(_native.recover_alone(str(control_dir), cluster_id, node_id, is_copy))
