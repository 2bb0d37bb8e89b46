"""NVIDIA GPUs of this machine, by NVML, where the extra `gpu` is installed."""

import asyncio
import importlib.util
import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError
from zlayer_native.system.files import presence
from zlayer_native.system.log import get_logger
from zlayer_native.system.processes.interpreter import find_interpreter
from zlayer_native.system.supervision import end_process, start_process

#: Seconds to wait for the driver, which may need two seconds for each idle GPU.
_DRIVER_SECS = 30.0
#: Exists if the driver is loaded.
CONTROL_DEVICE = Path("/dev/nvidiactl")

#: The id of each GPU, with its index in the order of the PCI bus. An instance of a divided GPU has
#: no index, nor has any GPU of a machine on which one can't be queried.
type Gpus = Mapping[str, int | None]

_log = get_logger("zlayer_native.machine.gpus")


class FoundGpus(dict[str, int | None]):
    """`Gpus` plus the `model` for a node label: `mixed` if the GPUs differ, empty if unknown."""

    model = ""


async def find_gpus(*, secs: float = _DRIVER_SECS) -> FoundGpus:
    """Return the GPUs that this process may use: all, or those of its `CUDA_VISIBLE_DEVICES`.

    Driver problems are logged, and GPUs that can't be queried are left out.

    Args:
        secs: longest wait for the driver.
    """
    if not _has_extra():
        return FoundGpus()
    try:
        response = json.loads(await _run_nvml_helper(secs))
    except (ZLayerError, OSError, ValueError) as error:
        _log.warning("GPU detection failed, so services get no GPUs on this node", why=str(error))
        return FoundGpus()
    for problem in response["problems"]:
        _log.warning("NVML could not query some GPUs", why=problem)
    gpus = response["gpus"]
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    offered = map(_devices, gpus) if visible is None else _visible(gpus, visible)
    usable = FoundGpus(pair for devices in offered for pair in devices.items())
    if response["problems"]:  # CUDA may not count a GPU that NVML has an index for.
        usable.update(dict.fromkeys(usable))
    models = {_model(gpu) for gpu in gpus if usable.keys() & _devices(gpu).keys()}
    usable.model = "mixed" if len(models) > 1 else "".join(models)
    return usable


def _model(gpu: Mapping[str, Any]) -> str:
    """Turn `NVIDIA A100 80GB PCIe` into `A100-80GB-PCIe`. MIG GPUs get a suffix."""
    words = re.findall(r"[A-Za-z0-9]+", gpu.get("name", "").removeprefix("NVIDIA "))
    model = "-".join(words)[:59].rstrip("-")
    return f"{model}-MIG" if model and gpu["instances"] is not None else model


def _devices(gpu: Mapping[str, Any]) -> Gpus:
    """Return a GPU, or the instances that it is divided into.

    Programs see only one instance of a divided GPU, unless they are given another one by its id.
    """
    instances = gpu["instances"]
    return {gpu["uuid"]: gpu["index"]} if instances is None else dict.fromkeys(instances)


def _visible(gpus: Sequence[Mapping[str, Any]], visible: str) -> Iterator[Gpus]:
    """Yield what each entry of a `CUDA_VISIBLE_DEVICES` names; NVML itself ignores the variable.

    An entry is an index or the beginning of a UUID. As in CUDA, the first invalid entry ends the
    list.
    """
    by_index = {str(gpu["index"]): _devices(gpu) for gpu in gpus}
    by_id = {gpu["uuid"]: _devices(gpu) for gpu in gpus}
    by_id |= {name: {name: None} for gpu in gpus for name in gpu["instances"] or ()}
    for entry in map(str.strip, visible.split(",")):
        named = [devices for name, devices in by_id.items() if entry and name.startswith(entry)]
        if entry in by_index:
            yield by_index[entry]
        elif len(named) == 1:
            yield named[0]
        else:
            if entry not in ("", "-1"):
                _log.warning("CUDA_VISIBLE_DEVICES names an unknown GPU", entry=entry)
            return


def _has_extra() -> bool:
    """Whether the `gpu` extra is installed. Warns if it is missing although a driver is loaded."""
    if importlib.util.find_spec("pynvml") is not None:
        return True
    if presence.exists(CONTROL_DEVICE):
        _log.warning(
            "this machine has GPUs that services can't use: run `pip install nvidia-ml-py` in the"
            " daemon's environment, and restart the daemon"
        )
    return False


async def _run_nvml_helper(secs: float) -> bytes:
    child = await start_process(
        find_interpreter(),
        *("-m", "zlayer_native.system.machine.nvml"),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(secs):
            response, errors = await child.communicate()
    except TimeoutError:
        raise ZLayerError(
            f"the GPU driver has not answered for {secs:g} s; check that `nvidia-smi` works, then"
            " restart"
        ) from None
    finally:
        await end_process(child)
    if child.returncode != 0:
        last = errors.decode(errors="replace").strip().rpartition("\n")[2]
        raise ZLayerError(f"the NVML helper process exited with {child.returncode}: {last}")
    return response
