"""Profile of this machine, sent when it enrols."""

import math
import os
import platform
import socket
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import psutil

from zlayer_native.model.generated.inventory import ContainerSupport, Inventory, NodeNetwork
from zlayer_native.model.generated.session import MachineOptions
from zlayer_native.model.scalars.labels import is_name
from zlayer_native.system.files import presence
from zlayer_native.system.machine import cgroup, fingerprint


def describe(name: str | None, labels: Mapping[str, str], data_dir: Path) -> dict[str, Any]:
    """Return this machine's description, which `profile` turns into the fields of a `Machine`.

    This does not access the disk, which might hang.

    Args:
        name: name of the node; None uses the host name if it is valid.
        labels: requested labels; the token decides which are granted.
        data_dir: a folder on the disk whose size is reported.
    """
    return {
        "name": _host_name() if name is None else name,
        "os": platform.system().lower(),
        "arch": platform.machine(),
        "cpu_cores": cpu_cores(),
        "memory_bytes": memory_bytes(),
        "data_dir": str(data_dir),
        "labels": dict(labels),
    }


def profile(described: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of `Machine` for what `describe` returned. May block on the disk."""
    fields = dict(described)
    folder = fields.pop("data_dir", None)
    return fields if folder is None else {**fields, "disk_bytes": disk_bytes(Path(folder))[0]}


def inventory(
    ports: tuple[int, int],
    gpus: Iterable[str],
    attached: Iterable[str] = (),
    *,
    address: str | None = None,
    containers: ContainerSupport = "no_crun",
    gpu_model: str = "",
    network: NodeNetwork | None = None,
) -> Inventory:
    """Return the resources that this machine offers to replicas.

    Args:
        ports: first and last port that replicas may be given.
        gpus: ids of the GPUs that replicas may be given.
        attached: services that this program runs itself; none if the node starts processes.
        address: IP address of the replicas; None for the one that the connection comes from.
        containers: whether the node can run containers, or why not.
        gpu_model: model of the GPUs; empty if it is not known.
        network: the node's support for private networks.
    """
    return {
        "os": platform.system().lower(),
        "arch": platform.machine(),
        "cpu_millicores": int(usable_cores() * 1000),
        "memory_bytes": memory_bytes(),
        "devices": [{"kind": "gpu", "id": name} for name in gpus],
        "ports": {"first": ports[0], "last": ports[1]},
        "attached": sorted(attached),
        "address": address or "",
        "containers": containers,
        "gpu_model": gpu_model,
        "network": network,
    }


def usable_cores() -> float:
    """Return the cores that this process may use, which a cgroup may limit to a fraction."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    limit = cgroup.cpu_limit()
    return min(cores or 1, limit.cores if limit else math.inf)


def cpu_cores() -> int:
    """Return the cores that this process may use, rounded up."""
    return max(1, math.ceil(usable_cores()))


def memory_bytes() -> int:
    """Return the memory that this process may use: the machine's, or its cgroup's limit."""
    total, limit = int(psutil.virtual_memory().total), cgroup.memory_limit()
    return min(total, limit.limit_bytes) if limit else total


def _host_name() -> str:
    name = socket.gethostname().lower()
    return name if is_name(name) else ""


def disk_bytes(folder: Path) -> tuple[int, int, int]:
    """Return size, use and free bytes of the disk that `folder` is or will be on; 0 if unknown."""
    while not presence.exists(folder) and folder != folder.parent:
        folder = folder.parent
    try:
        usage = psutil.disk_usage(str(folder))
    except OSError:
        return 0, 0, 0
    return usage.total, usage.used, max(usage.free, 1) if usage.total else 0


def machine_fingerprint(folder: Path) -> MachineOptions:
    """Return the ids that distinguish the node whose identity is in `folder` from a copy."""
    return {
        "machine_id": fingerprint.machine_id(),
        "boot_id": fingerprint.boot_id(),
        "data_folder": fingerprint.folder_id(folder),
    }
