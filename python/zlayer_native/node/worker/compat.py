"""Names that earlier releases had in this package. They stay for good, and are not documented."""

from __future__ import annotations

from zlayer_native.errors import WorkerRemoved as NodeRemoved
from zlayer_native.node.worker.state import Phase, WorkerState
from zlayer_native.node.worker.worker import Worker

__all__ = ["NodeRemoved", "Phase", "Worker", "WorkerState"]
