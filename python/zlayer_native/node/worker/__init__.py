"""The worker: enrols once, then keeps a session. `Worker` is for programs, `Agent` for the daemon.

    Worker ──> Agent ──> Enroller ──> enroll_subprocess (a helper process that uses grpc)
                 └─────> Session (Rust), SessionMonitor, CertificateRenewer, ResourceSampler

Heartbeats are sent by the Rust session; grpc is never imported into the process of the worker.
"""
