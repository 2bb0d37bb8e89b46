"""GPUs of a machine, with a `pynvml` that answers as the real one."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import psutil
import pytest

from zlayer_native.enrollment.profile import inventory
from zlayer_native.system.machine.gpus import find_gpus

#: Functions, constants and classes of errors as in nvidia-ml-py 13.
_PYNVML = """
import time

NVML_DEVICE_MIG_ENABLE = 1

class NVMLError(Exception):
    text = "Unknown Error"
    def __str__(self): return self.text

class NVMLError_LibraryNotFound(NVMLError): text = "NVML Shared Library Not Found"
class NVMLError_GpuIsLost(NVMLError): text = "GPU is lost"
class NVMLError_NotSupported(NVMLError): text = "Not Supported"
class NVMLError_FunctionNotFound(NVMLError): text = "Function Not Found"
class NVMLError_NotFound(NVMLError): text = "Not Found"

def nvmlInit(): pass
def nvmlDeviceGetCount(): return len(GPUS)
def nvmlDeviceGetHandleByIndex(index):
    if GPUS[index] == "lost": raise NVMLError_GpuIsLost
    return GPUS[index]
def nvmlDeviceGetUUID(handle): return handle
def nvmlDeviceGetMigMode(gpu):
    if gpu not in INSTANCES: raise NVMLError_NotSupported
    return [1, 1]
def nvmlDeviceGetMaxMigDeviceCount(gpu): return 7
def nvmlDeviceGetMigDeviceHandleByIndex(gpu, index):
    if index not in INSTANCES[gpu]: raise NVMLError_NotFound
    return INSTANCES[gpu][index]

GPUS, INSTANCES = [], {}
"""

Install = Callable[[str], None]


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Install:
    """Installs `pynvml` with more code at its end, for this process and those that it starts."""

    def write(code: str) -> None:
        (tmp_path / "pynvml.py").write_text(f"{_PYNVML}\n{code}\n")
        monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
        monkeypatch.syspath_prepend(str(tmp_path))
        monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")

    return write


async def test_a_node_has_its_gpus_as_devices(install: Install):
    install('GPUS = ["GPU-5a", "GPU-77"]')
    found = inventory((20_000, 20_009), await find_gpus())
    assert found["devices"] == [{"kind": "gpu", "id": "GPU-5a"}, {"kind": "gpu", "id": "GPU-77"}]


async def test_of_a_divided_gpu_the_instances_count(install: Install):
    install('GPUS = ["GPU-5a", "GPU-77"]\nINSTANCES = {"GPU-77": {0: "MIG-a", 3: "MIG-b"}}')
    assert await find_gpus() == {"GPU-5a": 0, "MIG-a": None, "MIG-b": None}


@pytest.mark.parametrize(
    ("visible", "found"),
    [
        ("1", {"GPU-77": 1}),
        ("GPU-7, 0", {"GPU-77": 1, "GPU-5a": 0}),
        ("2", {"MIG-a": None, "MIG-b": None}),
        ("MIG-b", {"MIG-b": None}),
        ("0,9,1", {"GPU-5a": 0}),
        ("GPU-", {}),
        ("", {}),
    ],
)
async def test_a_worker_keeps_to_the_gpus_that_it_was_given(
    install: Install, monkeypatch: pytest.MonkeyPatch, visible: str, found: dict[str, int | None]
):
    install('GPUS = ["GPU-5a", "GPU-77", "GPU-9"]\nINSTANCES = {"GPU-9": {0: "MIG-a", 3: "MIG-b"}}')
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
    assert await find_gpus() == found


async def test_a_lost_gpu_does_not_take_the_others_along(
    install: Install, caplog: pytest.LogCaptureFixture
):
    install('GPUS = ["lost", "GPU-77"]')
    assert await find_gpus() == {"GPU-77": None}, "CUDA may count it as GPU 0"
    assert "GPU 0: GPU is lost" in caplog.text


@pytest.mark.parametrize(
    ("code", "why"),
    [
        ("def nvmlInit(): raise NVMLError_LibraryNotFound", "NVML Shared Library Not Found"),
        ("raise ImportError('of another CPU')", "exited with 1: ImportError: of another CPU"),
        ("import os; os.abort()", "exited with -6"),
    ],
)
async def test_no_gpus_are_found_without_a_driver(
    install: Install, caplog: pytest.LogCaptureFixture, code: str, why: str
):
    install(code)
    assert await find_gpus() == {}
    assert why in caplog.text


async def test_a_driver_that_hangs_holds_nothing_up(
    install: Install, caplog: pytest.LogCaptureFixture
):
    install("def nvmlInit(): time.sleep(1000)")
    async with asyncio.timeout(30):
        assert await find_gpus(secs=0.5) == {}
    assert "the GPU driver has not answered for 0.5 s" in caplog.text
    left = [process.cmdline() for process in psutil.Process().children()]
    assert not [words for words in left if "zlayer_native.system.machine.nvml" in words]


async def test_a_missing_gpu_library_is_logged_only_if_a_driver_exists(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, caplog: pytest.LogCaptureFixture
):
    monkeypatch.setattr("importlib.util.find_spec", lambda _: None)
    for device, is_logged in ((tmp_path / "none", False), (tmp_path, True)):
        monkeypatch.setattr("zlayer_native.system.machine.gpus.CONTROL_DEVICE", device)
        assert await find_gpus() == {}
        assert ("pip install nvidia-ml-py" in caplog.text) == is_logged


@pytest.mark.parametrize(
    ("names", "visible", "model"),
    [
        (["NVIDIA A100 80GB PCIe"] * 2, "0,1", "A100-80GB-PCIe"),
        (["Tesla T4", "NVIDIA L40S"], "0,1", "mixed"),
        (["Tesla T4", "NVIDIA L40S"], "1", "L40S"),
        ([], "0,1", ""),
    ],
)
async def test_the_model_is_that_of_the_gpus_that_are_offered(
    install: Install, monkeypatch: pytest.MonkeyPatch, names: list[str], visible: str, model: str
) -> None:
    install(f"GPUS = ['a', 'b']; nvmlDeviceGetName = dict(zip(GPUS, {names})).__getitem__")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
    found = await find_gpus()
    assert (found.model, len(found)) == (model, len(visible.split(",")))
