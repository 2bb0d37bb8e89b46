"""Undocumented names that earlier releases had in this package, kept permanently."""

from __future__ import annotations

from zlayer_native.errors import WorkerRemoved as NodeRemoved
from zlayer_native.node.worker.state import Phase, WorkerState
from zlayer_native.node.worker.worker import Worker

__all__ = ["NodeRemoved", "Phase", "Worker", "WorkerState"]
