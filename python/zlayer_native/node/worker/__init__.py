"""The worker: enrols once, then keeps a session. `Worker` is for programs, `Agent` for the daemon.

    Worker ──> Agent ──> Enroller ──> enroll_subprocess (a helper process that uses grpc)
                 └─────> Session (Rust), SessionMonitor, CertificateRenewer, ResourceSampler

Heartbeats are sent by the Rust session; grpc is never imported into the process of the worker.
"""

from typing import TYPE_CHECKING

from zlayer_native._lazy_exports import export_lazily

if TYPE_CHECKING:  # After a change here, run `make exports`.
    from zlayer_native.node.worker.compat import NodeRemoved as NodeRemoved
    from zlayer_native.node.worker.compat import Phase as Phase
    from zlayer_native.node.worker.compat import Worker as Worker
    from zlayer_native.node.worker.compat import WorkerState as WorkerState

export_lazily(globals())
