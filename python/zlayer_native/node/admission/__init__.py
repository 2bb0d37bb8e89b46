"""The servers' end of enrolment (grpcio), and how a new server joins. Callers use `enrollment`.

    service ── admission, renewal ──> identity       tokens, keys, certificates
                                └───> control_state  committed records of tokens and nodes

Nothing here decides about liveness or handles heartbeats.
"""
