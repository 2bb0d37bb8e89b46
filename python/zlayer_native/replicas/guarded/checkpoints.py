"""Downloads a task's checkpoint from the servers into the folder where it is about to start."""

import contextlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import ArtifactError
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.preparing.helper import run_step
lazy from zlayer_native._bridge.session import Session
lazy from zlayer_native.model.generated.session import TaskRange

#: Seconds without progress after which a download is reported and restarted.
_PATIENCE_SECS = 3.0


async def download(session: Session, folder: Path, fence: int, task: TaskRange) -> Path | None:
    """Return a file in `folder` with the checkpoint of a lane's task; None if it has none.

    Raises:
        CannotStart: no server has the checkpoint. It was on a majority, so waiting will not help.
        ZLayerError: the servers can't be asked now.
    """
    with contextlib.closing(session.client()) as client:
        stored = json.loads(await client.replica_material(fence, {"checkpoint": task["seq"]}))
    if stored is None:
        return None
    file = folder / f"{fence}.{stored['sha256']}.checkpoint"
    try:
        await session.fetch_artifact(stored["sha256"], stored["size"], file, _PATIENCE_SECS)
    except ArtifactError as error:
        if error.reason != "missing":
            raise
        reason = f"no server has the checkpoint of task {task['first']}"
        raise CannotStart(reason, cause="checkpoint_gone") from None
    return file


async def restore(bulkhead: Bulkhead, file: Path, facts: Mapping[str, Any]) -> None:
    """Unpack a downloaded checkpoint into the clean folder of a lane, and delete the download."""
    arguments = {
        "file": file,
        "folder": facts["folder"],
        "patterns": facts["checkpoint"],
        "ids": facts["ids"],
        "staging": f"{facts['folder']}.checkpoint",
        "below": facts.get("below", ""),
        "layers": facts["layers"],
    }
    await run_step("restore", arguments)
    await bulkhead.call("deleting a download", file.unlink)
