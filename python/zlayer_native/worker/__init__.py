"""The worker: enrols once, then keeps a session. `Worker` is for programs, `Agent` for the daemon.

    Worker ──> Agent ──> Enroller ──> enroll_subprocess (a helper process that uses grpc)
                 └─────> Session (Rust), SessionMonitor, CertificateRenewer, ResourceSampler

Heartbeats are sent by the Rust session; grpc is never imported into the process of the worker.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from zlayer_native.worker.compat import NodeRemoved, Phase, Worker, WorkerState

# Names of `compat`, which is loaded when one of them is first used.
__all__ = ["NodeRemoved", "Phase", "Worker", "WorkerState"]


def __getattr__(name: str) -> object:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(importlib.import_module(f"{__name__}.compat"), name)
