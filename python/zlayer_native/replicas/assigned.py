"""Derives a replica's names, ports and variables from its assignment."""

import os
from collections.abc import Iterable, Mapping, Sequence

from zlayer_native.model.generated.session import NewReplica
from zlayer_native.model.scalars.projects import PROJECT_VARIABLE, local_name
from zlayer_native.model.scalars.volume_names import shared_key
from zlayer_native.model.workload.network import declared_ports
from zlayer_native.model.workload.variables import (
    ADDRESS,
    GPU_INDICES,
    device_variable,
    fill,
    port_variable,
    script_like_positions,
    unset_names,
)
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.lanes import filled_command, task_variables
from zlayer_native.replicas.visible_gpus import visible_gpus
from zlayer_native.system.machine.gpus import Gpus

_VISIBLE = "CUDA_VISIBLE_DEVICES"
#: Variables that the servers add to `env`, for a task whose size depends on its node.
_GRANTED = ("TASK_CPUS", "TASK_MEMORY_MIB")


def slot_of(replica: NewReplica) -> str:
    """Return the name of a replica's slot, which is also that of its folder."""
    return f"{replica['service']}.{replica['slot']}"


def own_account_of(replica: NewReplica) -> str:
    """Return the replica's user if that is the personal account of its owner; otherwise ""."""
    return (replica["spec"]["user"] or "") if replica["spec"].get("owner") else ""


def folder_of(replica: NewReplica) -> str:
    """Return the name of a replica's folder: its slot, plus `@ACCOUNT` for a personal account.

    The replicas of jobs always use the plain name of the slot.
    """
    account = own_account_of(replica) if replica.get("lane") is None else ""
    return f"{slot_of(replica)}@{account}" if account else slot_of(replica)


def name_of(replica: NewReplica) -> str:
    """Return the name of a replica on its worker. Two of one slot may run side by side."""
    return f"{slot_of(replica)}.{replica['fence']}"


def is_contained(replica: NewReplica) -> bool:
    """Return whether a replica runs in an image or a sandbox."""
    return bool(replica["spec"].get("image") or replica["spec"].get("sandbox"))


def ports_of(replica: NewReplica) -> dict[str, int]:
    """Return the replica's ports by the names that the service has for them."""
    names = (port["name"] for port in declared_ports(replica["spec"]))
    return dict(zip(names, replica["ports"], strict=True))


def low_ports(replica: NewReplica, lowest_free: int = 1024) -> list[int]:
    """Return the declared ports of a replica that need a privilege."""
    declared = (port["port"] for port in replica["spec"]["place"]["ports"])
    return [port for port in declared if 0 < port < lowest_free]


def keeps_low_ports(replica: NewReplica) -> bool:
    """Return whether a replica may bind its low ports, since it did not choose its account."""
    return "project_account" in replica and not replica["spec"]["user"] and bool(low_ports(replica))


def variables_of(
    replica: NewReplica,
    node_id: int,
    gpus: Gpus,
    inherited: Mapping[str, str],
    prepared: Mapping[str, str] | None = None,
    *,
    is_isolated: bool = False,
) -> dict[str, str]:
    """Return a replica's environment: inherited, cluster-provided and declared variables.

    Args:
        replica: the assignment.
        node_id: id of this worker.
        gpus: all GPUs of this worker.
        inherited: variables of the replica's account and worker.
        prepared: its folders, and the variables of providers.
        is_isolated: whether `NAME: ${NAME}` must not copy the worker's value, such as a credential.

    Raises:
        Unsupported: a value refers to a variable that is not set here.
    """
    visible = visible_gpus(replica, gpus)
    # An image sees only its own GPUs, numbered from 0.
    if visible and replica["spec"].get("image"):
        whole_gpus = [gpu for gpu in visible if gpus.get(gpu) is not None]
        gpus = {
            gpu: index
            for index, gpu in enumerate(sorted(whole_gpus, key=lambda gpu: gpus[gpu] or 0))
        }
    given = {**_cluster_variables(replica, node_id, gpus), **(prepared or {})}
    variables = {**inherited, **given, **_cuda_variables(visible, gpus)}
    # If the service sets `CUDA_VISIBLE_DEVICES` from the variable with the GPU indices, fill in the
    # GPUs that are visible by default, as indices, which every program understands.
    special = {_VISIBLE: {GPU_INDICES: _indices(visible, gpus)}} if visible else {}
    declared: dict[str, str] = replica["spec"]["env"]
    given |= {name: declared[name] for name in _GRANTED if name in declared}
    is_strict = replica["spec"].get("strict", False)
    filled = {}
    for name, value in declared.items():
        former = variables.get(name, None if is_isolated else _worker_variable(name))
        own = {} if former is None and is_strict else {name: former or ""}
        known = {**given, **special.get(name, {}), **own}
        if is_strict:
            _check_variables(f"env.{name}", value, known)
        filled[name] = fill(value, known, strict=is_strict)
    return variables | filled


def _check_variables(key: str, text: str, known: Mapping[str, str]) -> None:
    """Raise `Unsupported` if a text refers to a variable that has no value on this node."""
    for name in unset_names(text, known):
        raise Unsupported(
            f"{key}: ${{{name}}} is not set on this node: give it a value in `env` or"
            f" `env_from_secret`, or write ${{{name}:-}} if it may be empty"
        )


def command_of(
    replica: NewReplica, key: str, words: Sequence[str], env: Mapping[str, str]
) -> list[str]:
    """Return one of a replica's commands with its variables substituted.

    Raises:
        Unsupported: a word that is not a script refers to a variable that is not set here.
    """
    is_strict, scripts = replica["spec"].get("strict", False), script_like_positions(words)
    for index, word in enumerate(words):
        if is_strict and index not in scripts:
            _check_variables(key, word, env)
    return filled_command(words, env, strict=is_strict)


def _cluster_variables(replica: NewReplica, node_id: int, gpus: Gpus) -> dict[str, str]:
    given = {
        "ZLAYER_SERVICE": local_name(replica["service"]),
        "ZLAYER_SLOT": str(replica["slot"]),
        "ZLAYER_VERSION": str(replica["version"]),
        "ZLAYER_NODE_ID": str(node_id),
        "ZLAYER_FENCE": str(replica["fence"]),
        "ZLAYER_REPLICA": name_of(replica),
        **{port_variable(name): str(port) for name, port in ports_of(replica).items()},
        **task_variables(replica),
    }
    if project := replica["spec"].get("project"):
        given[PROJECT_VARIABLE] = project
    if address := replica.get("address"):
        given[ADDRESS] = address
    for kind in {device["kind"] for device in replica["devices"]}:
        ids = [device["id"] for device in replica["devices"] if device["kind"] == kind]
        given[device_variable(kind)] = ",".join(ids)
        if kind == "gpu":
            given[GPU_INDICES] = _indices(ids, gpus)
    return given


def _indices(ids: Iterable[str], gpus: Gpus) -> str:
    """List GPUs by index. A GPU without an index is listed by its id."""
    return ",".join(gpu if gpus.get(gpu) is None else str(gpus[gpu]) for gpu in ids)


def _cuda_variables(visible: list[str], gpus: Gpus) -> dict[str, str]:
    """Return the variables that limit CUDA to these GPUs. Leaving them unset would mean all."""
    if visible:
        return {_VISIBLE: ",".join(visible), "CUDA_DEVICE_ORDER": "PCI_BUS_ID"}
    return {_VISIBLE: ""} if gpus else {}


def _worker_variable(name: str) -> str | None:
    """Return a variable of this process, unless it is one of the daemon's own settings."""
    return None if name.startswith("ZLAYER_") else os.environ.get(name)


def volume_slot(replica: NewReplica, name: str) -> tuple[str, int]:
    """Return the service and the slot under which one of a replica's named volumes is kept."""
    if replica["spec"]["volumes"][name].get("shared"):
        return shared_key(replica["service"], name), 0
    return replica["service"], replica["slot"]


def volume_slots(replica: NewReplica) -> set[tuple[str, int]]:
    """Return the service and slot of each of a replica's named volumes."""
    declared = replica["spec"].get("volumes", {})
    return {
        volume_slot(replica, name) for name, volume in declared.items() if not volume.get("host")
    }
