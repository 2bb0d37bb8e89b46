"""The lifetime of each kind of certificate, and the certificates that servers present."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal

CA_LIFE = timedelta(days=3652)
SERVER_LIFE = timedelta(days=30)
WORKER_LIFE = timedelta(hours=24)
REPLICA_LIFE = timedelta(hours=1)

#: The CA, or a server's certificate: `server` for workers and peers, `join` for enrolment, `http`
#: for its API.
Kind = Literal["ca", "server", "join", "http"]


@dataclass(frozen=True, kw_only=True)
class ShownCertificate:
    """The expiry of a CA's or a server's certificate, or why it is unknown.

    Attributes:
        kind: what it is for.
        server_id: id of the server that presents it; None for a CA.
        name: name of the server, or the CA's fingerprint.
        not_after: its expiry; None if it could not be fetched.
        error: why it could not be fetched.
        is_issued: whether the cluster's CA has issued it; for the kind `http`.
    """

    kind: Kind
    server_id: int | None
    name: str
    not_after: datetime | None = None
    error: str = ""
    is_issued: bool = False
