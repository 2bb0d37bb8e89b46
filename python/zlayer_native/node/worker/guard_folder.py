"""The folder of a worker's guard (its process supervisor), used by one daemon at a time."""

import contextlib
from pathlib import Path

from zlayer_native.enrollment.instance_lock import REPLICAS, InstanceLock
from zlayer_native.errors import FolderInUse, IdentityError, ZLayerError
from zlayer_native.replicas.guard import empty_guard
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import try_delete_tree
from zlayer_native.system.log import get_logger

_log = get_logger("zlayer_native.worker.guard_folder")


class GuardFolder:
    """The folder of the guard, its logs and the replicas' working directories."""

    def __init__(self, data_dir: Path) -> None:
        self.path = data_dir.absolute() / "worker" / "services"
        self._lock: InstanceLock | None = None

    def claim(self) -> bool:
        """Lock the folder against other workers until `release`; return whether replicas may run.

        Workers may share a data folder in which no replica has ever run. Only the first worker to
        lock it can then run replicas.

        Raises:
            FolderInUse: another worker runs its replicas there.
        """
        try:
            self._lock = InstanceLock(self.path.parent, REPLICAS)
        except FolderInUse as error:
            if presence.exists(self.path):
                raise
            _log.warning("this node can't run replicas, so none are placed on it", why=str(error))
            return False
        except IdentityError as error:
            # Such as a read-only folder. A replica's start reports it as a fault of the node.
            _log.warning("the folder of the replicas can't be locked", why=str(error))
        return True

    def release(self) -> None:
        """Unlock the folder."""
        if self._lock is not None:
            self._lock.release()

    async def end_former_replicas(self) -> None:
        """Stop the replicas that ran under this machine's former identity, and wait for them.

        A new node can't adopt them: its cluster may use their fences for other replicas.
        """
        if presence.exists(self.path / "guard.sock"):
            _log.info("stopping any replicas of this machine's former identity")
            # Errors are harmless: remaining replicas are not assigned to the new node, so the
            # runner stops them.
            with contextlib.suppress(ZLayerError, OSError):
                await empty_guard(self.path)
        # The records of finished tasks don't apply to another cluster's tasks.
        try_delete_tree(self.path / "lanes")
