"""Adds a container to the guard's specification of a replica.

The replica's folders have the same paths inside as on the host, so its variables hold in both.
"""

import contextlib
import json
import os
import signal
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas import inherited
from zlayer_native.replicas.account import Root, has_project_account
from zlayer_native.replicas.additions import HOSTS, Additions
from zlayer_native.replicas.assigned import folder_of, keeps_low_ports, low_ports, name_of
from zlayer_native.replicas.containers import oci, view
from zlayer_native.replicas.lanes import keeps_changes
from zlayer_native.replicas.network.places import Places
from zlayer_native.replicas.storage.volumes import mounts_of
from zlayer_native.replicas.visible_gpus import visible_gpus
from zlayer_native.replicas.workdir import container_folder, without_own_links, work_folder
from zlayer_native.system.files import presence
from zlayer_native.system.machine.gpus import Gpus
lazy from zlayer_native.replicas.containers.devices import add_gpus

#: Environment variables that hold the path of a folder which the worker has prepared for the
#: replica. Each maps to the key of the service's spec that asks for that folder.
_PROVIDED = {"REPLICA_FILES": "files", "REPLICA_IDENTITY": "allow", "TASK_NEEDS": "needs"}
#: A task's `TMPDIR`. The path is short, since programs put Unix sockets there.
_TASK_TMP = "/tmp/task"  # noqa: S108 - the container's own
_CHANGES = "changes"


def outputs_place(
    replica: NewReplica, folder: Path, root: Root, additions: Additions
) -> tuple[str | None, str] | None:
    """Return the host location of the folder in which a task in an image starts.

    The result is a volume, or None for the task's own folder, and a path below it. It is None
    altogether if the task starts in a folder of the host, as without an image.
    """
    if (cwd := _start_in_image(replica, root)) is None:
        return None
    volumes = {
        mount["destination"]: mount["source"] for mount in _volumes(replica, additions, folder)
    }
    for at in sorted(volumes, reverse=True):
        if Path(cwd).is_relative_to(at):
            return volumes[at], str(Path(cwd).relative_to(at))
    return None, f"{_CHANGES}{cwd}"


def _start_in_image(replica: NewReplica, root: Root) -> str | None:
    spec = replica["spec"]
    starts_in_artifact = spec.get("artifact") and not (spec["workdir"] or "mounts" in spec)
    if not root.layers or starts_in_artifact:
        return None
    return os.path.normpath(Path("/", spec["workdir"] or root.image.get("WorkingDir") or ""))


def contain(
    spec: dict[str, Any],
    replica: NewReplica,
    root: Root,
    additions: Additions,
    *,
    folder: Path,
    gpus: Gpus,
) -> None:
    """Add the container to `spec`; `folder` and `version` are the guard's. Blocks.

    Raises:
        ZLayerError: there is nothing to run.
        OSError: the node can't give it its GPUs.
    """
    declared = replica["spec"]
    run_folder = container_folder(folder, name_of(replica))
    mounts = _mounts(replica, additions, folder)
    inside = _start_in_image(replica, root)
    places = (Path(mount["destination"]) for mount in mounts)
    cwd = inside or declared["workdir"] or _path_in_container(spec["workdir"], mounts)
    if inside is None and not any(map(Path(cwd).is_relative_to, places)):
        if not presence.is_dir(Path(spec["workdir"])):
            raise ZLayerError(f"working directory {cwd}: there is no such folder")
        if cwd != "/":
            mounts.append(oci.pinned_mount(spec["workdir"], cwd))
    if spec.get("tasks", {}).pop("tmp_prefix", None):
        mounts.append(oci.bind(run_folder / view.TASK_TMP, _TASK_TMP))
        spec["env"]["TMPDIR"] = _TASK_TMP
    wanted = visible_gpus(replica, gpus)
    if wanted and not root.layers:
        mounts += map(oci.bind, Path("/dev").glob("nvidia*"))
    network_keys, name_files = _network(replica, additions, folder)
    mounts = oci.anchored([*name_files, *mounts], additions.anchors)
    config = view.configuration(root, run_folder, cwd, mounts, declared["place"]["memory_bytes"])
    if additions.hostname:
        config["annotations"] = {"zlayer.hostname": additions.hostname}
        if "hostname" in (declared.get("network") or ()):
            config["hostname"] = additions.hostname
    is_image_user = root.layers and low_ports(replica) and not has_project_account(declared)
    if spec["user"] and (is_image_user or keeps_low_ports(replica)):
        oci.allow_low_ports(config)
    if "network" in network_keys:
        oci.allow_raw_sockets(config)
    if spec["umask"] is not None:
        config["process"]["user"]["umask"] = spec["umask"]
    if wanted and root.layers:
        spec["env"] |= add_gpus(config, wanted, gpus)
    spec["container"] = view.container(root, run_folder, config) | network_keys
    spec["container"] |= {} if declared.get("init", True) else {"init": False}
    place = outputs_place(replica, folder, root, additions)
    if place and place[0] is None and keeps_changes(replica):
        spec["container"]["changes"] = f"{spec['workdir']}/{_CHANGES}"
    if image := declared.get("image"):
        _apply_image_defaults(spec, root.image, keeps_entrypoint=image["keeps_entrypoint"])


def _network(
    replica: NewReplica, additions: Additions, folder: Path
) -> tuple[dict[str, Any], list[oci.Mount]]:
    """Return the container's keys for its network, and the files by which it resolves names."""
    if "network" in replica["spec"]:
        places, fence = Places(folder), replica["fence"]
        etc = places.replica_etc(fence)
        files = {f"/etc/{name}": etc / name for name in ("hostname", "resolv.conf")}
        files["/etc/hosts"] = places.hosts_file(fence)
        mounts = [oci.bind(file, at, read_only=True) for at, file in files.items()]
        if not replica["spec"].get("image"):
            # Use an overlay, because a mount on a file in the host's /etc would vanish when the
            # host replaces that file.
            overlay = oci.virtual_mount("overlay", "/etc", "ro", f"lowerdir={etc}:/etc")
            mounts.append(overlay | {"source": "/etc"})
        return {"network": str(places.namespace(fence))}, mounts
    if hosts := _hosts(replica, additions):
        file = container_folder(folder, name_of(replica)) / "bundle/hosts"
        return {"hosts": hosts}, [oci.bind(file, "/etc/hosts", read_only=True)]
    return {}, []


def _hosts(replica: NewReplica, additions: Additions) -> dict[str, str]:
    """Return the host names that a container needs in addition to the machine's /etc/hosts."""
    hosts: dict[str, str] = json.loads(additions.variables.get(HOSTS, "{}"))
    with contextlib.suppress(OSError):
        listed = Path("/etc/hosts").read_text(errors="replace").split()
        # Erlang and Java resolve the host name, and an image lacks the NSS module that the machine
        # may use for it.
        name, address = os.uname().nodename, replica.get("address")
        if replica["spec"].get("image") and address and name not in listed:
            hosts.setdefault(name, address)
    return {name: ip for name, ip in hosts.items() if ip and name != "localhost"}


def _mounts(replica: NewReplica, additions: Additions, folder: Path) -> list[oci.Mount]:
    """Return the replica's own mounts. Paths never come from variables that the service can set."""
    declared = replica["spec"]
    slot = work_folder(folder.absolute()) / folder_of(replica)
    has_slot = declared.get("image") or not declared["workdir"]
    mounts = [oci.pinned_mount(os.path.realpath(slot), slot)] if has_slot else []
    copies = filter(None, (additions.folder, additions.packages))
    is_only_mounted = "mounts" in declared and bool(declared.get("image"))
    mounts += [
        oci.pinned_mount(without_own_links(path), path, read_only=is_only_mounted)
        for path in copies
    ]
    if additions.folder is not None:
        copy = Path(without_own_links(additions.folder))
        mounts += [
            oci.pinned_mount(copy / mount["path"], at, read_only=not mount.get("writable"))
            for at, mount in declared.get("mounts", {}).items()
        ]
    provided = (name for name, key in _PROVIDED.items() if declared.get(key))
    trusted = {*provided} & additions.variables.keys() - declared.get("env_from_secret", {}).keys()
    given = (additions.variables[name] for name in sorted(trusted))
    mounts += [oci.pinned_mount(without_own_links(path), path, read_only=True) for path in given]
    if "REPLICA_FILES" in additions.variables and "files_at" in declared:
        files = without_own_links(additions.variables["REPLICA_FILES"])
        places = declared["files_at"].items()
        mounts += [oci.pinned_mount(f"{files}/{name}", at, read_only=True) for name, at in places]
    if additions.environment is not None:
        mounts += view.environment_mounts(additions.environment)
    elif "python" in declared["run"]:
        mounts += oci.read_only(inherited.module_folders())
    return [*mounts, *_volumes(replica, additions, folder)]


def _volumes(replica: NewReplica, additions: Additions, folder: Path) -> Iterator[oci.Mount]:
    resolved = {Path(path): real for path, real in additions.host_paths.items()}
    for volume in mounts_of(replica, folder):
        source = os.path.realpath(volume.source) if volume.is_named else resolved.get(volume.source)
        yield oci.pinned_mount(
            source or volume.source, volume.at or volume.source, read_only=volume.read_only
        )


def _path_in_container(own_folder: str, mounts: list[oci.Mount]) -> str:
    """Return the path at which the container sees one of the replica's folders on the host."""
    return next(
        (mount["destination"] for mount in mounts if mount["source"] == own_folder), own_folder
    )


def _apply_image_defaults(
    spec: dict[str, Any], image: Mapping[str, Any], *, keeps_entrypoint: bool
) -> None:
    if keeps_entrypoint:
        spec["argv"] = [*(image.get("Entrypoint") or ()), *(spec["argv"] or image.get("Cmd") or ())]
    if not spec["argv"]:
        raise ZLayerError("the image has no entrypoint and no command: set exec")
    if spec["stop"]["signal"] == signal.SIGTERM and (name := image.get("StopSignal")):
        name, _, offset = name.upper().removeprefix("SIG").partition("+")
        number = int(name) if name.isdecimal() else getattr(signal, f"SIG{name}", signal.SIGTERM)
        spec["stop"]["signal"] = int(number) + (int(offset) if offset.isdecimal() else 0)
