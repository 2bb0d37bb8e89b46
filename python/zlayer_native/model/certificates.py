"""How long each kind of certificate is valid, and what a server sees of the others'."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal, TypeAlias

CA_LIFE = timedelta(days=3652)
SERVER_LIFE = timedelta(days=30)
WORKER_LIFE = timedelta(hours=24)
REPLICA_LIFE = timedelta(hours=1)

#: `ca`; of a server: `server` for workers and servers, `join` for enrolment, `http` of its API.
Kind: TypeAlias = Literal["ca", "server", "join", "http"]


@dataclass(frozen=True, kw_only=True)
class ShownCertificate:
    """Until when a certificate of the CA or a server is valid, or why that is not known.

    Attributes:
        kind: what it is for.
        server_id: whose it is; None for a CA.
        name: name of the server, or the CA's fingerprint.
        not_after: end of its validity; None where it was not seen.
        error: why it was not seen.
        is_issued: whether the cluster's CA has issued it; for the kind `http`.
    """

    kind: Kind
    server_id: int | None
    name: str
    not_after: datetime | None = None
    error: str = ""
    is_issued: bool = False
