"""Which GPUs a replica sees: its own, and in a gang those of the other tasks on its node."""

import re

from zlayer_native.model.generated.session import NewReplica
from zlayer_native.system.machine.gpus import Gpus

#: Launchers that start their own ranks and number them with `LOCAL_RANK` from 0.
_LAUNCHER = re.compile(
    r"(^|[\s/;&|(])(torchrun|torch\.distributed\.(run|launch)|accelerate\s+launch)(\s|$)"
)
#: Thousandths of a device that is not shared.
_WHOLE = 1000


def visible_gpus(replica: NewReplica, gpus: Gpus) -> list[str]:
    """Return the ids for `CUDA_VISIBLE_DEVICES`. Each is listed once, or CUDA would find none.

    In a gang, the task's first GPU is at position `LOCAL_RANK`, and its other GPUs come as early as
    possible. If tasks share GPUs, the list is too short for that and the position wraps around.

    Args:
        replica: the assignment.
        gpus: all GPUs that this worker offers.
    """
    grants = [gpu for gpu in replica["devices"] if gpu["kind"] == "gpu"]
    own = [gpu["id"] for gpu in grants]
    lane = replica.get("lane")
    gang = None if lane is None else lane.get("gang")
    # A process can use only one instance of a partitioned GPU: the first that it sees.
    if gang is None or not own or own[0].startswith("MIG-") or _has_launcher(replica):
        return own
    others = [gpu["id"] for gpu in replica.get("gang_devices", ()) if gpu["kind"] == "gpu"]
    visible = [gpu for gpu in dict.fromkeys([*own, *others]) if gpu != own[0]]
    rank = gang["local_rank"]
    if grants[0]["thousandths"] == _WHOLE and len(visible) < rank:
        # An earlier task is not assigned any more, so pad the list with other GPUs.
        visible += [gpu for gpu in gpus if gpu not in (*own, *others)][: rank - len(visible)]
    visible.insert(rank % (len(visible) + 1), own[0])
    return visible


def _has_launcher(replica: NewReplica) -> bool:
    match replica["spec"]["run"]:
        case {"exec": list(words)}:
            return _LAUNCHER.search(" ".join(words)) is not None
    return False
