"""A container's GPUs, from the files of the Container Device Interface (CDI)."""

import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from zlayer_native.replicas.containers import oci
from zlayer_native.system.files import presence
from zlayer_native.system.machine.gpus import Gpus

#: A later folder overrides an earlier one.
_FOLDERS = ("/etc/cdi", "/var/run/cdi")
_KIND = "nvidia.com/gpu"
GENERATE = "nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml"
_REMEDY = f"run `{GENERATE}` on this node"


def add_gpus(
    config: dict[str, Any], wanted: Sequence[str], gpus: Gpus, folders: Sequence[str] = _FOLDERS
) -> dict[str, str]:
    """Add these GPUs and their driver to an image's configuration; return their variables.

    Raises:
        OSError: the files are missing or out of date, which is the node's fault.
    """
    try:
        return _apply(config, _edits(wanted, gpus, folders))
    except (yaml.YAMLError, LookupError, TypeError, ValueError, AttributeError) as error:
        raise OSError(f"a CDI file can't be read ({type(error).__name__}): {_REMEDY}") from None


def _edits(wanted: Sequence[str], gpus: Gpus, folders: Sequence[str]) -> list[dict[str, Any]]:
    known = {}
    for file in (path for folder in folders for path in sorted(Path(folder).glob("*"))):
        if file.suffix in (".json", ".yaml"):
            spec = yaml.safe_load(file.read_text().expandtabs())
            for device in spec["devices"] if spec["kind"] == _KIND else ():
                known[str(device["name"])] = spec.get("containerEdits"), device["containerEdits"]
    edits: list[dict[str, Any]] = []
    for gpu in wanted:
        if not (gpu_edits := known.get(gpu) or known.get(str(gpus.get(gpu)))):
            raise OSError(f"no CDI file lists {gpu}: {_REMEDY}")
        edits += [edit for edit in gpu_edits if edit and edit not in edits]
    return edits


def _apply(config: dict[str, Any], edits: Sequence[dict[str, Any]]) -> dict[str, str]:
    def listed(key: str) -> list[Any]:
        return [item for edit in edits for item in edit.get(key) or ()]

    nodes, files = listed("deviceNodes"), listed("mounts")
    mounts = [oci.bind(node.get("hostPath") or node["path"], node["path"]) for node in nodes]
    mounts += [oci.bind(file["hostPath"], file["containerPath"], read_only=True) for file in files]
    for path in (mount["source"] for mount in mounts):
        if not presence.exists(Path(path)):
            raise OSError(f"a CDI file names {path}, which is gone: {_REMEDY}")
    config["mounts"] += mounts
    # If the worker is not root, hooks run as the container's only user. Unless that user is root,
    # they lose their capabilities.
    is_powerless = os.geteuid() != 0 and config.get("process", {}).get("user", {}).get("uid")
    for hook in listed("hooks"):
        fields = {key: value for key, value in hook.items() if key != "hookName"}
        if is_powerless and hook["hookName"] == "createContainer":
            words = ["unshare", "--map-root-user", hook["path"], *(hook.get("args") or ())[1:]]
            fields |= {"path": shutil.which("unshare") or "/usr/bin/unshare", "args": words}
        config.setdefault("hooks", {}).setdefault(hook["hookName"], []).append(fields)
    return dict(setting.split("=", 1) for setting in listed("env"))
