"""Resource limits, which pass from `sbatch` to its script, and from `srun` to its tasks."""

from __future__ import annotations

import sys

_NAMES = ("AS", "CORE", "CPU", "DATA", "FSIZE", "MEMLOCK", "NOFILE", "NPROC", "RSS", "STACK")


def caller_limits() -> dict[str, int]:
    """Return this process's soft limits; none outside Linux, where they would not apply.

    -1 means unlimited. `RLIM_INFINITY` can't be passed on: it differs between versions of Python.
    """
    if sys.platform != "linux":
        return {}
    import resource

    limits = {name: resource.getrlimit(getattr(resource, f"RLIMIT_{name}"))[0] for name in _NAMES}
    return {name: -1 if soft == resource.RLIM_INFINITY else soft for name, soft in limits.items()}


def set_limits(limits: dict[str, int]) -> None:
    """Set soft limits, capped at the hard limits; -1 selects the hard limit."""
    import resource

    for name, soft in limits.items():
        kind = getattr(resource, f"RLIMIT_{name}")
        hard = resource.getrlimit(kind)[1]
        resource.setrlimit(kind, (hard if soft < 0 or 0 <= hard < soft else soft, hard))
