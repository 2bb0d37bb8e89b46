"""The Enrollment service and its client (grpcio): how a machine gets and renews an identity.

    service ── admission, renewal ──> identity       tokens, keys, certificates
                                └───> control_state  committed records of tokens and nodes
    client ─── dial, retry ─────────> identity       token, key, certificate, files

Nothing here decides about liveness or handles heartbeats. Generated protobuf types stay in
`service` and `client`.
"""
