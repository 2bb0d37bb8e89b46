"""How a worker or a client gets and renews its identity. `node/admission` is the servers' end.

    Enroller, CertificateRenewer ──> Registrar ──> enroll_subprocess
    enroll_helper (the subprocess) ──> client, member_client ──> dial, retry

Only the subprocess loads grpcio. Generated protobuf types stay in `client` and `member_client`.
"""
