"""A stand-in for NVIDIA's library, with which a worker reports two GPUs."""

import os
from pathlib import Path

import pytest

_TWO_GPUS = """
def nvmlInit(): pass
def nvmlDeviceGetCount(): return 2
def nvmlDeviceGetHandleByIndex(index): return index
def nvmlDeviceGetUUID(index): return f"GPU-{index}"
def nvmlDeviceGetName(index): return "NVIDIA L40S"
def nvmlDeviceGetMigMode(index): return 0, 0
NVML_DEVICE_MIG_ENABLE = 1
"""


def fake_two_gpus(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Gives two GPUs to the workers that are started from now on."""
    (folder / "pynvml.py").write_text(_TWO_GPUS)
    monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
