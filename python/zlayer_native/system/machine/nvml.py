"""Program that prints the ids of this machine's NVIDIA GPUs as JSON; `gpus` runs it.

Driver calls may hang, and a process with a thread in such a call can't exit. So they are made in a
separate process that nobody has to wait for.
"""

import contextlib
import json
from collections.abc import Iterator
from typing import Any

import pynvml


def main() -> None:
    """Print `{"gpus": […], "problems": […]}`; `_describe` has the form of a GPU."""
    gpus: list[dict[str, Any]] = []
    problems: list[str] = []
    try:
        pynvml.nvmlInit()
        count = pynvml.nvmlDeviceGetCount()
    except pynvml.NVMLError as error:
        count = 0
        problems.append(str(error))
    for index in range(count):
        try:
            gpus.append(_describe(pynvml, index))
        except pynvml.NVMLError as error:  # One lost GPU must not hide the others.
            problems.append(f"GPU {index}: {error}")
    print(json.dumps({"gpus": gpus, "problems": problems}))


def _describe(nvml: Any, index: int) -> dict[str, Any]:
    """Return a GPU's ids and its model's name. `instances` is None unless it is divided (MIG)."""
    gpu = nvml.nvmlDeviceGetHandleByIndex(index)
    instances = list(_instances(nvml, gpu)) if _is_divided(nvml, gpu) else None
    description = {"index": index, "uuid": nvml.nvmlDeviceGetUUID(gpu), "instances": instances}
    with contextlib.suppress(Exception):  # A GPU without a name is still usable.
        description["name"] = str(nvml.nvmlDeviceGetName(gpu))
    return description


def _is_divided(nvml: Any, gpu: Any) -> bool:
    try:
        current, _ = nvml.nvmlDeviceGetMigMode(gpu)
    except nvml.NVMLError_NotSupported, nvml.NVMLError_FunctionNotFound:
        return False
    return bool(current == nvml.NVML_DEVICE_MIG_ENABLE)


def _instances(nvml: Any, gpu: Any) -> Iterator[str]:
    for index in range(nvml.nvmlDeviceGetMaxMigDeviceCount(gpu)):
        try:
            instance = nvml.nvmlDeviceGetMigDeviceHandleByIndex(gpu, index)
        except nvml.NVMLError_NotFound:  # An unused instance slot.
            continue
        yield nvml.nvmlDeviceGetUUID(instance)


if __name__ == "__main__":
    main()
