"""The paths of `keep` in a task's folder, which are links into a volume.

An atomic write replaces such a link by a file. That file is moved into the volume when the task
has ended, before its outcome is reported.
"""

from pathlib import Path

from zlayer_native.replicas.isolation.bulkhead import BULK_SECS
from zlayer_native.replicas.storage.volumes import stored_volume
from zlayer_native.replicas.written import kept_paths
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.log import get_logger
lazy from zlayer_native.model.generated.session import NewReplica
lazy from zlayer_native.replicas.kept.record import Record

#: The paths, and the folder of their volume. `read_state` reads this type at run time.
KeptLinks = tuple[list[str], str]

_log = get_logger(__name__)


def kept_links_of(replica: NewReplica, folder: Path) -> KeptLinks | None:
    """Return the links of a replica; None if it keeps no path. `folder` is the guard's."""
    if keep := replica["spec"].get("keep"):
        return keep["paths"], str(stored_volume(replica, folder, keep["volume"]).path)
    return None


async def take_replacements(record: Record | None, links: KeptLinks) -> None:
    """Move the files that an ended task has put in the place of links into the volume.

    A file that can't be moved stays among the files of the task.
    """
    if record is None:
        return
    paths, volume_path = links

    def take(root: Folder) -> None:
        with Folder.own(volume_path) as volume:
            kept_paths.take(root, volume, paths, paths)

    try:
        await record.read_with("moving its kept files", take, BULK_SECS)
    except OSError as error:
        _log.warning("a task's kept files can't be moved", lane=record.lane, why=str(error))
